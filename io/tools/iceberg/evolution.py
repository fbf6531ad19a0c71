"""This module changes the columns of an Iceberg table so that they hold the fields of new records.

Rows are never written again, so a NULL and a wrong type are permanent. Hence three rules:

* A schema decides the columns of its records. Without a schema, a field gets no column until a value shows its type.
* A column changes only as Iceberg allows without touching old files: it is renamed, or its type is promoted.
* A field whose new type fits none of its columns gets a second column, which is named after the type: `total_double`.

A *field* belongs to a record, and a *column* to the table. A column is *tied* to the field whose values it gets. A
*prepared* column is one that a user has created; it is tied when a field of its name appears. A *shape* is the type of
a field: it is *declared* if it comes from a schema, and otherwise inferred from values. `BRANCH` is the field `_type`,
which the decoder adds to name the event type, or the record type within an Avro union.
"""

import re
from collections.abc import Iterable, Iterator, Sequence

from odradek.io.base.errors import Failed
from odradek.io.tools.iceberg.columns import LIST, MAP, PARTITION_COLUMN, RESERVED, STRUCT, Column, Columns
from odradek.io.tools.iceberg.scalars import SUBSTITUTES, always_fits, is_promotion, kind_for
from odradek.io.tools.values.schemas import Path, Rename, ValueSchema
from odradek.io.tools.values.shapes import (
    BRANCH,
    FIELDS_MAX,
    JSON,
    META,
    MIXED_SCALARS,
    UNKNOWN,
    ListOf,
    MapOf,
    Shape,
    field_paths,
    is_struct,
    sql_type,
)

COLUMNS_PER_FIELD_MAX = 8
"""The last of a field's columns is JSON, which holds every value."""
NUMBERED_KEYS_MAX = 100
"""An object without a schema that has more keys with a digit is JSON: its keys are ids or dates, and have no end."""
NOTES_MAX = 1000
ID_KEY = "__duckdb_field_id"
"""DuckDB reserves this name when it writes the ids of nested columns, so no nested column can have it."""
PLACEHOLDER = "_empty"
"""The member of the struct for a record or message without fields, because Parquet has no empty struct."""


