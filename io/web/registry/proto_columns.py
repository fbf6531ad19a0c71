"""This module derives the SQL columns of Protobuf data from the descriptor of its message type.

Kafka Connect and ksqlDB write decimals, dates and times of day as messages. `_value` shows these as Protobuf's JSON
does, and their columns have the SQL types DECIMAL, DATE and TIME.

Invariant: `shape` describes the results of `document`. A type that is recursive or very wide is JSON.
"""

from base64 import b64decode
from datetime import date, time
from typing import Any

from odradek.io.tools.sql.shapes import BLOB, DEPTH_MAX, JSON, LONG, SHORT_INTEGER, TEXT, ListOf, MapOf, Shape, exact
from odradek.io.web.registry.avro_columns import TYPES_MAX
from odradek.io.web.registry.formats.avro_logical import decimal_text
from odradek.io.web.registry.formats.proto_json import WRAPPERS, JsonWalk, Path, is_map

SCALARS = {1: "INTEGER", 2: LONG, 3: SHORT_INTEGER, 4: "UBIGINT", 5: "DOUBLE", 6: "FLOAT", 7: "BOOLEAN", 8: TEXT}
SCALARS |= {9: TEXT}
"""The shape of a field, by its `cpp_type`."""
DECIMAL, DATE, TIME = "confluent.type.Decimal", "google.type.Date", "google.type.TimeOfDay"
CONVERTED = {DECIMAL: exact(1, 0), DATE: "DATE", TIME: "TIME"}


class ProtoColumns(JsonWalk):
    """The columns of one message type."""

    def __init__(self, descriptor: Any, pool: Any) -> None:
        super().__init__(pool)
        self.converts = False
        """Whether the JSON from which the SQL columns are read can differ from the decoded value, as it does for
        decimals, dates and times of day."""
        self._descriptor = descriptor
        self._types_left = TYPES_MAX
        self.shape = self._message_shape(descriptor, ())

    def document(self, value: Any) -> Any:
        """Convert a decoded Protobuf value to the JSON from which its SQL columns are read."""
        return super().message(self._descriptor, value, ())

    def message(self, descriptor: Any, value: Any, path: Path) -> Any:
        try:
            if descriptor.full_name == DECIMAL:
                return decimal_text(b64decode(value["value"]), value["scale"])
            if descriptor.full_name == DATE:
                return date(value["year"], value["month"], value["day"]).isoformat()
            if descriptor.full_name == TIME and 0 <= value["nanos"] < 10**9:
                clock = time(value["hours"], value["minutes"], value["seconds"]).isoformat()
                return clock + f".{value['nanos']:09}".rstrip("0").rstrip(".")
        except (ValueError, LookupError, TypeError):  # Its column is NULL, and the table counts that.
            return value
        return super().message(descriptor, value, path)

    def _message_shape(self, descriptor: Any, above: tuple[Any, ...]) -> Shape:
        if descriptor.full_name == "google.protobuf.Timestamp":
            return "TIMESTAMPTZ"
        if descriptor.full_name in CONVERTED and above:
            self.converts = True
            return CONVERTED[descriptor.full_name]
        if descriptor.file.name == WRAPPERS:
            return self._single_shape(descriptor.fields[0], above)
        self._types_left -= 1
        if self._types_left < 0 or len(above) > DEPTH_MAX or descriptor in above:
            return JSON
        if descriptor.full_name.startswith("google.protobuf."):
            return JSON
        return {field.name: self._field_shape(field, (*above, descriptor)) for field in descriptor.fields}

    def _field_shape(self, field: Any, above: tuple[Any, ...]) -> Shape:
        if is_map(field):
            return MapOf(self._single_shape(field.message_type.fields_by_name["value"], above))
        return ListOf(self._single_shape(field, above)) if field.is_repeated else self._single_shape(field, above)

    def _single_shape(self, field: Any, above: tuple[Any, ...]) -> Shape:
        if field.message_type is not None:
            return self._message_shape(field.message_type, above)
        return BLOB if field.type == field.TYPE_BYTES else SCALARS[field.cpp_type]
