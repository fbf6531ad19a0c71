"""This module compresses and decompresses with Kafka's four codecs, always with a bound on the output.

It handles gzip members, raw snappy and the xerial framing, LZ4 frames and zstd frames.  "Pack" means compress, and
"unpack" means decompress.  The functions whose names end in -ing are generators that work in slices (`work.Sliced`), so
that a large batch does not block the node.  Codec packages are imported at their first use, so a node that needs none
does not load them.

Invariant: unpacking never holds more than `cap` bytes of output (plus one chunk of input, and the codec's own copy of
the latest output), whatever size the input announces.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from functools import partial
from struct import Struct
from typing import Any, Final

from odradek.core.base.work import Sliced, finished
from odradek.core.errors import ErrorCode, Refused
from odradek.core.records import lz4_fallback
from odradek.core.records.batch import CODEC_NAMES, GZIP, LZ4, NONE, SNAPPY, ZSTD
from odradek.core.types import Buffer

CHUNK_BYTES: Final = 64 * 1024
"""Input is fed to a codec in chunks of this size. The output buffer starts at about the same size."""

OUTPUT_BYTES: Final = 256 * 1024
"""The largest output that is requested at once from a codec that allocates it itself."""

GZIP_MEMBERS_MAX: Final = 64
"""The most members that one gzip stream may have. Clients write one. For a thousand tiny members, zlib would copy its
input a thousand times."""

GZIP_HEADER: Final = bytes.fromhex("1f8b0800 00000000 0003")
"""The header of every gzip member that is written here. The header of zlib names the operating system, so a seed of the
simulator would have another hash on each."""

GZIP_LEVEL_DEFAULT: Final = -1
ZSTD_LEVEL_DEFAULT: Final = 3
LZ4_LEVEL_DEFAULT: Final = 9
"""Kafka's defaults of `compression.gzip.level`, `compression.zstd.level` and `compression.lz4.level` (KIP-390)."""

XERIAL_MAGIC: Final = b"\x82SNAPPY\x00"
XERIAL_HEAD: Final = XERIAL_MAGIC + b"\x00\x00\x00\x01\x00\x00\x00\x01"
"""The header of snappy-java's framing. Blocks follow, each after its compressed size as a 32-bit number."""

XERIAL_BLOCK_BYTES: Final = 32 * 1024
"""The uncompressed size of one block, as snappy-java writes it."""

XERIAL_BLOCKS_FREE: Final = 64
XERIAL_PACKED_BLOCK_BYTES_MIN: Final = 256
"""The minimum average compressed size of snappy blocks, not counting the first XERIAL_BLOCKS_FREE blocks. Even 32 KiB
of one repeated byte compress to six times this size."""

SNAPPY_RATIO_MAX: Final = 22
"""A snappy element of 3 bytes unpacks to at most 64 bytes: a block that announces a higher ratio is malformed."""

ZSTD_WINDOW_LOG_DEFAULT: Final = 27
"""Windows of up to 128 MiB are read, as by Java's consumer. A streaming writer declares that much at level 22, however
small its batch is. libzstd reserves addresses for the whole window, but uses memory only as far as its output goes."""

ZSTD_IDLE_BYTES_MAX: Final = 256 * 1024
"""The most consecutive bytes of zstd input that may decompress to nothing. Real data stays below this, because a block
has at most 128 KiB. Without the limit, a long run of empty frames would block the node for 25 ms per MB."""

PACKED_CHUNK_BYTES: Final = 8 * 1024
"""The number of bytes that `packing` compresses in one slice of work. The highest compression levels take up to 4 µs
per byte."""

ZSTD_FAST_LEVEL_MAX: Final = 9
ZSTD_SLOW_SOURCE_BYTES: Final = 512 * 1024
"""At zstd levels above `ZSTD_FAST_LEVEL_MAX`, the compressor's tables are sized for at most this many bytes of input,
because larger tables take long to clear."""

_BLOCK_SIZE: Final = Struct(">i")


class BeyondBounds(Refused):
    """The compressed data may be valid, but to decompress it would take more memory or time than a node allows."""


