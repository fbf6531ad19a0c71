"""This module reads and writes the messages of PostgreSQL's frontend/backend protocol, version 3."""

import json
import struct
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any, Final

from odradek.sim.testing.stores.database import QueryError

PROTOCOL_VERSION: Final = 3 << 16
BOOL: Final = 16
BYTEA: Final = 17
INTEGERS: Final = (20, 21, 23)
UUID: Final = 2950
JSONB: Final = 3802
FROM_TEXT: Final[dict[int, Callable[[str], object]]] = {
    BOOL: lambda text: text == "t",
    BYTEA: lambda text: bytes.fromhex(text.removeprefix("\\x")),
    **dict.fromkeys(INTEGERS, int),
    700: float,
    701: float,
    1700: Decimal,
    114: json.loads,
    JSONB: json.loads,
}
"""The conversions of values in text format, by the object id of their type."""


class Body:
    """This class reads the fields of one message in order. Raises ValueError or struct.error if it is malformed."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def string(self) -> str:
        end = self._data.index(0, self._position)
        return self.take(end + 1 - self._position)[:-1].decode(errors="replace")

    def take(self, size: int) -> bytes:
        self._position += size
        return self._data[self._position - size : self._position]

    def rest(self) -> bytes:
        return self.take(len(self._data) - self._position)

    def integer(self, layout: str) -> int:
        """Read an integer. `layout` is its letter in the module `struct`."""
        return int(struct.unpack("!" + layout, self.take(struct.calcsize("!" + layout)))[0])

    def integers(self, layout: str) -> list[int]:
        """Read a count, and so many integers."""
        return [self.integer(layout) for _ in range(self.integer("H"))]

    def values(self) -> list[bytes | None]:
        """Read a count, and so many values, as in Bind and DataRow."""
        return [None if (size := self.integer("i")) < 0 else self.take(size) for _ in range(self.integer("H"))]

    def error_fields(self) -> dict[str, str]:
        """Read the fields of an ErrorResponse, by their letters."""
        return {field[0]: field[1:] for field in iter(self.string, "")}


def take_messages(buffer: bytearray) -> Iterator[tuple[str, Body]]:
    """Remove the complete messages from a buffer, and yield the type and the body of each."""
    while len(buffer) >= 5 and len(buffer) >= (end := 1 + max(4, int.from_bytes(buffer[1:5]))):
        message = chr(buffer[0]), Body(bytes(buffer[5:end]))
        del buffer[:end]
        yield message


def session(user: str, database: str, sql: str) -> bytes:
    """Return a StartupMessage and a Query. The server trusts every user, so nothing comes between them."""
    return startup({"user": user, "database": database}) + query(sql)


def startup(settings: dict[str, str]) -> bytes:
    """Return a StartupMessage."""
    pairs = "".join(f"{name}\0{value}\0" for name, value in settings.items())
    body = PROTOCOL_VERSION.to_bytes(4) + pairs.encode() + b"\0"
    return (len(body) + 4).to_bytes(4) + body


def query(sql: str) -> bytes:
    """Return a Query message. Raises ValueError."""
    if "\0" in sql:
        raise ValueError("SQL cannot contain the character NUL")
    body = sql.encode() + b"\0"
    return b"Q" + (len(body) + 4).to_bytes(4) + body


def parse_rows(response: bytes) -> list[tuple[Any, ...]] | None:
    """Return the rows of the last statement of a `session`; None if more bytes must come. Raises QueryError."""
    types: list[int] = []
    rows: list[tuple[Any, ...]] = []
    last_rows: list[tuple[Any, ...]] = []
    started = False
    for kind, body in take_messages(bytearray(response)):
        if kind == "E":
            fields = body.error_fields()
            raise QueryError(f"{fields['M']} (SQLSTATE {fields['C']})")
        if kind == "G":
            raise QueryError("COPY FROM STDIN needs a driver: use INSERT")
        if kind == "T":
            types = [_column_type(body) for _ in range(body.integer("H"))]
        elif kind == "D":
            rows.append(tuple(map(_from_text, types, body.values(), strict=False)))
        elif kind == "C":
            last_rows = rows
            rows = []
        elif kind == "Z":
            if started:
                return last_rows
            started = True
    return None


def _column_type(description: Body) -> int:
    description.string()
    return int(struct.unpack("!6xI8x", description.take(18))[0])


def _from_text(type_id: int, value: bytes | None) -> object:
    return None if value is None else FROM_TEXT.get(type_id, str)(value.decode())
