"""These walkthroughs check compressed batches: the formats that clients write, the bounds on decompression, and the
setting `compression.type`."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Final, NamedTuple

import cramjam
import zstandard

from odradek.core.errors import ErrorCode
from odradek.core.records import lz4_fallback
from odradek.core.records.batch import CODEC_NAMES, GZIP, LZ4, NONE, SNAPPY, ZSTD
from odradek.core.records.build import Record
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.walkthroughs.requests.batches import (
    CODECS,
    HEADER,
    LZ4_HEADER,
    XERIAL_HEADER,
    batch_of,
    batch_of_size,
    body_of,
    changed,
    compressed,
    decompressed,
    unsigned_varint,
    xerial,
)
from odradek.sim.walkthroughs.requests.modelled import ModelledCluster, position
from odradek.sim.walkthroughs.sandbox import Sandbox

KIB: Final = 1024
GZIP_MEMBERS_MAX: Final = 64
ZSTD_WINDOW_LOG_MAX: Final = 27
INPUT_CHUNK_BYTES: Final = 64 * KIB
"""A node gives compressed data to a codec in chunks of this size."""
ZSTD_IDLE_BYTES_MAX: Final = 256 * KIB
"""The most bytes of zstd that a node reads without getting any output."""
ZSTD_OUTPUT_BYTES: Final = 256 * KIB
"""The most output that a node takes from zstd at once."""
SNAPPY_TINY_BLOCKS_MAX: Final = 64
"""Beyond this number, the snappy blocks of a batch must have a least size on average."""
GZIP_FLAGS_AT: Final = 3
GZIP_HAS_NAME: Final = b"\x08"
GZIP_HEADER_BYTES: Final = 10

LEVELS: Final = {NONE: (0,), GZIP: (1, -1, 9), SNAPPY: (0,), LZ4: (9, 4), ZSTD: (1, 9, 10)}
"""Some levels of each codec. The first compresses least; for lz4, Kafka's default of 9 selects the fast mode."""


class Payload(NamedTuple):
    """Compressed data, and the error that it must get from a topic whose settings need the records."""

    case: str
    data: bytes
    error: ErrorCode = ErrorCode.NONE


@contextmanager
def _without_lz4_package() -> Iterator[None]:
    """Let the nodes work as on a machine without the package lz4, provided that cramjam is new enough to replace it."""
    is_needed = lz4_fallback.is_needed
    if hasattr(cramjam, "OutputLimitExceededError"):
        lz4_fallback.is_needed = cache(lambda: True)
    try:
        yield
    finally:
        lz4_fallback.is_needed = is_needed


def _gzip_payloads(body: bytes) -> Iterator[Payload]:
    member = compressed(body, GZIP)
    empty = compressed(b"", GZIP)
    yield Payload("two members", compressed(body[:9], GZIP) + compressed(body[9:], GZIP), ErrorCode.INVALID_RECORD)
    name = b"n" * (INPUT_CHUNK_BYTES + 6 * KIB) + b"\0"
    header = member[:GZIP_FLAGS_AT] + GZIP_HAS_NAME + member[GZIP_FLAGS_AT + 1 : GZIP_HEADER_BYTES]
    yield Payload("a long file name", header + name + member[GZIP_HEADER_BYTES:])
    yield Payload("the most members", member + empty * (GZIP_MEMBERS_MAX - 1))
    yield Payload("too many members", member + empty * GZIP_MEMBERS_MAX, ErrorCode.INVALID_RECORD)


def _snappy_payloads(body: bytes) -> Iterator[Payload]:
    first = compressed(body[:128], SNAPPY)
    second = compressed(body[128:], SNAPPY)
    empty = compressed(b"", SNAPPY)
    yield Payload("an empty block", xerial(first, empty, second))
    yield Payload("two streams", xerial(first) + xerial(second) + xerial(), ErrorCode.INVALID_RECORD)
    yield Payload(
        "too many blocks",
        xerial(first, second, *[empty] * (SNAPPY_TINY_BLOCKS_MAX + 35)),
        ErrorCode.INVALID_RECORD,
    )
    for case, data in {
        "a cut header": XERIAL_HEADER[:-1],
        "no blocks": xerial(),
        "a block of no bytes": xerial(first, second, b""),
        "data in an empty block": xerial(first, second, empty + b"x"),
        "a cut block size": xerial(first, second) + b"\0\0",
        "a block size beyond the end": xerial(first, second + b"x")[:-1],
        "an impossible length": unsigned_varint(1 << 30) + first,
        "an endless length": b"\x80" * 6,
    }.items():
        yield Payload(case, data, ErrorCode.INVALID_RECORD)


