"""This module reads the schema of an Iceberg table as a tree of columns, each tied to the field that fills it, and
writes the tree back as a schema and table properties. `evolution.py` changes the tree.

A column is tied to its field by the column's id, so a user may rename it. A field whose type has changed has several
columns. The oldest is its *first column*, and the others are *second columns*.
"""

import json
from collections.abc import Iterator
from functools import cached_property

from attrs import Factory, define
from pyiceberg import types
from pyiceberg.schema import Schema, index_by_id
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.types import IcebergType, NestedField

from odradek.io.base.errors import Failed
from odradek.io.tools.values.shapes import BLOB, DECIMAL, JSON, META, MIXED_SCALARS, TEXT, ListOf, MapOf, Shape

FIRST_COLUMNS = "odradek.columns"
"""The table property with the field of each first column, and the columns that hold JSON."""
ROLES = "odradek.column-roles"
"""The table property with all else about the columns. It is separate because release 0.4.0 rewrites `FIRST_COLUMNS`."""
PARTITION_COLUMN = "_kafka_partition"
"""The name of SQL's column `_partition` in a new table."""
RESERVED = frozenset(
    ("_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_last_updated_sequence_number")
) | {"_change_type", "_change_ordinal", "_commit_snapshot_id"}
"""The names of Iceberg's metadata columns (its specification, "Reserved Field IDs"). Spark cannot read a column that
has such a name."""
STRUCT, LIST, MAP = "STRUCT", "LIST", "MAP"
PRIMITIVES: dict[str, IcebergType] = {
    "BOOLEAN": types.BooleanType(),
    "INTEGER": types.IntegerType(),
    "BIGINT": types.LongType(),
    "FLOAT": types.FloatType(),
    "DOUBLE": types.DoubleType(),
    "DATE": types.DateType(),
    "TIME": types.TimeType(),
    "TIMESTAMP": types.TimestampType(),
    "TIMESTAMPTZ": types.TimestamptzType(),
    BLOB: types.BinaryType(),
    **dict.fromkeys((TEXT, JSON, MIXED_SCALARS), types.StringType()),
}
"""The Iceberg type for each kind of scalar column, apart from decimals."""


@define(eq=False)
class Column:
    """A column, the element of a list, or the value of a map."""

    id: int
    name: str
    kind: str
    """STRUCT, LIST, MAP, a decimal type, or a key of `PRIMITIVES`."""
    children: list[Column] = Factory(list)
    """The members of a struct in the table's order, or the one element of a list or a map."""
    by_field: dict[str, list[Column]] = Factory(dict)
    """For a struct, the columns of each field, beginning with its first column."""
    is_prepared: bool = False
    """Whether a user has created the column, and so has chosen its type."""
    key_id: int = 0
    """For a map, the id of its keys."""
    stored: NestedField | None = None
    """The column as the table has it, with its comment. None if the next commit adds it."""

    @property
    def is_committed(self) -> bool:
        """Whether the table has the column already."""
        return self.stored is not None

    @property
    def second_key(self) -> str:
        """The name under which a document has the value for this column, if it is a second column."""
        return f"odradek#{self.id}"

    def by_key(self) -> dict[str, Column]:
        """The members of a struct that fields fill, by their names in a document."""
        return {
            column.second_key if index else field: column
            for field, columns in self.by_field.items()
            for index, column in enumerate(columns)
        }

    def untied(self) -> list[Column]:
        """The members of a struct that no field fills."""
        tied = set(self.by_key().values())
        return [child for child in self.children if child not in tied] if self.kind == STRUCT else []

    def shape(self) -> Shape:
        """The type of the column, with the first columns of its fields."""
        if self.kind == STRUCT:
            return {field: columns[0].shape() for field, columns in self.by_field.items()}
        if self.kind in (LIST, MAP):
            return (ListOf if self.kind == LIST else MapOf)(self.children[0].shape())
        return self.kind

    def walk(self) -> Iterator[Column]:
        yield self
        for child in self.children:
            yield from child.walk()

    def as_iceberg(self) -> NestedField:
        children = [child.as_iceberg() for child in self.children]
        kind: IcebergType
        if self.kind == STRUCT:
            kind = types.StructType(*children)
        elif self.kind == LIST:
            kind = types.ListType(children[0].field_id, children[0].field_type, element_required=False)
        elif self.kind == MAP:
            kind = types.MapType(
                self.key_id, types.StringType(), children[0].field_id, children[0].field_type, value_required=False
            )
        elif sizes := DECIMAL.fullmatch(self.kind):
            kind = types.DecimalType(int(sizes[1]), int(sizes[2]))
        else:
            kind = PRIMITIVES[self.kind]
        if self.stored is None:
            return NestedField(self.id, self.name, kind, required=False)
        return self.stored.model_copy(update={"name": self.name, "field_type": kind})


