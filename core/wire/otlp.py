"""This module reads gauges and sums from the OpenTelemetry `MetricsData` (Protobuf) that clients push (KIP-714).

Invariant: the work is bounded by a number of fields, whatever the bytes are.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Any, Final, NamedTuple

from odradek.core.types import Buffer
from odradek.core.wire.primitives import WireError

TEXT_BYTES_MAX: Final = 255
"""The length in bytes to which the names of metrics, and the names and values of attributes, are cut."""

VARINT, FIXED64, DELIMITED, FIXED32 = 0, 1, 2, 5
DELTA: Final = 1

_DOUBLE, _LONG = Struct("<d"), Struct("<q")

Attributes = dict[str, str]


class Point(NamedTuple):
    """One data point of a gauge or a sum. `resource` describes the client, and `is_delta` says whether `value` is the
    change since the last push."""

    name: str
    resource: Attributes
    attributes: Attributes
    value: float
    is_monotonic: bool
    is_delta: bool


class TooManyFields(Exception):
    """The data has more Protobuf fields than the reader may read, so the rest was not read."""


class MetricsReader:
    """A reader of pushed metrics that reads at most `fields` Protobuf fields, at about a microsecond each."""

    def __init__(self, fields: int) -> None:
        self._left = fields

    def points(self, data: Buffer) -> Iterator[Point]:
        """Yield the data points of all gauges and sums; histograms and summaries are skipped. Raises `WireError` and
        `TooManyFields`."""
        for encoded in self._message(memoryview(data)).get((1, DELIMITED), ()):
            of_resource = self._message(encoded)
            resource = self._attributes(self._message(_last(of_resource, 1)), 1)
            for scope in of_resource.get((2, DELIMITED), ()):
                for metric in self._message(scope).get((2, DELIMITED), ()):
                    yield from self._points(self._message(metric), resource)

    def _points(self, metric: dict[tuple[int, int], list[Any]], resource: Attributes) -> Iterator[Point]:
        name, data = _text(_last(metric, 1)), self._message(_last(metric, 5) or _last(metric, 7))
        is_delta, is_monotonic = data.get((2, VARINT)) == [DELTA], data.get((3, VARINT)) == [1]
        for encoded in data.get((1, DELIMITED), ()):
            point = self._message(encoded)
            for number, form in ((4, _DOUBLE), (6, _LONG)):
                if (number, FIXED64) in point:
                    (value,) = form.unpack(point[number, FIXED64][-1])
                    yield Point(name, resource, self._attributes(point, 7), value, is_monotonic, is_delta)

    def _attributes(self, holder: dict[tuple[int, int], list[Any]], number: int) -> Attributes:
        found = {}
        for encoded in holder.get((number, DELIMITED), ()):
            pair = self._message(encoded)
            found[_text(_last(pair, 1))] = _any_value(self._message(_last(pair, 2)))
        return found

    def _message(self, data: Buffer) -> dict[tuple[int, int], list[Any]]:
        """Parse one Protobuf message, and return the values of its fields by (field number, wire type)."""
        found: dict[tuple[int, int], list[Any]] = {}
        at, end = 0, len(data)
        while at < end:
            self._left -= 1
            if self._left < 0:
                raise TooManyFields
            tag, at = _varint(data, at)
            kind = tag & 7
            value: Any
            if kind == VARINT:
                value, at = _varint(data, at)
            elif kind in (FIXED64, DELIMITED, FIXED32):
                size, at = _varint(data, at) if kind == DELIMITED else (8 if kind == FIXED64 else 4, at)
                value, at = data[at : at + size], at + size
            else:
                raise WireError(f"a field of Protobuf has the unknown type {kind}")
            found.setdefault((tag >> 3, kind), []).append(value)
        if at > end:
            raise WireError("a field of Protobuf is longer than its message")
        return found


def _varint(data: Buffer, at: int) -> tuple[int, int]:
    if at < len(data) and data[at] < 0x80:
        return data[at], at + 1
    value = 0
    for count, byte in enumerate(data[at : at + 10]):
        value |= (byte & 0x7F) << 7 * count
        if byte < 0x80:
            return value, at + count + 1
    raise WireError("a number of Protobuf has no end")


def _last(message: dict[tuple[int, int], list[Any]], number: int) -> Any:
    return message.get((number, DELIMITED), (b"",))[-1]


def _text(data: Buffer) -> str:
    return str(data[:TEXT_BYTES_MAX], "utf-8", "replace")


def _any_value(value: dict[tuple[int, int], list[Any]]) -> str:
    if (2, VARINT) in value:
        return "true" if value[2, VARINT][-1] else "false"
    if (3, VARINT) in value:
        return str((value[3, VARINT][-1] + 2**63) % 2**64 - 2**63)
    if (4, FIXED64) in value:
        return str(_DOUBLE.unpack(value[4, FIXED64][-1])[0])
    return _text(_last(value, 1))