class Evolution:
    """The changes that one commit makes to `columns`."""

    def __init__(self, columns: Columns) -> None:
        self.columns = columns
        self.notes: dict[str, None] = {}
        """What the user should know about the columns, without duplicates."""
        self._former_fields: set[Path] = set()
        """The old paths of the fields that the newest schema has renamed. They need no column, because the decoder
        also gives the value of an old record under the new name."""

    def add_record_columns(self, shapes: dict[str, Shape], partition_column: str | None) -> None:
        """Add the columns `_key`, `_offset` and the like. `partition_column` is the user's name for `_partition`."""
        root = self.columns.root
        for role, shape in shapes.items():
            wanted = partition_column if role == "_partition" else None
            named = [column for column in root.children if column.name.lower() == (wanted or "").lower()]
            for column in named:
                if column not in root.untied() or self.columns.record_roles.setdefault(column.id, role) != role:
                    raise Failed(f"the table has another column named {wanted}: choose another --partition-column")
            if not self.columns.with_role(role):
                name = _free_name(PARTITION_COLUMN if role == "_partition" else role, _names(root))
                root.children.append(self._new_column(name, shape, (role,), is_declared=True))
                self.columns.record_roles[root.children[-1].id] = role
            if wanted and not named:
                self.columns.with_role(role)[0].name = wanted
            for column in self.columns.with_role(role):
                if not holds(column, SUBSTITUTES.get(shape, shape) if isinstance(shape, str) else shape):
                    found = sql_type(column.shape())
                    raise Failed(f"the column {column.name} has the type {found}, and must have {sql_type(shape)}")
                self._descend(column, shape, (role,), is_declared=True)
        for column in root.children:
            if column.name in RESERVED and column.name != partition_column:
                how = f", as with --partition-column {PARTITION_COLUMN}" * (column.id in self.columns.record_roles)
                self._note(f"Spark cannot read the column {column.name}, a name that Iceberg reserves: rename it{how}")

    def follow_renames(self, renames: Iterable[Rename], newest: Shape) -> None:
        """Give the columns of renamed fields to their new names. `newest` is the shape of the topic's newest schema."""
        present = set(field_paths(newest))
        for parent, old, new in sorted(dict.fromkeys(renames), key=lambda rename: len(rename.parent)):
            if (*parent, old) not in present:
                self._former_fields.add((*parent, old))
            for struct in [struct for path, struct in _structs(self.columns.root) if path == parent]:
                self._tie_prepared(struct, [old, new])
                if old in struct.by_field and new not in struct.by_field:
                    first = struct.by_field.setdefault(new, struct.by_field.pop(old))[0]
                    if first.name == old and not first.is_prepared:
                        first.name = _free_name(new, self._taken(struct) - {old.lower()})
                    self._note(f"field {_dotted(parent, old)} is now {new}, and its column is {first.name}")

    def add_fields(self, shape: Shape, is_declared: bool, has_records: bool = True) -> None:
        """Add the columns for the fields of a value. A declared shape also promotes types and, if this commit
        `has_records` of it, adds second columns. For inferred shapes that is left to `add_column`, value by value."""
        self._descend(self.columns.root, shape, (), is_declared, adds_second=is_declared and has_records)

    def add_column(self, struct: Column, path: Path, shape: Shape, is_declared: bool = False) -> Column | None:
        """Add a column for the field at `path`. Return None if SQL's limits leave no room or no name for it."""
        field = path[-1]
        others = struct.by_field.get(field, [])
        is_top = struct is self.columns.root
        if "\0" in field or len(struct.children) - is_top * len(self.columns.record_roles) >= FIELDS_MAX:
            return None
        if len(others) >= COLUMNS_PER_FIELD_MAX:
            return None
        if not (others or is_top or _becomes_struct([*struct.by_field, field], is_declared)):
            return None
        column = self._new_column("", shape if len(others) + 1 < COLUMNS_PER_FIELD_MAX else JSON, path, is_declared)
        column.name = _free_name(f"{others[0].name}_{_type_name(column)}" if others else field, self._taken(struct))
        position = len(struct.children)
        while position and struct.children[position - 1].id in self.columns.record_roles:
            position -= 1
        struct.children.insert(position, column)
        struct.by_field[field] = [*others, column]
        if others:
            self.note_second(path, others[0], column)
        elif field == BRANCH and any(columns[0].is_committed for columns in struct.by_field.values()):
            earlier = f", whose type is {self.columns.event_types[0]}" if is_top and self.columns.event_types else ""
            self._note(f"the new column {_dotted(path[:-1], column.name)} is NULL in the earlier rows{earlier}")
        return column

    def note_second(self, path: Path, first: Column, second: Column) -> None:
        names = [_dotted(path[:-1], column.name) for column in (first, second)]
        self._note(f"field {'.'.join(path)} has another type than the column {names[0]}: its values are in {names[1]}")

    def note_empty(self, path: Path) -> None:
        self._note(f"field {'.'.join(path)} has only been empty, so it has no column yet; _value has it")

    def note_text(self, path: Path) -> None:
        self._note(f"field {'.'.join(path)} has values that are not text, and its string column has them as text")

    def note_unfilled(self, schemas: Sequence[ValueSchema]) -> None:
        """Report the columns that stay NULL: those that no field has ever matched, and those whose field is not in
        `schemas`, if there are any."""
        present = {path for schema in schemas for path in field_paths(schema.shape)}
        for path, struct in _structs(self.columns.root):
            for column in struct.untied():
                if column.id not in self.columns.record_roles:
                    self._note(f"the column {_dotted(path, column.name)} is NULL: no field has had that name")
            for field, (column, *_) in struct.by_field.items():
                is_missing = path in present and (*path, field) not in present and field not in (BRANCH, PLACEHOLDER)
                if is_missing and column.is_committed and column.id not in self.columns.reported_unfilled:
                    self.columns.reported_unfilled.add(column.id)
                    self._note(
                        f"the column {_dotted(path, column.name)} is NULL in new rows: their schema lacks its field"
                    )

    def needs_no_column(self, path: Path, shape: Shape) -> bool:
        return path in self._former_fields or not shows_type(shape)

    def columns_of(self, struct: Column, field: str) -> list[Column]:
        if field not in struct.by_field:
            self._tie_prepared(struct, [field])
        return struct.by_field.get(field, [])

    def _note(self, text: str) -> None:
        if len(self.notes) < NOTES_MAX:
            self.notes[text] = None

    def _descend(self, column: Column, shape: Shape, path: Path, is_declared: bool, adds_second: bool = False) -> None:
        if isinstance(shape, ListOf | MapOf) and column.kind == (LIST if isinstance(shape, ListOf) else MAP):
            self._descend(column.children[0], shape[0], path, is_declared, adds_second)
        elif isinstance(shape, str):
            if is_declared and is_promotion(column.kind, kind_for(shape)):
                column.kind = kind_for(shape)
        elif isinstance(shape, dict) and column.kind == STRUCT:
            self._tie_prepared(column, list(shape))
            if is_declared or not path or not _has_data_as_keys(shape):
                for field, member in shape.items():
                    self._add_field(column, (*path, field), member, is_declared, adds_second)

    def _add_field(self, struct: Column, path: Path, shape: Shape, is_declared: bool, adds_second: bool) -> None:
        columns = struct.by_field.get(path[-1], [])
        for column in columns:
            self._descend(column, shape, path, is_declared, adds_second)
        if path in self._former_fields or shape == UNKNOWN:
            return
        if columns:
            if adds_second and not any(column.is_prepared or holds(column, shape) for column in columns):
                self.add_column(struct, path, shape, is_declared)
        elif is_declared or shows_type(shape):
            self.add_column(struct, path, shape, is_declared)
        else:
            self.note_empty(path)

    def _tie_prepared(self, struct: Column, fields: Sequence[str]) -> None:
        """Tie the columns that a user has created to the fields of their names. Some engines allow only lower case."""
        for spelling in (str, lambda name: name.lower().replace(".", "_")):
            by_name = {spelling(field): field for field in reversed(fields)}
            for column in [column for column in struct.untied() if column.id not in self.columns.record_roles]:
                matches = [by_name[name] for name in map(spelling, self.columns.names_of(column.id)) if name in by_name]
                if matches and (struct is self.columns.root or is_struct({*struct.by_field, matches[0]})):
                    struct.by_field.setdefault(matches[0], []).append(column)

    def _new_column(self, name: str, shape: Shape, path: Path, is_declared: bool) -> Column:
        column = Column(self.columns.new_id(), name, JSON)
        if isinstance(shape, ListOf):
            column.kind = LIST
            column.children = [self._new_column("element", shape.item, path, is_declared)]
        elif isinstance(shape, MapOf):
            column.kind = MAP
            column.key_id = self.columns.new_id()
            column.children = [self._new_column("value", shape.value, path, is_declared)]
        elif isinstance(shape, str):
            column.kind = kind_for(shape)
            if shape == MIXED_SCALARS:
                self.note_text(path)
        elif not shape or _becomes_struct(list(shape), is_declared):
            column.kind = STRUCT
            self._descend(column, shape, path, is_declared)
            if not column.children:
                self.add_column(column, (*path, PLACEHOLDER), "BOOLEAN")
        return column

    def _taken(self, struct: Column) -> set[str]:
        return _names(struct) | ({*RESERVED, *META} if struct is self.columns.root else set())


