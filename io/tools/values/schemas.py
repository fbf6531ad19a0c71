"""This module defines what the schema of a value means for the columns of a table, in any format of schema."""

from collections.abc import Callable
from typing import Any, NamedTuple

from odradek.io.tools.values.shapes import ListOf, MapOf, Shape

Convert = Callable[[Any], Any]
Path = tuple[str, ...]
"""The names of the fields that lead to a field, from the outermost. Lists and maps add no name."""


class Projection(NamedTuple):
    """The columns of the values of one type."""

    shape: Shape
    convert: Convert | None = None
    """Turns a decoded value into the JSON from which the SQL columns are read. It is None if the decoded value needs no
    change for that."""

    def apply(self, value: Any) -> Any:
        return value if self.convert is None else self.convert(value)

    def in_list(self) -> Projection:
        convert = self.convert
        return Projection(ListOf(self.shape), convert and (lambda items: [convert(item) for item in items]))

    def in_map(self) -> Projection:
        convert = self.convert
        return Projection(MapOf(self.shape), convert and (lambda items: {key: convert(items[key]) for key in items}))


class Rename(NamedTuple):
    """A field that the topic's newest schema has under another name: by an alias in Avro, by its number in Protobuf."""

    parent: Path
    """The path of the struct that has the field, with the newest names."""
    old: str
    new: str


class ValueSchema(NamedTuple):
    """One schema of a topic's values. The records of a schema share one object, so it can be compared by identity."""

    shape: Shape
    event_type: str | None = None
    """The full name of the record, message or struct, for the column `_type`."""
    expects_other_types: bool = False
    """Whether the way in which the schema is registered or written suggests that the topic has several event types."""
    is_partial: bool = False
    """Whether values may have more fields or digits than `shape`, as with JSON Schema, so that their types must also be
    inferred."""
    renames: tuple[Rename, ...] = ()
    needs_connect: bool = False
    """Whether the schema has types that only the decoder `connect` converts."""
