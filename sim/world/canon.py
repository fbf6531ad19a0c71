"""This module gives every value in events and effects a canonical text, so that two runs can be compared by line.

Invariant: equal values have the same text in every process. The text never depends on `hash`, on the `repr` of an
object, or on the order of a set.
"""

from collections.abc import Callable
from enum import Enum
from operator import attrgetter
from typing import Any

from crc32c import crc32c

BYTES_SHOWN = 24

Writer = Callable[[Any], str]


def canonical_text(value: Any) -> str:
    """The value as text.  Long bytes are shown by length and CRC, internal objects of machines by their type."""
    return _WRITERS[type(value)](value)


class Writers(dict[type, Writer]):
    """The writer of each type, chosen when the type is first met."""

    def __missing__(self, kind: type) -> Writer:
        write = self[kind] = _writer(kind)
        return write


def _writer(kind: type) -> Writer:
    if issubclass(kind, Enum):
        return attrgetter("name")
    if issubclass(kind, tuple):
        return _named(kind.__name__, len(kind._fields)) if hasattr(kind, "_fields") else _sequence("(", ")")
    if issubclass(kind, dict):
        return lambda value: (
            "{" + ",".join([f"{canonical_text(key)}:{canonical_text(held)}" for key, held in value.items()]) + "}"
        )
    if issubclass(kind, list):
        return _sequence("[", "]")
    if issubclass(kind, int):
        return lambda value: str(int(value))
    return lambda value: f"<{kind.__name__}>"


def _named(name: str, fields: int) -> Writer:
    """Return a writer for a named tuple. It uses one format string for all fields, because every event and effect is
    written and a loop takes twice as long."""
    parts = [f"{{x if type(x := value[{at}]) is int else writers[type(x)](x)}}" for at in range(fields)]
    write: Writer = eval(f"lambda value: f'{name}({','.join(parts)})'", {"writers": _WRITERS})
    return write


def _sequence(opens: str, closes: str) -> Writer:
    def write(value: Any) -> str:
        text = ""
        for item in value:
            text += "," + _WRITERS[type(item)](item)
        return f"{opens}{text[1:]}{closes}"

    return write


def _bytes(value: Any) -> str:
    size = len(value)
    if size <= BYTES_SHOWN:
        return bytes(value).hex() or "-"
    return f"{size}b~{crc32c(value).to_bytes(4).hex()}"


_WRITERS = Writers({int: repr, str: ascii, bool: repr, float: repr, type(None): repr})
_WRITERS.update(dict.fromkeys((bytes, bytearray, memoryview), _bytes))