def _lz4_payloads(body: bytes) -> Iterator[Payload]:
    end_mark = bytes(4)
    blocks = b"".join((len(part) | 1 << 31).to_bytes(4, "little") + part for part in (body[:9], body[9:]))
    frame = LZ4_HEADER + blocks + end_mark
    yield Payload("Java's format", frame)
    yield Payload("no end mark", LZ4_HEADER + blocks, ErrorCode.INVALID_RECORD)
    yield Payload("no blocks", LZ4_HEADER + end_mark, ErrorCode.INVALID_RECORD)
    yield Payload("two frames", frame + LZ4_HEADER + end_mark, ErrorCode.INVALID_RECORD)
    yield Payload("a wrong header checksum", LZ4_HEADER[:-1] + b"\0" + blocks + end_mark, ErrorCode.INVALID_RECORD)


def _zstd_payloads(body: bytes) -> Iterator[Payload]:
    def with_window(window_log: int) -> bytes:
        """Build a frame of one raw block, as RFC 8878 describes it."""
        last_block = (len(body) << 3 | 1).to_bytes(3, "little") + body
        return zstandard.FRAME_HEADER + bytes([0, window_log - 10 << 3]) + last_block

    def with_skipped(size: int) -> bytes:
        skippable_frame = b"\x50\x2a\x4d\x18" + size.to_bytes(4, "little") + bytes(size)
        return compressed(body[:9], ZSTD) + skippable_frame + compressed(body[9:], ZSTD)

    yield Payload("the largest window", with_window(ZSTD_WINDOW_LOG_MAX))
    too_wide = with_window(ZSTD_WINDOW_LOG_MAX + 1)
    yield Payload("too large a window", too_wide, ErrorCode.INVALID_RECORD)
    yield Payload("two frames", with_skipped(0))
    yield Payload(
        "too many bytes without records",
        with_skipped(ZSTD_IDLE_BYTES_MAX + 144 * KIB),
        ErrorCode.INVALID_RECORD,
    )


FORMATS: Final = {GZIP: _gzip_payloads, SNAPPY: _snappy_payloads, LZ4: _lz4_payloads, ZSTD: _zstd_payloads}


def _check_formats(model: ModelledCluster, codec: int, unpacked_max: int) -> None:
    """Each payload gets its error, whether or not a setting of the topic needs its records."""
    records = model.admin.new_records(1, value_bytes=200)
    frame = compressed(body_of(records), codec)

    def unpacking_to(size: int) -> bytes:
        return compressed(batch_of_size(HEADER.size + size, 0)[HEADER.size :], codec)

    # These bytes do not compress, so their frame takes the node more than one call of the codec.
    noise_bytes = ZSTD_OUTPUT_BYTES + 14 * KIB if codec == ZSTD else INPUT_CHUNK_BYTES + 6 * KIB
    noise = [records[0]._replace(value=model.rng.randbytes(noise_bytes))]
    formats = [
        Payload("one frame", frame),
        Payload("a large frame", compressed(body_of(noise), codec)),
        Payload("a missing byte", frame[:-1], ErrorCode.INVALID_RECORD),
        Payload("only a magic number", frame[:4], ErrorCode.INVALID_RECORD),
        Payload("further bytes", frame + b"further bytes", ErrorCode.INVALID_RECORD),
        *FORMATS[codec](body_of(records)),
    ]
    sizes = [
        Payload("the most bytes", unpacking_to(unpacked_max)),
        Payload("too many bytes", unpacking_to(unpacked_max + 1), ErrorCode.MESSAGE_TOO_LARGE),
    ]
    for size, payloads in (("large", formats), ("small", sizes)):
        lenient = model.connect()
        for payload in payloads:
            batch = batch_of(records, codec, payload.data)
            case = f"{CODEC_NAMES[codec]} with {payload.case}"
            model.client.check(*model.append((f"{size}-strict", 0), batch, payload.error), case=case)
            lenient.check(*model.append((size, 0), batch, payload.error), case=case)


