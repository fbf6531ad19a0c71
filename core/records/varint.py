"""This module writes zigzag varints, as records use them (the encoding of Protocol Buffers).  `fields` reads them."""

from __future__ import annotations

from typing import Final

CACHED: Final = range(-1, 16384)
"""The numbers whose encodings `VARINTS` keeps."""


def put_varint(out: bytearray, value: int) -> None:
    """Append `value`, a number of at most 64 bits."""
    if 0 <= value < 0x40:
        out.append(value + value)
        return
    assert -(1 << 63) <= value < 1 << 63, value
    rest = value << 1 if value >= 0 else (-value << 1) - 1
    while rest > 0x7F:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)


class _Varints(dict[int, bytes]):
    """This table encodes a number when it is first looked up.  A look-up is much faster than a call."""

    def __missing__(self, value: int) -> bytes:
        out = bytearray()
        put_varint(out, value)
        encoded = bytes(out)
        if value in CACHED:
            self[value] = encoded
        return encoded


VARINTS: Final = _Varints()
"""`VARINTS[number]` is the encoding of any number of at most 64 bits."""
