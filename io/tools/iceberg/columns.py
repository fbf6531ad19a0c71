"""This module maps the fields of a topic's values to the columns of an Iceberg table, and evolves the table's schema.

The schema changes only in the ways that Iceberg allows without touching old files: a column is added, or its type is
promoted. In every other case the table's type stays, and `fitting.py` deals with the values that do not fit it.

A column is tied to its field by the column's id, so a user may rename it. A column that a user has created belongs to
the field of the same name.
"""

import json
from collections.abc import Sequence

from pyiceberg.schema import Schema
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.types import (
    BinaryType,
    BooleanType,
    DateType,
    DecimalType,
    DoubleType,
    FloatType,
    IcebergType,
    IntegerType,
    ListType,
    LongType,
    MapType,
    NestedField,
    StringType,
    StructType,
    TimestampType,
    TimestamptzType,
    TimeType,
)

from odradek.io.base.errors import Failed
from odradek.io.tools.sql.shapes import (
    BLOB,
    DECIMAL,
    FIELDS_MAX,
    JSON,
    META,
    NANOSECONDS,
    TEXT,
    UNKNOWN,
    ListOf,
    MapOf,
    Shape,
    is_struct,
    sql_type,
)

PROPERTY = "odradek.columns"
"""The name of the Iceberg table property in which the export stores which record field each column belongs to
(`Columns.field_names`), and which columns hold JSON (`Columns.json_ids`)."""
PRIMITIVES: dict[str, IcebergType] = {
    "BOOLEAN": BooleanType(),
    "INTEGER": IntegerType(),
    "BIGINT": LongType(),
    "FLOAT": FloatType(),
    "DOUBLE": DoubleType(),
    "DATE": DateType(),
    "TIME": TimeType(),
    "TIMESTAMP": TimestampType(),
    "TIMESTAMPTZ": TimestamptzType(),
    TEXT: StringType(),
    BLOB: BinaryType(),
}
"""The Iceberg type for each SQL type that has an equal one, apart from decimals."""
SUBSTITUTES = {"SMALLINT": "INTEGER", "UBIGINT": "DECIMAL(20,0)"} | {fine: kind for kind, fine in NANOSECONDS.items()}
"""For each SQL type that Iceberg's format 2 lacks, the type that is used in its place."""
ID_KEY = "__duckdb_field_id"
"""DuckDB reserves this name when it writes the ids of nested columns, so no nested column can have it."""