def compressed_batches_are_checked(sandbox: Sandbox) -> None:
    """Each format that every consumer reads is stored as it was sent, and damaged data is rejected. So is a batch
    beyond the bounds on decompression."""
    # The limit lies above the largest valid payload. A bound on timestamps makes a topic need the records.
    unpacked_max = sandbox.rng.randint(280 * KIB, 300 * KIB)
    model = ModelledCluster(sandbox, {"limits.decompressed.batch.bytes": unpacked_max})
    for name, size in (("large", 500 * KIB), ("small", 20 * KIB)):
        model.create_topic(name, partitions=1, settings={"max.message.bytes": size})
        model.create_topic(
            f"{name}-strict",
            partitions=1,
            settings={"max.message.bytes": size, "message.timestamp.before.max.ms": 60_000},
        )
    for codec in FORMATS:
        _check_formats(model, codec, unpacked_max)
    with _without_lz4_package():
        _check_formats(model, LZ4, unpacked_max)
    model.check_logs()


def _recompressed_size(model: ModelledCluster, partition: NamedPartition, records: list[Record], target: int) -> int:
    """Produce records in another codec than `target`, check the stored batch, and return its size."""
    source = model.rng.choice([codec for codec in CODECS if codec != target])
    offset = model.logs[partition].end
    model.produce(partition, records, source)
    stored = bytes(model.admin.fetch(partition, offset).records)
    payload = stored[HEADER.size :]
    what = f"a batch that was converted from {CODEC_NAMES[source]} to {CODEC_NAMES[target]}"
    model.sandbox.expect(what, stored, changed(batch_of(records, target, payload), base_offset=offset, leader_epoch=0))
    model.sandbox.expect(f"the records of {what}", decompressed(payload, target), body_of(records))
    return len(stored)


def _check_conversion(model: ModelledCluster, target: int, text: bytes) -> None:
    name = CODEC_NAMES[target]
    settings = {"compression.type": name, "record.validation.enable": model.rng.choice(["true", "false"])}
    (partition,) = model.create_topic(f"topic{len(model.logs)}", partitions=1, settings=settings)
    # A batch that has the topic's codec is stored as it is.
    model.produce(partition, codec=target)
    model.client.check(*model.fetch([position(partition, 0)]))
    now_ms = model.sandbox.now_ms
    small, large, noise = (
        [Record(0, now_ms, None, value)] for value in (text[: 7 * KIB], text, model.rng.randbytes(999))
    )
    # Other batches are converted, and a stronger level makes them smaller.
    sizes = []
    for level in LEVELS[target]:
        if level:
            model.admin.configure(partition[0], {f"compression.{name}.level": level})
        sizes.append([_recompressed_size(model, partition, records, target) for records in (small, large)])
    for weakest, *stronger in zip(*sizes, strict=True):
        model.sandbox.require(all(size < weakest for size in stronger), f"the levels of {name} give the sizes {sizes}")
    # Records that do not compress are converted too.
    _recompressed_size(model, partition, noise, target)
    if target in (NONE, SNAPPY):  # These compress less than gzip, so the conversion can make a batch too large.
        size = sizes[0][1]
        for size_max in (size, size - 1, size * 3 // 4):
            model.admin.configure(partition[0], {"max.message.bytes": size_max})
            error = ErrorCode.NONE if size_max == size else ErrorCode.MESSAGE_TOO_LARGE
            model.client.check(*model.append(partition, batch_of(large, GZIP), error))


def topics_convert_codecs(sandbox: Sandbox) -> None:
    """A topic with a `compression.type` stores the same records in its codec, at its level, and within its size limit.
    A batch that has this codec already is stored as it is."""
    rng = sandbox.rng
    model = ModelledCluster(sandbox, limits={"work_per_turn": rng.choice([100, 10_000])})
    words = [rng.randbytes(rng.randint(1, 5)).hex() for _ in range(40)]
    text = " ".join(rng.choices(words, k=10_000)).encode()[: 36 * KIB]
    for target in CODECS:
        _check_conversion(model, target, text)
    with _without_lz4_package():
        _check_conversion(model, LZ4, text)