class _Output:
    """This buffer collects decompressed bytes. It doubles up to exactly `cap`, so it never allocates more than that."""

    __slots__ = ("buffer", "cap", "size")

    def __init__(self, cap: int, packed_bytes: int) -> None:
        assert cap > 0, cap
        first, likely = cap, min(CHUNK_BYTES, 4096 + 32 * packed_bytes)
        while first > likely:
            first = (first + 1) >> 1
        self.cap = cap
        self.buffer = bytearray(first)
        self.size = 0

    def next_read_size(self) -> int:
        """Return how many bytes to request from the codec next.

        At the cap this is one byte, which shows whether the data has ended.
        """
        if self.size >= self.cap:
            return 1
        self.reserve(1)
        return min(len(self.buffer) - self.size, OUTPUT_BYTES)

    def reserve(self, size: int) -> None:
        """Grow the buffer for `size` more bytes. Raises `Refused(MESSAGE_TOO_LARGE)` if that exceeds the cap."""
        end = self.size + size
        if end > self.cap:
            raise _too_large(self.cap)
        while len(self.buffer) < end:
            self.buffer *= 2
            del self.buffer[self.cap :]

    def put(self, data: bytes) -> None:
        self.reserve(len(data))
        end = self.size + len(data)
        self.buffer[self.size : end] = data
        self.size = end

    def take(self) -> bytearray:
        del self.buffer[self.size :]
        return self.buffer


def unpack(data: Buffer, codec: int, cap: int, *, zstd_window_log_max: int = ZSTD_WINDOW_LOG_DEFAULT) -> Buffer:
    """Decompress `data` into at most `cap` bytes. Returns `data` itself if the codec is NONE.

    Raises `Refused`: MESSAGE_TOO_LARGE beyond `cap`, INVALID_RECORD for data that the codec cannot read, and
    UNSUPPORTED_COMPRESSION_TYPE for an unknown codec or a zstd window above 2^zstd_window_log_max bytes.  A truncated
    zstd frame gives the bytes that it holds: `framing` has the stricter rules for produced batches.
    """
    return finished(unpacking(data, codec, cap, zstd_window_log_max))


def unpacking(
    data: Buffer, codec: int, cap: int, zstd_window_log_max: int = ZSTD_WINDOW_LOG_DEFAULT, produced: bool = False
) -> Sliced[Buffer]:
    """Decompress like `unpack`, but as a generator that yields between slices of work, so that the node can serve other
    requests meanwhile. The records of a `produced` batch must all be in the first gzip member."""
    if codec == NONE:
        if len(data) > cap:
            raise _too_large(cap)
        return data
    if codec == GZIP:
        return (yield from _gunzip(data, cap, produced))
    if codec == SNAPPY:
        return (yield from _unsnap(data, cap))
    if codec == LZ4:
        return (yield from _unlz4(data, cap))
    if codec == ZSTD:
        return (yield from _unzstd(data, cap, zstd_window_log_max))
    raise unknown_codec(codec)


def pack(data: Buffer, codec: int, level: int | None = None) -> Buffer:
    """`data` compressed as by Kafka's Java clients.  `level` is on the codec's own scale, None is Kafka's default."""
    if codec == NONE:
        return data
    if codec == GZIP:
        member = _GzipMember(level)
        return b"".join((GZIP_HEADER, member.compress(data), member.end()))
    if codec == SNAPPY:
        return _snap(data)
    if codec == LZ4:
        return _lz4(data, level)
    if codec == ZSTD:
        from zstandard import ZstdCompressor  # noqa: PLC0415 (lazy: see the rule above)

        return ZstdCompressor(level=ZSTD_LEVEL_DEFAULT if level is None else level).compress(data)
    raise unknown_codec(codec)


def packing(data: Buffer, codec: int, level: int | None, cap: int) -> Sliced[Buffer]:
    """Compress like `pack`, but as a generator that yields between slices of work, so that the node can serve other
    requests meanwhile. Once the output exceeds `cap` bytes, it stops and returns that incomplete output."""
    fast = codec in (NONE, SNAPPY) or (codec == LZ4 and level in (None, LZ4_LEVEL_DEFAULT))
    if codec == ZSTD:
        fast = level is None or level <= ZSTD_LEVEL_DEFAULT
    per_kib = 8 if fast else 100 if level is None or (codec == GZIP and level <= 6) else 1000
    size = XERIAL_BLOCK_BYTES if fast else PACKED_CHUNK_BYTES
    if codec == NONE or len(data) <= size:
        yield 10 + (len(data) * per_kib >> 10)
        return pack(data, codec, level)
    view = memoryview(data)
    head, compress_chunk, end = _stream(codec, level, len(view))
    out = bytearray(head)
    for at in range(0, len(view), size):
        out += compress_chunk(view[at : at + size])
        if len(out) > cap:
            return out
        yield size * per_kib >> 10
    return out + end()


