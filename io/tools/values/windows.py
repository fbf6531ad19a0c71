"""This module reads and writes the windowed keys of Kafka Streams and ksqlDB: the bytes of a key, followed by times.

    time-window      key, start                   `TimeWindowedSerializer`; the size of the window is not stored
    session-window   key, end, start              `SessionWindowedSerializer`, and the changelog of a session store
    window-store     key, start, sequence number  the changelog of a window store

A decoded key is an object such as {"key": "a", "start": "2026-01-01T00:00:00+00:00"}.
"""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from struct import Struct
from struct import error as struct_error
from typing import Any

from odradek.io.tools.values.model import Undecodable, Unencodable

SUFFIXES = {
    "time-window": (Struct(">q"), ("start",)),
    "session-window": (Struct(">qq"), ("end", "start")),
    "window-store": (Struct(">qi"), ("start", "sequence")),
}
"""For each kind of window: the layout of the bytes after the key, and the names of its numbers."""
MEMBERS = ("start", "end", "sequence")
"""The order in which the times and the sequence number of a windowed key appear in its decoded JSON object."""

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)


def split_window(kind: str, data: bytes) -> tuple[bytes, dict[str, Any]]:
    """Split a windowed key of Kafka Streams. Return the bytes of the application's own key, and the numbers that follow
    it (start, end or sequence) by name. Raises `Undecodable`."""
    layout, names = SUFFIXES[kind]
    if len(data) < layout.size:
        raise Undecodable(f"it has {len(data)} bytes, and a key of a {kind} has at least {layout.size}")
    numbers = dict(zip(names, layout.unpack(data[-layout.size :]), strict=True))
    members = {name: numbers[name] for name in MEMBERS if name in numbers}
    try:
        for name in members.keys() - {"sequence"}:
            members[name] = (EPOCH + members[name] * MILLISECOND).isoformat()
    except OverflowError:
        raise Undecodable(f"its last {layout.size} bytes are not the times of a {kind}") from None
    return data[: -layout.size], members


def window_bytes(kind: str, value: Any, encode_key: Callable[[Any], bytes]) -> bytes:
    """Encode a decoded key. A time may also be a number of milliseconds. Raises `Unencodable`."""
    layout, names = SUFFIXES[kind]
    if not isinstance(value, dict) or value.keys() != {"key", *names}:
        raise Unencodable(f"a key of a {kind} is a JSON object with the fields key, {', '.join(names)}")
    try:
        suffix = layout.pack(*[_milliseconds(value[name]) for name in names])
    except ValueError, TypeError, struct_error:
        raise Unencodable("a time of a window is a number of milliseconds, or ISO 8601 with a time zone") from None
    return encode_key(value["key"]) + suffix


def _milliseconds(time: Any) -> int:
    if type(time) is int:
        return time
    milliseconds, rest = divmod(datetime.fromisoformat(time) - EPOCH, MILLISECOND)
    if rest:
        raise ValueError(time)
    return milliseconds