class Columns:
    """The schema of a table, with the changes that the next commit will make to it."""

    def __init__(self, metadata: TableMetadata) -> None:
        saved = json.loads(metadata.properties.get(PROPERTY, "{}"))
        self.schema = metadata.schema()
        self.last_column_id = metadata.last_column_id
        self.field_names: dict[int, str] = {int(key): name for key, name in saved.get("fields", {}).items()}
        """Maps the id of each Iceberg column that the export has added to the name of the field in the records' values
        that fills it."""
        self.json_ids: set[int] = set(saved.get("json", ()))
        """The ids of the string columns that hold JSON rather than plain text, so that a string value is stored with
        its quotes."""
        self._next_schema_id = max(schema.schema_id for schema in metadata.schemas) + 1

    def property_text(self) -> str:
        """The value for the table property `PROPERTY`."""
        return json.dumps({"fields": self.field_names, "json": sorted(self.json_ids)}, separators=(",", ":"))

    def by_field(self, columns: Sequence[NestedField]) -> dict[str, NestedField]:
        """Index the Iceberg columns of one struct by the name of the record field that fills each. That can differ from
        the column's name, for example after a user has renamed the column."""
        return {self.field_names.get(column.field_id, column.name): column for column in columns}

    def value_columns(self) -> dict[str, NestedField]:
        """The columns for the fields of the values, by the names of these fields."""
        return self.by_field([column for column in self.schema.fields if column.name not in META])

    def shapes(self) -> dict[str, Shape]:
        """The SQL type that the table has for each field. Raises `Failed` if a column cannot be written."""
        return {field: self.shape(column) for field, column in self.value_columns().items()}

    def shape(self, column: NestedField) -> Shape:
        """The SQL type of a column. Raises `Failed` if the export cannot write it."""
        kind = column.field_type
        name = self.schema.find_column_name(column.field_id)
        if column.required and name not in ("_partition", "_offset"):
            raise Failed(f"the column {name} is required, but a record may have no value for it: make it optional")
        if isinstance(kind, StructType):
            return {field: self.shape(member) for field, member in self.by_field(kind.fields).items()}
        if isinstance(kind, ListType):
            return ListOf(self.shape(kind.element_field))
        if isinstance(kind, MapType) and kind.key_type == StringType():
            return MapOf(self.shape(kind.value_field))
        if isinstance(kind, DecimalType):
            return f"DECIMAL({kind.precision},{kind.scale})"
        for shape, primitive in PRIMITIVES.items():
            if kind == primitive:
                return JSON if column.field_id in self.json_ids else shape
        raise Failed(f"the column {name} has the type {kind}, which the export cannot write: drop the column")

    def evolve(self, fields: dict[str, Shape], record_columns: dict[str, Shape], promote: bool) -> None:
        """Add columns for the `fields` of the values and for `record_columns`, which are `_key`, `_offset` and the
        like. With `promote`, also widen the types that Iceberg can widen."""
        columns = self._evolved_members(list(self.value_columns().values()), fields, promote, is_top=True)
        existing = {column.name: column for column in self.schema.fields}
        for name, shape in record_columns.items():
            if name not in existing:
                columns.append(self._new_column(name, shape))
            elif sql_type(found := self.shape(existing[name])) == sql_type(_stored(shape)):
                columns.append(existing[name])
            else:
                raise Failed(f"the column {name} has the type {sql_type(found)}, and must have {sql_type(shape)}")
        evolved = {column.field_id: column for column in columns}
        if evolved != {column.field_id: column for column in self.schema.fields}:
            identifiers = self.schema.identifier_field_ids
            self.schema = Schema(*columns, schema_id=self._next_schema_id, identifier_field_ids=identifiers)

    def _evolved_members(
        self, columns: Sequence[NestedField], fields: dict[str, Shape], promote: bool, is_top: bool = False
    ) -> list[NestedField]:
        """Return the `columns` of a struct, extended by columns for new `fields` and, with `promote`, with widened
        types. A field that has only been null gets no column yet, because its type is not known."""
        existing = self.by_field(columns)
        evolved = [self._evolved(column, fields.get(field, UNKNOWN), promote) for field, column in existing.items()]
        taken = {column.name.lower() for column in columns} | set(META if is_top else ())
        members = list(existing)
        for field, shape in fields.items():
            if field in existing or shape == UNKNOWN or "\0" in field or len(members) >= FIELDS_MAX:
                continue
            if is_top or (field.lower() != ID_KEY and is_struct([*members, field])):
                column = self._new_column(_free_name(field, taken), shape)
                self.field_names[column.field_id] = field
                taken.add(column.name.lower())
                members.append(field)
                evolved.append(column)
        return evolved

    def _evolved(self, column: NestedField, shape: Shape, promote: bool) -> NestedField:
        kind = column.field_type
        if isinstance(kind, StructType) and isinstance(shape, dict):
            kind = StructType(*self._evolved_members(kind.fields, shape, promote))
        elif isinstance(kind, ListType) and isinstance(shape, ListOf):
            element = self._evolved(kind.element_field, shape.item, promote)
            kind = ListType(kind.element_id, element.field_type, kind.element_required)
        elif isinstance(kind, MapType) and isinstance(shape, MapOf):
            value = self._evolved(kind.value_field, shape.value, promote)
            kind = MapType(kind.key_id, kind.key_type, kind.value_id, value.field_type, kind.value_required)
        elif promote and isinstance(shape, str) and _is_promotion(kind, _primitive(shape)):
            kind = _primitive(shape)
        return column if kind == column.field_type else column.model_copy(update={"field_type": kind})

    def _new_column(self, name: str, shape: Shape) -> NestedField:
        column_id = self._new_id()
        kind: IcebergType
        if isinstance(shape, ListOf):
            element = self._new_column("element", shape.item)
            kind = ListType(element.field_id, element.field_type, element_required=False)
        elif isinstance(shape, MapOf):
            key_id = self._new_id()
            value = self._new_column("value", shape.value)
            kind = MapType(key_id, StringType(), value.field_id, value.field_type, value_required=False)
        elif isinstance(shape, dict) and is_struct(shape) and ID_KEY not in map(str.lower, shape):
            # A struct needs a member, even if all its fields have only been null.
            members = self._evolved_members([], shape, promote=False)
            kind = StructType(*members or self._evolved_members([], {next(iter(shape)): TEXT}, promote=False))
        elif isinstance(shape, dict) or sql_type(shape) == JSON:
            kind = StringType()
            self.json_ids.add(column_id)
        else:
            kind = _primitive(shape)
        return NestedField(column_id, name, kind, required=False)

    def _new_id(self) -> int:
        self.last_column_id += 1
        return self.last_column_id


def _free_name(field: str, taken: set[str]) -> str:
    """Return a name for the new column of `field` that is not in `taken`. Dots become underscores, because Iceberg
    reads a dot as a path into a struct. If the name is taken, ignoring case as query engines do, a number is
    appended."""
    stem = field.replace(".", "_")
    name = stem
    number = 0
    while not name or name.lower() in taken:
        number += 1
        name = f"{stem}_{number}"
    return name


def _stored(shape: Shape) -> Shape:
    return SUBSTITUTES.get(shape, shape) if isinstance(shape, str) else shape


def _primitive(shape: str) -> IcebergType:
    name = SUBSTITUTES.get(sql_type(shape), sql_type(shape))
    if sizes := DECIMAL.fullmatch(name):
        return DecimalType(int(sizes[1]), int(sizes[2]))
    return PRIMITIVES.get(name, StringType())


def _is_promotion(old: IcebergType, new: IcebergType) -> bool:
    """Whether format 2 allows this change of a column's type (Iceberg's specification, "Schema Evolution")."""
    if isinstance(old, DecimalType) and isinstance(new, DecimalType):
        return old.scale == new.scale and old.precision < new.precision
    return (old, new) in ((IntegerType(), LongType()), (FloatType(), DoubleType()))
