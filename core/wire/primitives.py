"""This module has the basic parts of the wire format: varints, the two errors, and the budget of a decoder.

Invariant: bytes that break a rule raise `WireError`, and nothing else.
"""

from typing import Final

from odradek.core.limits import Limits

STRING_BYTES_MAX: Final = 0x7FFF
"""Longest string, in UTF-8 bytes, in both encodings: Kafka's generated readers refuse longer ones."""


class WireError(ValueError):
    """Raised for bytes that are not a valid message. The connection on which they arrived is then closed."""


class EncodeError(ValueError):
    """Raised for a value that the requested version cannot represent. Either the caller has a bug, or the peer chose a
    wrong version."""


class Budget:
    """A budget bounds what decoding one frame may cost."""

    __slots__ = ("left", "tag_bytes", "tags")

    def __init__(self, left: int, tags: int, tag_bytes: int) -> None:
        self.left = left
        """Bytes of Python objects still allowed. Text is not charged, and takes at most four times its bytes."""
        self.tags = tags
        """Tagged fields allowed in one tag section."""
        self.tag_bytes = tag_bytes
        """Bytes of unknown tagged fields still allowed in the frame."""


def budget_of(limits: Limits, frame_bytes: int) -> Budget:
    """Return the decoding budget, that is, the limits on decoded memory and tagged fields, for a frame of this size."""
    left = limits.decoded_bytes_factor * frame_bytes + limits.decoded_bytes_floor
    return Budget(left, limits.tags_per_field_set, limits.tag_bytes_max)


def _short_varints() -> tuple[bytes, ...]:
    one_byte = [bytes((n,)) for n in range(128)]
    two_bytes = [bytes((n & 0x7F | 0x80, n >> 7)) for n in range(128, 2048)]
    return tuple(one_byte + two_bytes)


UVARINTS: Final = _short_varints()
"""The precomputed unsigned varint encodings of small numbers, indexed by the number."""


def uvarint(value: int) -> bytes:
    """An unsigned varint of at most 32 bits.  Raises `EncodeError` outside that range."""
    if 0 <= value < len(UVARINTS):
        return UVARINTS[value]
    if not 0 <= value < 1 << 32:
        raise EncodeError(f"{value} does not fit an unsigned varint of 32 bits")
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def read_uvarint(buf: memoryview | bytes, pos: int) -> tuple[int, int]:
    """Read an unsigned varint of at most five bytes and 32 bits, and return its value and the position after it.

    Padding with zero groups (`80 00` for 0) is accepted, as in Kafka.  Bits above the 32nd are refused; Kafka drops
    them silently.  Raises `WireError`.  At the end of the buffer it raises `IndexError`, which the caller must handle.
    """
    if (byte := buf[pos]) < 0x80:
        return byte, pos + 1
    value = shift = 0
    while True:
        byte = buf[pos]
        pos += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
        shift += 7
        if shift > 28:
            raise WireError("varint of more than five bytes")
    if value > 0xFFFFFFFF:
        raise WireError(f"varint of {value.bit_length()} bits, at most 32 are allowed")
    return value, pos


def read_uvarlong(buf: memoryview | bytes, pos: int) -> tuple[int, int]:
    """Read an unsigned varint of at most ten bytes and 64 bits, and return its value and the position after it. In all
    other respects it behaves like `read_uvarint`."""
    value = shift = 0
    while True:
        byte = buf[pos]
        pos += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
        shift += 7
        if shift > 63:
            raise WireError("varint of more than ten bytes")
    if value > 0xFFFFFFFFFFFFFFFF:
        raise WireError(f"varint of {value.bit_length()} bits, at most 64 are allowed")
    return value, pos


def read_text(content: bytes | memoryview) -> str:
    """Decode a string. As in Kafka, bytes that are not UTF-8 become U+FFFD, which takes three bytes. Raises `WireError`
    if the result is then too long to be encoded again."""
    text = str(content, "utf-8", "replace")
    if len(text.encode()) > STRING_BYTES_MAX:
        raise WireError(f"string is not UTF-8, and exceeds {STRING_BYTES_MAX} bytes with its replacement characters")
    return text
