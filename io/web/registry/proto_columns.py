"""This module derives the SQL columns of Protobuf data from the descriptor of its message type.

Kafka Connect and ksqlDB write decimals, dates and times of day as messages. `_value` shows these as Protobuf's JSON
does, and their columns have the SQL types DECIMAL, DATE and TIME.

A field is identified by its number. If the topic's newest schema has renamed it, an old record has it under both names.

Invariant: `shape` describes the results of `document`. A type that is recursive or very wide is JSON.
"""

from base64 import b64decode
from datetime import date, time
from typing import Any

from odradek.io.tools.values.logical import decimal_text
from odradek.io.tools.values.schemas import Rename
from odradek.io.tools.values.shapes import (
    ANY_SCALE,
    BLOB,
    DEPTH_MAX,
    JSON,
    LONG,
    SHORT_INTEGER,
    TEXT,
    ListOf,
    MapOf,
    Shape,
)
from odradek.io.web.registry.avro_columns import TYPES_MAX
from odradek.io.web.registry.formats.proto_json import WRAPPERS, JsonWalk, Path, is_map

SCALARS = {1: "INTEGER", 2: LONG, 3: SHORT_INTEGER, 4: "UBIGINT", 5: "DOUBLE", 6: "FLOAT", 7: "BOOLEAN", 8: TEXT}
SCALARS |= {9: TEXT}
"""The shape of a field, by its `cpp_type`."""
DECIMAL, DATE, TIME = "confluent.type.Decimal", "google.type.Date", "google.type.TimeOfDay"
CONVERTED = {DECIMAL: ANY_SCALE, DATE: "DATE", TIME: "TIME"}


class ProtoColumns(JsonWalk):
    """The columns of one message type. `newest` has the descriptors of the topic's newest schema, or is None."""

    def __init__(self, descriptor: Any, pool: Any, newest: Any = None) -> None:
        super().__init__(pool)
        self.converts = False
        """Whether the JSON from which the SQL columns are read can differ from the decoded value, as it does for
        decimals, dates and times of day."""
        self.renames: list[Rename] = []
        self._newest = newest
        self._sources: dict[Any, dict[str, Any]] = {}
        """For each message type that has a renamed field or an extension: the field of each of its columns."""
        self._descriptor = descriptor
        self._types_left = TYPES_MAX
        self.shape = self._message_shape(descriptor, (), ())

    def document(self, value: Any) -> Any:
        """Convert a decoded Protobuf value to the JSON from which its SQL columns are read."""
        return self._members(self._descriptor, value, ())

    def message(self, descriptor: Any, value: Any, path: Path) -> Any:
        try:
            if descriptor.full_name == DECIMAL:
                return decimal_text(b64decode(value["value"]), value["scale"])
            if descriptor.full_name == DATE:
                return date(value["year"], value["month"], value["day"]).isoformat()
            if descriptor.full_name == TIME and 0 <= value["nanos"] < 10**9:
                clock = time(value["hours"], value["minutes"], value["seconds"]).isoformat()
                return clock + f".{value['nanos']:09}".rstrip("0").rstrip(".")
        except ValueError, LookupError, TypeError:  # Its column is NULL, and the table counts that.
            return value
        return self._members(descriptor, value, path)

    def _members(self, descriptor: Any, value: Any, path: Path) -> Any:
        members = super().message(descriptor, value, path)
        if descriptor not in self._sources:
            return members
        columns = {}
        for name, field in self._sources[descriptor].items():
            if not field.is_extension:
                columns[name] = members.get(field.name)
            elif (member := members.get(f"[{field.full_name}]")) is not None:
                items = [self._single(field, item, path) for item in (member if field.is_repeated else [member])]
                columns[name] = items if field.is_repeated else items[0]
        return {name: member for name, member in columns.items() if member is not None}

    def _fields(self, descriptor: Any, path: Path) -> dict[str, Any]:
        """The field for each column of a message type."""
        fields = {field.name: field for field in descriptor.fields}
        try:
            newest = self._newest.FindMessageTypeByName(descriptor.full_name) if self._newest else descriptor
        except KeyError:
            newest = descriptor
        renamed = {}
        for field in descriptor.fields:
            target = newest.fields_by_number.get(field.number)
            if target is not None and target.name != field.name and _kind(target) == _kind(field):
                renamed[target.name] = field
                self.renames.append(Rename(path, field.name, target.name))
                if field.name in newest.fields_by_name:  # The old name now belongs to another field.
                    del fields[field.name]
        fields |= renamed
        extensions = self._pool.FindAllExtensions(descriptor) if descriptor.is_extendable else []
        for field in sorted(extensions, key=lambda field: field.number):
            fields[field.full_name if field.name in fields else field.name] = field
        if renamed or extensions:
            self.converts = True
            self._sources[descriptor] = fields
        return fields

    def _message_shape(self, descriptor: Any, above: tuple[Any, ...], path: Path) -> Shape:
        if descriptor.full_name == "google.protobuf.Timestamp":
            return "TIMESTAMPTZ"
        if descriptor.full_name in CONVERTED and above:
            self.converts = True
            return CONVERTED[descriptor.full_name]
        if descriptor.file.name == WRAPPERS:
            return self._single_shape(descriptor.fields[0], above, path)
        self._types_left -= 1
        if self._types_left < 0 or len(above) > DEPTH_MAX or descriptor in above:
            return JSON
        if descriptor.full_name.startswith("google.protobuf."):
            return JSON
        fields = self._fields(descriptor, path)
        return {name: self._field_shape(field, (*above, descriptor), (*path, name)) for name, field in fields.items()}

    def _field_shape(self, field: Any, above: tuple[Any, ...], path: Path) -> Shape:
        if is_map(field):
            return MapOf(self._single_shape(field.message_type.fields_by_name["value"], above, path))
        return (
            ListOf(self._single_shape(field, above, path))
            if field.is_repeated
            else self._single_shape(field, above, path)
        )

    def _single_shape(self, field: Any, above: tuple[Any, ...], path: Path) -> Shape:
        if field.message_type is not None:
            return self._message_shape(field.message_type, above, path)
        return BLOB if field.type == field.TYPE_BYTES else SCALARS[field.cpp_type]


def _kind(field: Any) -> tuple[bool, int]:
    """What two fields of one number must share to be the same field. All integers count as one type."""
    return field.is_repeated, max(field.cpp_type, field.CPPTYPE_UINT64)