def holds(column: Column, shape: Shape) -> bool:
    """Whether the column has the right type for a declared shape. The members of a struct have their own columns."""
    if isinstance(shape, dict):
        # A JSON column could store the value, but the declared members would then never get typed columns.
        return column.kind == STRUCT or (column.kind == JSON and not _becomes_struct(list(shape), is_declared=True))
    if isinstance(shape, ListOf | MapOf):
        kind = LIST if isinstance(shape, ListOf) else MAP
        return column.kind == JSON or (column.kind == kind and holds(column.children[0], shape[0]))
    return always_fits(shape, column.kind) or SUBSTITUTES.get(shape) == column.kind


def shows_type(shape: Shape) -> bool:
    """Whether an inferred shape has a scalar, and not only nulls, empty lists and empty objects."""
    if isinstance(shape, dict):
        return any(map(shows_type, shape.values()))
    return shows_type(shape[0]) if isinstance(shape, ListOf | MapOf) else shape != UNKNOWN


def _becomes_struct(fields: list[str], is_declared: bool) -> bool:
    """Whether an object gets a struct column, and not JSON. `is_struct` checks only that SQL allows the names."""
    return is_struct(fields) and ID_KEY not in map(str.lower, fields) and (is_declared or not _has_data_as_keys(fields))


def _has_data_as_keys(fields: Iterable[str]) -> bool:
    return sum(any(map(str.isdigit, field)) for field in fields) > NUMBERED_KEYS_MAX


def _structs(column: Column, path: Path = ()) -> Iterator[tuple[Path, Column]]:
    """Each struct in a column, with the path of its field."""
    if column.kind in (LIST, MAP):
        yield from _structs(column.children[0], path)
    elif column.kind == STRUCT:
        yield path, column
        for field, members in column.by_field.items():
            for member in members:
                yield from _structs(member, (*path, field))


def _dotted(parent: Path, name: str) -> str:
    return ".".join((*parent, name))


def _names(struct: Column) -> set[str]:
    return {child.name.lower() for child in struct.children}


def _type_name(column: Column) -> str:
    """Iceberg's word for the type of a column, such as `long`, `decimal` or `list`; or `json`."""
    return "json" if column.kind == JSON else re.split("[(<]", str(column.as_iceberg().field_type))[0]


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
