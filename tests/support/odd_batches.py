"""This module has batches in unusual forms, with the verdict that a broker must give on each.

`tests/jvm/test_readable_batches.py` compares the verdicts with what Java and librdkafka can really read.
"""

import gzip
import struct
import zlib

import zstandard
from cramjam import snappy
from crc32c import crc32c

from odradek.core.records import lz4_fallback
from odradek.core.records.batch import GZIP, HEADER_BYTES, LZ4, NONE, SNAPPY, ZSTD
from odradek.core.records.build import Record, build
from odradek.core.records.compress import XERIAL_HEAD, XERIAL_MAGIC

NOW = 1_700_000_000_000
VALUES = [b"first", b"other"]


def records(headers=()) -> bytes:
    return bytes(build([Record(0, NOW, b"k", VALUES[0]), Record(1, NOW, b"k", VALUES[1], headers)])[HEADER_BYTES:])


BODY = records()
FIRST, SECOND = BODY[: len(BODY) // 2], BODY[len(BODY) // 2 :]
SKIPPABLE_FRAME = struct.pack("<II", 0x184D2A50, 3) + b"abc"


def batch_of(codec: int, data: bytes) -> bytes:
    checked = struct.pack(">hiqqqhii", codec, 1, NOW, NOW, -1, -1, -1, 2) + data
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def gzip_with(flags: int, fields: bytes) -> bytes:
    member = gzip.compress(BODY)
    header = member[:3] + bytes([flags]) + member[4:10] + fields
    return header + (struct.pack("<H", zlib.crc32(header) & 0xFFFF) if flags & 2 else b"") + member[10:]


def snappy_blocks(*parts: bytes) -> bytes:
    blocks = [bytes(snappy.compress_raw(part)) for part in parts]
    return b"".join(struct.pack(">i", len(block)) + block for block in blocks)


def lz4_frame(descriptor: str, *parts: bytes, end: str = "00000000") -> bytes:
    """Return a frame of uncompressed blocks. `descriptor` is the header after the magic number, with its checksum."""
    blocks = b"".join(struct.pack("<I", len(part) | lz4_fallback.NOT_COMPRESSED) + part for part in parts)
    return lz4_fallback.HEADER[:4] + bytes.fromhex(descriptor) + blocks + bytes.fromhex(end)


def zstd_stream(data: bytes, flush: int = zstandard.COMPRESSOBJ_FLUSH_FINISH, **options) -> bytes:
    writer = zstandard.ZstdCompressor(**options).compressobj()
    return writer.compress(data) + writer.flush(flush)


def zstd_window(log: int, frame: bytes) -> bytes:
    return frame[:5] + bytes([(log - 10) << 3]) + frame[6:]


UNFINISHED = zstd_stream(BODY, zstandard.COMPRESSOBJ_FLUSH_BLOCK)

READABLE = {
    "a header key that is not UTF-8": (NONE, records(((b"\xfc", b""),))),
    "gzip with a name and a comment": (GZIP, gzip_with(0x18, b"name\0comment\0")),
    "gzip with an extra field and a header checksum": (GZIP, gzip_with(0x06, b"\4\0ab\0\0")),
    "gzip with zeros after it": (GZIP, gzip.compress(BODY) + bytes(40)),
    "gzip with an empty second member": (GZIP, gzip.compress(BODY) + gzip.compress(b"")),
    "raw snappy": (SNAPPY, bytes(snappy.compress_raw(BODY))),
    "snappy in two blocks": (SNAPPY, XERIAL_HEAD + snappy_blocks(FIRST, SECOND)),
    "snappy with an empty block": (SNAPPY, XERIAL_HEAD + snappy_blocks(FIRST, b"", SECOND)),
    "snappy with an empty last block": (SNAPPY, XERIAL_HEAD + snappy_blocks(BODY, b"")),
    "snappy with little-endian versions": (SNAPPY, XERIAL_MAGIC + struct.pack("<ii", 1, 1) + snappy_blocks(BODY)),
    "snappy of version 0": (SNAPPY, XERIAL_MAGIC + bytes(8) + snappy_blocks(BODY)),
    "lz4 with an empty last block": (LZ4, lz4_frame("6040 82", BODY, b"")),
    "lz4 in two blocks": (LZ4, lz4_frame("6040 82", FIRST, SECOND)),
    "lz4 with blocks of 4 MiB": (LZ4, lz4_frame("6070 73", BODY)),
    "lz4 with its size": (LZ4, lz4_frame("68401a00000000000000 e5", BODY)),
    "lz4 with a checksum": (LZ4, lz4_frame("6440 a7", BODY, end="00000000 3af54920")),
    "zstd with its size": (ZSTD, zstandard.compress(BODY)),
    "zstd with a checksum": (ZSTD, zstd_stream(BODY, write_checksum=True)),
    "zstd in two frames": (ZSTD, zstandard.compress(FIRST) + zstd_stream(SECOND)),
    "zstd with an empty first frame": (ZSTD, zstandard.compress(b"") + zstd_stream(BODY)),
    "zstd with an empty frame between": (ZSTD, zstd_stream(FIRST) + zstandard.compress(b"") + zstd_stream(SECOND)),
    "zstd with an empty last frame": (ZSTD, zstd_stream(BODY) + zstandard.compress(b"")),
    "zstd with a skippable frame": (ZSTD, zstd_stream(BODY) + SKIPPABLE_FRAME),
    "zstd with a window of 128 MiB": (ZSTD, zstd_window(27, zstd_stream(BODY))),
}

UNREADABLE = {
    "gzip in two members": (GZIP, gzip.compress(FIRST) + gzip.compress(SECOND)),
    "gzip with an empty first member": (GZIP, gzip.compress(b"") + gzip.compress(BODY)),
    "gzip with 70 empty first members": (GZIP, gzip.compress(b"") * 70 + gzip.compress(BODY)),
    "gzip without its trailer": (GZIP, gzip.compress(BODY)[:-8]),
    "gzip with a wrong checksum": (GZIP, gzip.compress(BODY)[:-8] + struct.pack("<II", 0, len(BODY))),
    "zlib in place of gzip": (GZIP, zlib.compress(BODY)),
    "snappy in two streams": (SNAPPY, XERIAL_HEAD + snappy_blocks(FIRST) + XERIAL_HEAD + snappy_blocks(SECOND)),
    "snappy with bytes after it": (SNAPPY, XERIAL_HEAD + snappy_blocks(BODY) + b"\0\0"),
    "snappy in its own framing": (SNAPPY, bytes(snappy.compress(BODY))),
    "lz4 with linked blocks": (LZ4, lz4_frame("4040 c0", BODY)),
    "lz4 with a dictionary id": (LZ4, lz4_frame("614001000000 d0", BODY)),
    "lz4 with an empty block": (LZ4, lz4_frame("6040 82", FIRST, b"", SECOND)),
    "lz4 without its end mark": (LZ4, lz4_frame("6040 82", BODY, end="")),
    "lz4 with a wrong checksum": (LZ4, lz4_frame("6440 a7", BODY, end="00000000 00000000")),
    "lz4 with bytes after it": (LZ4, lz4_frame("6040 82", BODY) + b"\0"),
    "lz4 in two frames": (LZ4, lz4_frame("6040 82", FIRST) + lz4_frame("6040 82", SECOND)),
    "zstd without its last block": (ZSTD, UNFINISHED),
    "zstd without its last block, with a large window": (ZSTD, zstd_window(27, UNFINISHED)),
    "zstd with a part of its checksum": (ZSTD, zstd_stream(BODY, write_checksum=True)[:-1]),
    "zstd with a wrong checksum": (ZSTD, zstd_stream(BODY, write_checksum=True)[:-4] + bytes(4)),
    "zstd with the beginning of a second frame": (ZSTD, zstd_stream(BODY) + UNFINISHED[:3]),
    "zstd with a part of a skippable frame": (ZSTD, zstd_stream(BODY) + SKIPPABLE_FRAME[:-1]),
    "zstd with a wrong size": (ZSTD, UNFINISHED[:4] + b"\x20\x1b" + UNFINISHED[6:] + b"\1\0\0"),
    "zstd with a window of 256 MiB": (ZSTD, zstd_window(28, zstd_stream(BODY))),
}