class _GzipMember:
    """A compressor for what follows `GZIP_HEADER`: the deflated data, and then its checksum and size (RFC 1952)."""

    def __init__(self, level: int | None) -> None:
        level = GZIP_LEVEL_DEFAULT if level is None else level
        self._deflater = zlib.compressobj(level, zlib.DEFLATED, -zlib.MAX_WBITS)  # The minus leaves out the header.
        self._checksum = 0
        self._size = 0

    def compress(self, chunk: Buffer) -> bytes:
        self._checksum = zlib.crc32(chunk, self._checksum)
        self._size += len(chunk)
        return self._deflater.compress(chunk)

    def end(self) -> bytes:
        return self._deflater.flush() + self._checksum.to_bytes(4, "little") + self._size.to_bytes(4, "little")


def _stream(codec: int, level: int | None, size: int) -> tuple[bytes, Callable[[Buffer], bytes], Callable[[], bytes]]:
    """Start a streaming compressor for `size` uncompressed bytes. Returns the first bytes of the stream, a function
    that compresses the next chunk, and a function that ends the stream."""
    if codec == GZIP:
        member = _GzipMember(level)
        return GZIP_HEADER, member.compress, member.end
    if codec == SNAPPY:
        return XERIAL_HEAD, lambda chunk: _snap(chunk)[len(XERIAL_HEAD) :], bytes
    if codec == LZ4 and lz4_fallback.is_needed():
        compress_chunk = partial(lz4_fallback.compressed_blocks, level=_lz4_level(level))
        return lz4_fallback.HEADER, compress_chunk, lambda: lz4_fallback.END_MARK
    if codec == LZ4:
        from lz4.frame import LZ4FrameCompressor  # type: ignore[import-untyped]  # noqa: PLC0415 (lazy)

        frame = LZ4FrameCompressor(**_lz4_options(level))
        return frame.begin(), frame.compress, frame.flush
    import zstandard  # noqa: PLC0415 (lazy)

    level = ZSTD_LEVEL_DEFAULT if level is None else level
    if level <= ZSTD_FAST_LEVEL_MAX:
        zstd = zstandard.ZstdCompressor(level=level).compressobj(size)
        return b"", zstd.compress, zstd.flush
    tables = zstandard.ZstdCompressionParameters.from_level(level, source_size=min(size, ZSTD_SLOW_SOURCE_BYTES))
    zstd = zstandard.ZstdCompressor(compression_params=tables).compressobj(size)
    return b"", lambda chunk: zstd.compress(chunk) + zstd.flush(zstandard.COMPRESSOBJ_FLUSH_BLOCK), zstd.flush


def unknown_codec(codec: int) -> Refused:
    return Refused(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"compression type {codec} is not known, use one of 0 to 4")


def _too_large(cap: int) -> Refused:
    advice = "send smaller batches, or raise limits.decompressed.batch.bytes on the brokers"
    return BeyondBounds(ErrorCode.MESSAGE_TOO_LARGE, f"the records unpack to more than {cap} bytes, {advice}")


def _too_fragmented(codec: int, why: str) -> Refused:
    return BeyondBounds(ErrorCode.INVALID_RECORD, f"the {CODEC_NAMES[codec]} data has too many parts: {why}")


def unreadable(codec: int, why: object) -> Refused:
    return Refused(ErrorCode.INVALID_RECORD, f"the {CODEC_NAMES[codec]} data is malformed: {why}")


def _gunzip(data: Buffer, cap: int, produced: bool) -> Sliced[bytearray]:
    """Decompress consecutive gzip members and ignore zeros after them, as Java's GZIPInputStream does."""
    view = memoryview(data)
    out = _Output(cap, len(data))
    at = 0
    for number in range(GZIP_MEMBERS_MAX):
        member = zlib.decompressobj(31)
        while not member.eof:
            rest: Buffer = member.unconsumed_tail
            if not rest:
                rest = view[at : at + CHUNK_BYTES]
                at += len(rest)
            try:
                got = member.decompress(rest, out.next_read_size())
            except zlib.error as error:
                raise unreadable(GZIP, error) from None
            if got and number and produced:
                raise unreadable(GZIP, "it has records after its first member, which librdkafka skips")
            out.put(got)
            yield 5 + len(got) // 200 + (len(rest) - len(member.unconsumed_tail) - len(member.unused_data)) // 50
            if not got and not member.eof and not member.unconsumed_tail and at >= len(view):
                raise unreadable(GZIP, "it ends early")
        at -= len(member.unused_data)
        if at >= len(view) or (view[at] == 0 and bytes(view[at:]) == bytes(len(view) - at)):
            return out.take()
    why = f"more than {GZIP_MEMBERS_MAX} members"
    raise unreadable(GZIP, why) if produced else _too_fragmented(GZIP, why)


