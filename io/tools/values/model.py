"""This module defines a decoded key or value, and writes it as JSON text.

A decoded value consists of None, bool, int, float, str, list and dict, as JSON does. A number that a float would round
is a `Decimal`. `json_text` writes such a value, and `parse_json` reads it back unchanged.

Invariant: whatever a decoder cannot show exactly is listed in `Decoded.losses`.
"""

import json
from collections.abc import Sequence
from decimal import Decimal
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

if TYPE_CHECKING:
    from odradek.io.tools.values.schemas import Convert, ValueSchema

Headers = Sequence[tuple[bytes, bytes | None]]


class Part(NamedTuple):
    """The key or the value of a record, with everything that a decoder may need to know about the record."""

    topic: str
    is_key: bool
    data: bytes
    headers: Headers = ()
    counterpart: bytes | None = None
    """The record's value if this is its key, and its key if this is its value."""
    schema_file: str = ""
    """The FILE[:TYPE] that the user has chosen for it. The data then names no schema."""

    @property
    def name(self) -> str:
        return "key" if self.is_key else "value"

    @property
    def has_schema_header(self) -> bool:
        return f"__{self.name}_schema_id".encode() in dict(self.headers)


class Loss(NamedTuple):
    """Something in a key or value that was rounded, replaced by NULL, or not read."""

    path: tuple[str, ...]
    """The names of the fields that lead to the affected field, from the outermost. It is empty if the key or value as a
    whole is affected."""
    effect: str
    """What happened, as the rest of a sentence that begins with the field: "is rounded to a double"."""
    shows_bytes: bool = False
    """Whether the affected data is shown as undecoded bytes. A mask, which hides secret fields by name, cannot find
    fields in such bytes."""

    def __str__(self) -> str:
        return f"field {'.'.join(self.path)[:200]} {self.effect}" if self.path else f"it {self.effect}"


class Decoded(NamedTuple):
    """A decoded key or value."""

    id: int | str | None
    """The id of its schema in the registry: a number, or a string if the record names the schema by its GUID. It is
    FILE[:TYPE] for a schema file, and None for a decoder that needs no schema."""
    kind: str
    """AVRO, PROTOBUF or JSON for data with a schema, and otherwise the name of the decoder."""
    value: Any
    losses: tuple[Loss, ...] = ()
    subject: str = ""
    """The subject with which `id` was looked up. An id alone is ambiguous: each context (a namespace of subjects in the
    registry) numbers its schemas from 1."""
    message: tuple[int, ...] = (0,)
    """For Protobuf, Confluent's message indexes: (1, 0) is the first type nested in the schema's second message."""
    envelope_schema: ValueSchema | None = None
    """The schema that came with the value, in an envelope of Kafka Connect."""
    as_connect: Convert | None = None
    """If the schema names types of Kafka Connect that `value` still has as integers or bytes, this converts `value`."""

    def text(self, compact: bool = False) -> str:
        """The value as JSON. A string that no schema describes, such as a UUID, has no quotes."""
        return self.value if self.id is None and isinstance(self.value, str) else json_text(self.value, compact)


class Undecodable(Exception):
    """The data does not fit its decoder or schema, or names a schema that is not available. The text is one line."""


class RegistryDown(Undecodable):
    """The registry does not respond, or rejects the request. The record itself may be valid."""


class UnknownSchema(Undecodable):
    """The data names a schema that the registry does not have. Another registry may have it."""


class Unencodable(Exception):
    """The value does not fit the encoder or schema, or the schema cannot be used. The text is one line."""


class _HasDecimal(Exception):
    """The fast JSON encoder has met a `Decimal`, which it cannot write as a number."""


def _refuse(value: object) -> NoReturn:
    raise _HasDecimal if isinstance(value, Decimal) else TypeError(f"{type(value).__name__} is not a value of JSON")


_SPACED = json.JSONEncoder(ensure_ascii=False, check_circular=False, default=_refuse)
_COMPACT = json.JSONEncoder(ensure_ascii=False, check_circular=False, default=_refuse, separators=(",", ":"))


def json_text(value: Any, compact: bool = False) -> str:
    """Write a value as JSON on one line, with all the digits of its numbers. `compact` leaves out the blanks."""
    encoder = _COMPACT if compact else _SPACED
    try:
        return encoder.encode(value)
    except _HasDecimal:
        return _with_decimals(value, encoder)


def _with_decimals(value: Any, encoder: json.JSONEncoder) -> str:
    if isinstance(value, dict):
        colon = encoder.key_separator
        members = [encoder.encode(name) + colon + _with_decimals(member, encoder) for name, member in value.items()]
        return "{" + encoder.item_separator.join(members) + "}"
    if isinstance(value, list):
        return "[" + encoder.item_separator.join([_with_decimals(item, encoder) for item in value]) + "]"
    return str(value) if isinstance(value, Decimal) else encoder.encode(value)


def parse_fraction(text: str) -> float | Decimal:
    """Parse a JSON number that has a fraction or an exponent, without rounding it. Raises ValueError."""
    number = float(text)
    if repr(number) == text:
        return number
    try:
        exact = Decimal(text)
    except ArithmeticError:
        raise ValueError(f"the exponent of {text[:40]} is too large") from None
    return number if Decimal(repr(number)) == exact else exact


_parse = json.JSONDecoder(parse_float=parse_fraction, parse_constant=str).decode


def parse_json(text: str | bytes) -> Any:
    """Parse JSON without rounding a number. NaN and Infinity, which JSON lacks, become strings. A byte order mark is
    skipped. Raises ValueError and RecursionError."""
    return _parse(text if isinstance(text, str) else text.decode(json.detect_encoding(text)))