class Columns:
    """The columns of a table, with the changes that the next commit will make. The constructor raises `Failed` if the
    export cannot write one of them."""

    def __init__(self, metadata: TableMetadata) -> None:
        first = json.loads(metadata.properties.get(FIRST_COLUMNS, "{}"))
        roles = json.loads(metadata.properties.get(ROLES, "{}"))
        self._metadata = metadata
        self._last_id = metadata.last_column_id
        self._fields = {int(key): name for key, name in (first.get("fields", {}) | roles.get("second", {})).items()}
        self._string_kinds = dict.fromkeys(first.get("json", ()), JSON)
        self._string_kinds |= dict.fromkeys(roles.get("mixed", ()), MIXED_SCALARS)
        self._prepared = set(roles.get("prepared", ()))
        self.event_types: list[str] = roles.get("event-types", [])
        """The first two event types that the table has had."""
        self.reported_unfilled: set[int] = set(roles.get("abandoned", ()))
        """The ids of the columns whose field has left the schema, and which were reported."""
        self.record_roles: dict[int, str] = {}
        """For the id of each column that does not come from a field: its name in SQL, one of `META`."""
        for stored in metadata.schema().fields:
            if role := roles.get("record", {}).get(str(stored.field_id)) or self._role_by_name(stored.field_id):
                self.record_roles[stored.field_id] = role
        self.root = Column(0, "", STRUCT)
        self._add_members(self.root, metadata.schema().fields)

    def new_id(self) -> int:
        self._last_id += 1
        return self._last_id

    def with_role(self, role: str) -> list[Column]:
        """The columns for one of `META`. Release 0.4.0 added another one if a user had renamed the first."""
        return [column for column in self.root.children if self.record_roles.get(column.id) == role]

    def names_of(self, column_id: int) -> list[str]:
        """The names that a column has had in the table's schemas, the newest first."""
        return [columns[column_id].name for columns in self._history if column_id in columns]

    @cached_property
    def _history(self) -> list[dict[int, NestedField]]:
        return [index_by_id(schema) for schema in (self._metadata.schema(), *reversed(self._metadata.schemas))]

    def schema(self) -> Schema:
        """The schema for the next commit. It has a new id if it differs from the table's."""
        current = self._metadata.schema()
        fields = tuple(column.as_iceberg() for column in self.root.children)
        if fields == tuple(current.fields):
            return current
        schema_id = max(schema.schema_id for schema in self._metadata.schemas) + 1
        return Schema(*fields, schema_id=schema_id, identifier_field_ids=current.identifier_field_ids)

    def properties(self) -> dict[str, str]:
        """The table properties that tie the columns to their fields."""
        every = list(self.root.walk())
        ties = [tie for struct in every for tie in struct.by_field.items()]
        first = {
            "fields": {columns[0].id: field for field, columns in ties},
            "json": [column.id for column in every if column.kind == JSON],
        }
        roles = {
            "record": self.record_roles,
            "second": {column.id: field for field, columns in ties for column in columns[1:]},
            "mixed": [column.id for column in every if column.kind == MIXED_SCALARS],
            "prepared": [column.id for column in every if column.is_prepared],
            "abandoned": [column.id for column in every if column.id in self.reported_unfilled],
            "event-types": self.event_types,
        }
        return {
            key: json.dumps(saved, separators=(",", ":")) for key, saved in ((FIRST_COLUMNS, first), (ROLES, roles))
        }

    def _role_by_name(self, column_id: int) -> str | None:
        if column_id in self._fields:
            return None
        names = [
            "_partition" if name == PARTITION_COLUMN else name for name in map(str.lower, self.names_of(column_id))
        ]
        return next((name for name in reversed(names) if name in META), None)

    def _add_members(self, struct: Column, members: tuple[NestedField, ...]) -> None:
        for member in members:
            is_prepared = member.field_id in self._prepared or member.field_id not in self._fields
            struct.children.append(self._column(member, is_prepared and member.field_id not in self.record_roles))
        by_id = {child.id: child for child in struct.children}
        for column_id, field in self._fields.items():
            if column_id in by_id:
                struct.by_field.setdefault(field, []).append(by_id[column_id])

    def _column(self, stored: NestedField, is_prepared: bool) -> Column:
        kind = stored.field_type
        name = self._metadata.schema().find_column_name(stored.field_id)
        if stored.required and self.record_roles.get(stored.field_id) not in ("_partition", "_offset"):
            raise Failed(f"the column {name} is required, but a record may have no value for it: make it optional")
        column = Column(stored.field_id, stored.name, STRUCT, is_prepared=is_prepared, stored=stored)
        if isinstance(kind, types.StructType):
            self._add_members(column, kind.fields)
        elif isinstance(kind, types.ListType):
            column.kind = LIST
            column.children = [self._column(kind.element_field, is_prepared)]
        elif isinstance(kind, types.MapType) and kind.key_type == types.StringType():
            column.kind = MAP
            column.key_id = kind.key_id
            column.children = [self._column(kind.value_field, is_prepared)]
        elif isinstance(kind, types.DecimalType):
            column.kind = f"DECIMAL({kind.precision},{kind.scale})"
        elif kinds := [shape for shape, primitive in PRIMITIVES.items() if primitive == kind]:
            column.kind = self._string_kinds.get(column.id, kinds[0])
        else:
            raise Failed(f"the column {name} has the type {kind}, which the export cannot write: drop the column")
        return column