def _unlz4(data: Buffer, cap: int) -> Sliced[bytearray]:
    """Decompress exactly one LZ4 frame, which is all that Java's reader accepts."""
    if lz4_fallback.is_needed():
        return (yield from _unlz4_with_fallback(data, cap))
    from lz4.frame import LZ4FrameDecompressor  # noqa: PLC0415 (lazy)

    view = memoryview(data)
    out = _Output(cap, len(data))
    frame = LZ4FrameDecompressor()
    at = 0
    while not frame.eof:
        chunk: Buffer = b""
        if frame.needs_input:
            chunk = view[at : at + CHUNK_BYTES]
            at += len(chunk)
            if not chunk:
                raise unreadable(LZ4, "it ends early")
        try:
            got = frame.decompress(chunk, max_length=out.next_read_size())
        except (RuntimeError, ValueError, EOFError) as error:
            raise unreadable(LZ4, error) from None
        out.put(got)
        yield 10 + len(got) // 500 + len(chunk) // 200
    if at - len(frame.unused_data or b"") != len(view):
        raise unreadable(LZ4, "there are bytes after the frame")
    return out.take()


def _unlz4_with_fallback(data: Buffer, cap: int) -> Sliced[bytearray]:
    out = _Output(cap, len(data))
    try:
        for chunk in lz4_fallback.decompressed_chunks(data, cap):
            out.put(chunk)
            yield 10 + len(chunk) // 500
    except OverflowError:
        raise _too_large(cap) from None
    except ValueError as error:
        raise unreadable(LZ4, error) from None
    return out.take()


def _lz4(data: Buffer, level: int | None) -> bytes:
    """Compress into one LZ4 frame of independent 64 KiB blocks without the content size, because Java's reader accepts
    no other."""
    if lz4_fallback.is_needed():
        return lz4_fallback.HEADER + lz4_fallback.compressed_blocks(data, _lz4_level(level)) + lz4_fallback.END_MARK
    from lz4.frame import compress  # noqa: PLC0415 (lazy)

    packed: bytes = compress(data, store_size=False, **_lz4_options(level))
    return packed


def _lz4_options(level: int | None) -> dict[str, Any]:
    from lz4.frame import BLOCKSIZE_MAX64KB  # noqa: PLC0415 (lazy)

    return {"compression_level": _lz4_level(level), "block_size": BLOCKSIZE_MAX64KB, "block_linked": False}


def _lz4_level(level: int | None) -> int:
    """Translate Kafka's level into that of liblz4. Kafka's default level selects the fast mode, which is 0 there."""
    return 0 if level is None or level == LZ4_LEVEL_DEFAULT else level


class _ZstdInput:
    """This reader feeds large input to libzstd, and stops a long run of input that gives no output.

    It is needed because libzstd reads on until it has output.
    """

    __slots__ = ("_view", "idle")

    def __init__(self, data: Buffer) -> None:
        self._view = memoryview(data)
        self.idle = 0
        """The number of bytes that were read since the last output."""

    def read(self, size: int) -> bytes:
        if self.idle > ZSTD_IDLE_BYTES_MAX:
            raise _too_fragmented(ZSTD, f"more than {ZSTD_IDLE_BYTES_MAX} bytes in a row hold no records")
        chunk, self._view = self._view[:CHUNK_BYTES], self._view[CHUNK_BYTES:]
        self.idle += len(chunk)
        return bytes(chunk)


