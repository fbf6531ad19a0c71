"""This module reads and writes zigzag varints, as records use them (the encoding of Protocol Buffers).

Invariant: a read rejects what no correct writer emits: more than 5 bytes (10 for 64 bits), bits beyond the type, or
more bytes than the number needs.  It never reads beyond the buffer.
"""

from __future__ import annotations

from typing import Final

from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import Buffer

INT32_BYTES_MAX: Final = 5
INT64_BYTES_MAX: Final = 10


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


def get_varint(buffer: Buffer, at: int, bits: int = 32) -> tuple[int, int]:
    """Read the zigzag varint at `at`, and return its value and the position after it. `bits` is 32 or 64. Raises
    `Refused` with INVALID_RECORD."""
    if at < len(buffer) and (raw := buffer[at]) < 0x80:
        return (raw >> 1) ^ -(raw & 1), at + 1
    if at + 1 < len(buffer) and 0 < (second := buffer[at + 1]) < 0x80:
        raw = buffer[at] & 0x7F | second << 7
        return (raw >> 1) ^ -(raw & 1), at + 2
    raw = 0
    shift = 0
    for position in range(at, at + (INT32_BYTES_MAX if bits == 32 else INT64_BYTES_MAX)):
        if position >= len(buffer):
            raise Refused(ErrorCode.INVALID_RECORD, f"a varint at byte {at} is cut short")
        byte = buffer[position]
        raw |= (byte & 0x7F) << shift
        if byte < 0x80:
            if raw >> bits:
                raise Refused(ErrorCode.INVALID_RECORD, f"a varint at byte {at} does not fit {bits} bits")
            if byte == 0 and shift:
                raise Refused(ErrorCode.INVALID_RECORD, f"a varint at byte {at} has more bytes than needed")
            return (raw >> 1) ^ -(raw & 1), position + 1
        shift += 7
    raise Refused(ErrorCode.INVALID_RECORD, f"a varint at byte {at} takes more than {shift // 7} bytes")
