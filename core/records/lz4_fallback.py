"""This module reads and writes LZ4 frames with the package cramjam, where the package lz4 is not installed.

lz4 has no wheel for Python 3.15, and Odradek must install without a compiler. So from that version on, lz4 is not a
dependency. It is still used if it is there, because cramjam can only decompress a whole frame in one call, and the
node's single thread serves no other client during that call.

A frame is a header, then blocks that each begin with their size, then an end mark, which is a size of zero. Kafka's
clients write blocks that do not refer to one another. `decompressed_chunks` wraps each such block into a frame of
its own, so that one call to cramjam stays short.
"""

from collections.abc import Iterator
from functools import cache
from typing import Final

from odradek.core.types import Buffer

HEADER: Final = bytes.fromhex("04224d18 60 40 82")
"""The header that Kafka's Java client writes: the magic number, flags for independent blocks without checksums, a block
size of 64 KiB, and the header's checksum."""

END_MARK: Final = bytes(4)
BLOCK_BYTES: Final = 64 * 1024

NOT_COMPRESSED: Final = 1 << 31
"""This bit in the size of a block says that the block holds its data as it is."""

# These are the flags in the fifth byte of the header.
INDEPENDENT_BLOCKS: Final = 0x20
BLOCK_CHECKSUMS: Final = 0x10
CONTENT_SIZE: Final = 0x08
CONTENT_CHECKSUM: Final = 0x04
DICTIONARY_ID: Final = 0x01


@cache
def is_needed() -> bool:
    """Return True if the package lz4 cannot be imported."""
    try:
        import lz4.frame  # type: ignore[import-untyped]  # noqa: F401, PLC0415 (lazy)
    except ImportError:
        return True
    return False


def compressed_blocks(data: Buffer, level: int) -> bytes:
    """Compress `data` into blocks that belong between HEADER and END_MARK. Levels below 3 select the fast mode."""
    from cramjam import lz4  # noqa: PLC0415 (lazy)

    view = memoryview(data)
    blocks = bytearray()
    for start in range(0, len(view), BLOCK_BYTES):
        plain = view[start : start + BLOCK_BYTES]
        if level < 3:
            block = bytes(lz4.compress_block(plain, store_size=False))
        else:
            block = bytes(lz4.compress_block(plain, mode="high_compression", compression=level, store_size=False))
        if len(block) < len(plain):
            blocks += len(block).to_bytes(4, "little") + block
        else:
            blocks += (len(plain) | NOT_COMPRESSED).to_bytes(4, "little") + plain
    return bytes(blocks)


def decompressed_chunks(frame: Buffer, chunk_bytes_max: int) -> Iterator[bytes]:
    """Yield the content of exactly one frame, in chunks. The caller can pause after each, and some may be empty.

    A frame whose blocks are linked, or whose size or checksum covers all of its content, is decompressed at once.
    Raises `OverflowError` if a chunk exceeds `chunk_bytes_max`, and `ValueError` if the frame is malformed.
    """
    view = memoryview(frame)
    if len(view) < len(HEADER) or view[:4] != HEADER[:4]:
        raise ValueError("it does not begin with the header of a frame")
    flags = view[4]
    position = len(HEADER) + (8 if flags & CONTENT_SIZE else 0) + (4 if flags & DICTIONARY_ID else 0)
    header = bytes(view[:position])
    block_by_block = flags & (INDEPENDENT_BLOCKS | CONTENT_SIZE | CONTENT_CHECKSUM) == INDEPENDENT_BLOCKS

    while (size_field := view[position : position + 4]) != END_MARK:
        size = int.from_bytes(size_field, "little") & ~NOT_COMPRESSED
        end = position + 4 + size + (4 if flags & BLOCK_CHECKSUMS else 0)
        if end > len(view):
            raise ValueError("it ends early")
        yield _decompressed(header + view[position:end] + END_MARK, chunk_bytes_max) if block_by_block else b""
        position = end

    end = position + len(END_MARK) + (4 if flags & CONTENT_CHECKSUM else 0)
    if not block_by_block or position == len(header):  # The header of a frame without blocks is checked here.
        yield _decompressed(view[:end], chunk_bytes_max)
    if end < len(view):
        raise ValueError("there are bytes after the frame")


def _decompressed(frame: Buffer, bytes_max: int) -> bytes:
    from cramjam import DecompressionError, OutputLimitExceededError, lz4  # noqa: PLC0415 (lazy)

    try:
        return bytes(lz4.decompress(frame, max_output_size=bytes_max))
    except OutputLimitExceededError:
        raise OverflowError(f"the frame holds more than {bytes_max} bytes") from None
    except DecompressionError as error:
        raise ValueError(str(error)) from None