def _unzstd(data: Buffer, cap: int, window_log_max: int) -> Sliced[bytearray]:
    """Decompress consecutive zstd frames."""
    from zstandard import ZstdDecompressor, ZstdError  # noqa: PLC0415 (lazy)

    out = _Output(cap, len(data))
    large = _ZstdInput(data) if len(data) > ZSTD_IDLE_BYTES_MAX else None
    source: Any = large or data
    reader = ZstdDecompressor(max_window_size=1 << window_log_max).stream_reader(source, read_across_frames=True)
    taken = 0 if large else len(data)
    probe = bytearray(1)
    try:
        while out.size < cap:
            out.reserve(1)
            with memoryview(out.buffer)[out.size : out.size + OUTPUT_BYTES] as free:
                got = reader.readinto1(free) if large else reader.readinto(free)
            if large:
                taken, large.idle = large.idle, 0
            yield 10 + got // 500 + taken // 100
            taken = 0
            if not got:
                return out.take()
            out.size += got
        if not reader.readinto(probe):
            return out.take()
    except ZstdError as error:
        if "too much memory" in str(error):
            message = f"the zstd window exceeds 2^{window_log_max} bytes, compress with a smaller one"
            raise BeyondBounds(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, message) from None
        if "not enough memory" in str(error):
            message = "the system refuses the memory for the zstd window, lower compression.zstd.level"
            raise BeyondBounds(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, message) from None
        raise unreadable(ZSTD, error) from None
    raise _too_large(cap)


def zstd_window_bytes(data: Buffer) -> int:
    """Return the size of the window that the first frame of valid zstd data declares."""
    from zstandard import get_frame_parameters  # noqa: PLC0415 (lazy)

    return get_frame_parameters(data).window_size


def _unsnap(data: Buffer, cap: int) -> Sliced[bytearray]:
    """Decompress raw snappy, or the xerial framing if the data begins with its magic."""
    from cramjam import DecompressionError, snappy  # noqa: PLC0415 (lazy)

    view = memoryview(data)
    out = _Output(cap, len(data))
    try:
        if bytes(view[: len(XERIAL_MAGIC)]) != XERIAL_MAGIC:
            _unsnap_block(view, out, snappy.decompress_raw_into)
            yield 5 + out.size // 500
            return out.take()
        at = len(XERIAL_HEAD)
        if at > len(view):
            raise unreadable(SNAPPY, "the xerial header ends early")
        blocks = XERIAL_BLOCKS_FREE + len(view) // XERIAL_PACKED_BLOCK_BYTES_MIN
        while at < len(view):
            if blocks == 0:
                raise _too_fragmented(SNAPPY, f"too many blocks below {XERIAL_PACKED_BLOCK_BYTES_MIN} bytes")
            blocks -= 1
            if view[at : at + len(XERIAL_HEAD)] == XERIAL_HEAD:  # Another stream follows, which Java reads too.
                at += len(XERIAL_HEAD)
                yield 1
                continue
            size = _BLOCK_SIZE.unpack_from(view, at)[0] if at + 4 <= len(view) else -1
            at += 4
            if size <= 0 or size > len(view) - at:
                raise unreadable(SNAPPY, f"a block of {size} bytes with {max(0, len(view) - at)} left")
            before = out.size
            _unsnap_block(view[at : at + size], out, snappy.decompress_raw_into)
            yield 5 + (out.size - before) // 500
            at += size
    except DecompressionError as error:
        raise unreadable(SNAPPY, error) from None
    return out.take()


def _unsnap_block(block: memoryview, out: _Output, decompress_into: Callable[[memoryview, memoryview], int]) -> None:
    """Decompress one raw snappy block, and append the result to `out`. The uncompressed size that the block declares
    must be within the output limit and SNAPPY_RATIO_MAX."""
    announced = _announced(block)
    if announced > len(block) * SNAPPY_RATIO_MAX:
        raise unreadable(SNAPPY, f"{len(block)} bytes announce an output of {announced}")
    out.reserve(announced)
    if announced == 0:
        if len(block) != 1:
            raise unreadable(SNAPPY, "an empty block contains data")
        return
    with memoryview(out.buffer)[out.size : out.size + announced] as free:
        got = decompress_into(block, free)
    if got != announced:
        raise unreadable(SNAPPY, f"{announced} bytes announced, {got} found")
    out.size += announced


def _announced(block: memoryview) -> int:
    """Return the uncompressed length that a raw snappy block declares at its start, as an unsigned 32-bit varint."""
    length = 0
    for index, byte in enumerate(block[:5]):
        length |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return length
    raise unreadable(SNAPPY, "it does not begin with a length")


def _snap(data: Buffer) -> bytes:
    """Compress with snappy in the xerial framing, in blocks of 32 KiB, as snappy-java does."""
    from cramjam import snappy  # noqa: PLC0415 (lazy)

    view = memoryview(data)
    out = bytearray(XERIAL_HEAD)
    for at in range(0, len(view), XERIAL_BLOCK_BYTES):
        block = bytes(snappy.compress_raw(view[at : at + XERIAL_BLOCK_BYTES]))
        out += _BLOCK_SIZE.pack(len(block))
        out += block
    return bytes(out)
