"""This module checks that the compressed data of a produced batch is framed so that every consumer can read it.

The libraries behind `compress` read more than consumers do, and must go on doing so, because logs hold batches from
mirrors and from earlier releases. But a new batch is accepted only if both Kafka's Java client and librdkafka read it:
a consumer that cannot read one batch never reaches the records behind it.

The checks step from block to block without decompressing, so they also apply to a batch that is too large to unpack.
The end of a gzip member cannot be found that way, so `compress.unpacking` has the rule for gzip.
`tests/jvm/test_readable_batches.py` compares the rules with both clients.
"""

from typing import Final

from odradek.core.base.work import Sliced
from odradek.core.records import lz4_fallback as lz4
from odradek.core.records.batch import LZ4, SNAPPY, ZSTD
from odradek.core.records.compress import XERIAL_HEAD, XERIAL_MAGIC, unreadable
from odradek.core.types import Buffer

BLOCK_WORK: Final = 2

# The parts of a zstd frame are defined in RFC 8878, section 3.1.
ZSTD_MAGIC: Final = 0xFD2FB528
ZSTD_SKIPPABLE_MAGICS: Final = range(0x184D2A50, 0x184D2A60)
ZSTD_SINGLE_SEGMENT: Final = 0x20
ZSTD_CHECKSUM: Final = 0x04
ZSTD_RLE_BLOCK: Final = 1
ZSTD_WINDOW_DESCRIPTOR_MAX: Final = (27 - 10) << 3
"""This stands for a window of 128 MiB, the largest that Java's consumer accepts."""


def checking_frames(data: Buffer, codec: int) -> Sliced[None]:
    """Raise `Refused(INVALID_RECORD)` unless `data` consists of complete frames that consumers can read."""
    end = len(data)
    if codec == LZ4:
        end = yield from _lz4_frame(data)
    elif codec == SNAPPY and data[: len(XERIAL_MAGIC)] == XERIAL_MAGIC:
        end = yield from _xerial_stream(data)
    elif codec == ZSTD:
        end = 0
        while end < len(data):
            end = yield from _zstd_frame(data, end)
    if end != len(data):
        raise unreadable(codec, "it ends early" if end > len(data) else "there are bytes after the frame")


def _number(data: Buffer, at: int, size: int, codec: int) -> int:
    """Read an unsigned little-endian number of `size` bytes."""
    if at + size > len(data):
        raise unreadable(codec, "it ends early: the producer must finish the frame, and not only flush it")
    return int.from_bytes(data[at : at + size], "little")


def _lz4_frame(data: Buffer) -> Sliced[int]:
    """Return the position after the frame with which `data` begins."""
    flags = _number(data, 4, 1, LZ4)
    if flags & (lz4.INDEPENDENT_BLOCKS | lz4.DICTIONARY_ID) != lz4.INDEPENDENT_BLOCKS:
        raise unreadable(LZ4, "Java's consumer needs independent blocks, not linked ones, and no dictionary")
    at = len(lz4.HEADER) + (8 if flags & lz4.CONTENT_SIZE else 0)
    while size_field := _number(data, at, 4, LZ4):
        at += 4 + (size_field & ~lz4.NOT_COMPRESSED) + (4 if flags & lz4.BLOCK_CHECKSUMS else 0)
        if size_field == lz4.NOT_COMPRESSED and _number(data, at, 4, LZ4):
            raise unreadable(LZ4, "blocks follow an empty one, which Java's consumer takes for the end")
        yield BLOCK_WORK
    return at + len(lz4.END_MARK) + (4 if flags & lz4.CONTENT_CHECKSUM else 0)


def _xerial_stream(data: Buffer) -> Sliced[int]:
    """Return the position after the last block of snappy-java's framing."""
    at = len(XERIAL_HEAD)
    while at < len(data):
        if data[at : at + len(XERIAL_MAGIC)] == XERIAL_MAGIC:
            raise unreadable(SNAPPY, "it has a second xerial header, which librdkafka cannot read")
        at += 4 + int.from_bytes(data[at : at + 4])
        yield BLOCK_WORK
    return at


def _zstd_frame(data: Buffer, at: int) -> Sliced[int]:
    """Return the position after the frame that begins at `at`."""
    yield BLOCK_WORK
    magic = _number(data, at, 4, ZSTD)
    if magic in ZSTD_SKIPPABLE_MAGICS:
        return at + 8 + _number(data, at + 4, 4, ZSTD)
    if magic != ZSTD_MAGIC:
        raise unreadable(ZSTD, f"no frame begins at byte {at}")
    flags = _number(data, at + 4, 1, ZSTD)
    has_window = not flags & ZSTD_SINGLE_SEGMENT
    if has_window and _number(data, at + 5, 1, ZSTD) > ZSTD_WINDOW_DESCRIPTOR_MAX:
        raise unreadable(ZSTD, "Java's consumer needs a window of at most 128 MiB")
    dictionary_id_bytes = (0, 1, 2, 4)[flags & 3]
    content_size_bytes = (0 if has_window else 1, 2, 4, 8)[flags >> 6]
    at += 5 + has_window + dictionary_id_bytes + content_size_bytes
    is_last = False
    while not is_last:
        block_header = _number(data, at, 3, ZSTD)
        is_last = bool(block_header & 1)
        at += 3 + (1 if block_header >> 1 & 3 == ZSTD_RLE_BLOCK else block_header >> 3)
        yield BLOCK_WORK
    return at + (4 if flags & ZSTD_CHECKSUM else 0)
