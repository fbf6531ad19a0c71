"""Zigzag varints: what is written reads back, and nothing else is read."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.records.fields import record_head
from odradek.core.records.varint import put_varint

INT32 = st.integers(-(1 << 31), (1 << 31) - 1)
INT64 = st.integers(-(1 << 63), (1 << 63) - 1)


def spelt(value: int) -> bytes:
    out = bytearray()
    put_varint(out, value)
    return bytes(out)


def read(data: bytes, bits: int = 32) -> int:
    """Read a number as the offset delta of a record, or with 64 bits as its timestamp delta."""
    return record_head(b"\0\0\0" + data)[2] if bits == 32 else record_head(b"\0\0" + data + b"\0")[1]


@given(INT32)
def test_a_number_of_32_bits_reads_back_from_at_most_5_bytes(value: int) -> None:
    data = spelt(value)
    assert read(data) == value
    assert len(data) <= 5


@given(INT64)
def test_a_number_of_64_bits_reads_back_from_at_most_10_bytes(value: int) -> None:
    data = spelt(value)
    assert read(data, 64) == value
    assert len(data) <= 10


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b"\x00", 0),
        (b"\x01", -1),
        (b"\x02", 1),
        (b"\x7f", -64),
        (b"\x80\x01", 64),
        (b"\xff\xff\xff\xff\x0f", -(1 << 31)),
    ],
)
def test_the_spelling_is_that_of_protocol_buffers(data: bytes, value: int) -> None:
    assert spelt(value) == data
    assert read(data) == value


@pytest.mark.parametrize("bits", [32, 64])
@pytest.mark.parametrize("length", range(1, 12))
def test_every_length_is_read_up_to_the_types_and_refused_beyond(bits: int, length: int) -> None:
    data = b"\x80" * (length - 1) + b"\x00"
    if length <= (5 if bits == 32 else 10):
        assert read(data, bits) == 0
    else:
        with pytest.raises(ValueError, match="does not fit"):
            read(data, bits)


@pytest.mark.parametrize(("data", "bits"), [(b"\xff\xff\xff\xff\x1f", 32), (b"\xff" * 9 + b"\x02", 64)])
def test_bits_beyond_the_type_are_refused(data: bytes, bits: int) -> None:
    with pytest.raises(ValueError, match=f"does not fit {bits}"):
        read(data, bits)


@pytest.mark.parametrize("data", [b"", b"\x80", b"\x80\x80\x80\x80"])
def test_nothing_is_read_beyond_the_buffer(data: bytes) -> None:
    with pytest.raises(IndexError):
        read(data)
