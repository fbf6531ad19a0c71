"""This module validates a produced batch before it is appended.

The rules are those of Kafka's ProduceRequest, LogValidator and UnifiedLog for magic 2, with a topic's settings
(`Rules`).  Sequence numbers and producer fencing are checked later, by the log.

There are two stages.  `check_header` reads no record.  Then `accepting` decompresses the records and walks them, which
means that it checks them one by one, in slices of work.  For the usual batch, which is uncompressed and valid,
`quick_check` has the record kernel do both stages in one call.

Some rules cannot be applied without a walk (`walk_required`), and a batch that exceeds the bounds of a walk is then
rejected.  Otherwise the walk only protects consumers.  A topic can turn that off (`Rules.walk`).  If such a
batch cannot be decompressed within the node's bounds, the caller gets the refusal as `Accepted.unchecked`.

A client may retry CORRUPT_MESSAGE, because the bytes changed on the way.  INVALID_RECORD means that a retry is useless,
because the client wrote the batch that way.

Invariant: in a batch that `check` accepts, all header fields agree with each other and the CRC is right.  If its
records were walked, both Kafka's Java client and librdkafka can read them.  `check` does not
write to the client's buffer.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

import attrs
from crc32c import crc32c

from odradek.core.base.work import Sliced, finished
from odradek.core.errors import ErrorCode, InvalidRecords, RecordError, Refused
from odradek.core.records import compress
from odradek.core.records.batch import (
    ATTRIBUTES_AT,
    CODEC_NAMES,
    COMPRESSION_MASK,
    CONTROL_BIT,
    CREATE_TIME,
    GZIP,
    HEADER_BYTES,
    LENGTH_MIN,
    LENGTH_OVERHEAD,
    LOG_APPEND_BIT,
    LZ4,
    MAGIC,
    TRANSACTIONAL_BIT,
    ZSTD,
    Header,
    header_fields,
    parse,
    stamp,
)
from odradek.core.records.build import with_packed
from odradek.core.records.fields import Prefixes, RecordCursor, check_plain_batch
from odradek.core.records.framing import checking_frames
from odradek.core.records.read import (
    DECOMPRESSED_BYTES_DEFAULT,
    HEADERS_DEFAULT,
    RECORD_BYTES_MIN,
    SLICE_ITEMS,
    schema_prefixes,
)
from odradek.core.records.walk import new_walk, walking
from odradek.core.types import NO_PRODUCER, NO_TIMESTAMP, Buffer, WallMs, made

RECORD_ERRORS_MAX: Final = 100
"""The most errors of single records that one rejection lists. Its message gives their total number."""

PREFIXED_RECORDS_MAX: Final = 100_000
"""The most records in a batch whose `Accepted.prefixes` are needed, because the node holds those in memory."""

NO_LIMIT_MS: Final = (1 << 63) - 1
"""Kafka's default of `message.timestamp.before.max.ms`, which accepts records of any age."""

_BEGINNINGS: Final = {GZIP: b"\x1f\x8b\x08\0", LZ4: b"\x04\x22\x4d\x18", ZSTD: b"\x28\xb5\x2f\xfd"}
"""The magic bytes with which the output of each codec begins. Snappy has no entry, because one of its two formats
begins with the length of the data."""

QUICK_WORK_MIN: Final = 32
"""`quick_check` reads this many records and headers even if no budget of work is left, because to postpone the request
would cost more."""

UNDECIDED: Final = -1
"""The work that `quick_check` returns for a batch that needs `accepting`."""

_CLIENT_BITS: Final = COMPRESSION_MASK | TRANSACTIONAL_BIT

ZSTD_PRODUCE_VERSION: Final = 7
"""The first version of Produce that may carry zstd (KIP-110)."""


@attrs.frozen(kw_only=True)
class Rules:
    """These are the requirements that one topic, and the version of the request, set for a batch. Defaults are
    Kafka's."""

    max_message_bytes: int = 1_048_588
    """Largest batch as the client sent it: `max.message.bytes`."""

    record_bytes_max: int | None = None
    """The maximum size of a record in a compressed batch (`max.decompressed.message.bytes`)."""

    timestamp_type: int = CREATE_TIME
    """The topic's `message.timestamp.type`: CREATE_TIME or LOG_APPEND_TIME."""

    before_max_ms: int = NO_LIMIT_MS
    """`message.timestamp.before.max.ms`: how old a record may be (KIP-937)."""

    after_max_ms: int = 3_600_000
    """`message.timestamp.after.max.ms`: how far in the future a record's timestamp may be (KIP-937)."""

    keys_required: bool = False
    """Whether every record needs a key: `cleanup.policy` contains `compact`."""

    target: int | None = None
    """The codec that `compression.type` names; None for `producer`, which keeps what the client chose."""

    level: int | None = None
    """The compression level for the codec `target`, on that codec's own scale; None for the codec's default."""

    produce_version: int = ZSTD_PRODUCE_VERSION
    """The version of the Produce request: zstd needs 7."""

    walk: bool = True
    """Whether to check every record even if no other rule requires it: `record.validation.enable`."""

    schema_prefixes: bool = False
    """Whether the caller needs `Accepted.prefixes`, to check the schema ids of the records."""

    walked_records_max: int = 1 << 20
    """The most records in a batch for which `walk_required` is true. A batch with more is rejected as too large."""

    walked_headers_max: int = HEADERS_DEFAULT
    """The most record headers, summed over all records, in a batch for which `walk_required` is true."""

    decompressed_bytes_max: int = DECOMPRESSED_BYTES_DEFAULT
    """Maximum size of the records of one batch after decompression."""

    zstd_window_log_max: int = compress.ZSTD_WINDOW_LOG_DEFAULT
    """log2 of the largest zstd window."""


class Accepted(NamedTuple):
    """A validated batch that is ready to be appended. The log still writes its offset, leader epoch and LogAppendTime
    in place.

    `buffer` holds the batch, and is the client's own buffer if nothing had to change. `header` is the parsed header of
    that batch.
    """

    header: Header
    buffer: memoryview
    prefixes: Sequence[Prefixes] = ()
    """With `Rules.schema_prefixes`, the first bytes of the key and of the value of each record."""
    unchecked: Refused | None = None
    """If the records were not checked because they exceed a bound of decompression, the refusal that a producer gets.
    The batch may well be valid, so a broker that emulates Kafka stores it."""


def check(records: Buffer, rules: Rules, now_ms: WallMs) -> tuple[Header, ...]:
    """Validate the records field of one partition in a Produce request, and return its batch headers. Since magic 2
    there is exactly one.

    `now_ms` is wall time. Raises `Refused`, or `InvalidRecords` if individual records are at fault. The checks run in
    Kafka's order (framing, size, CRC, then contents), so that a batch with two faults gets the same error as from
    Kafka.
    """
    header = check_header(records, rules)
    finished(_examining(records, header, rules, now_ms))
    return (header,)


def accept(records: Buffer, rules: Rules, now_ms: WallMs) -> Accepted:
    """Validate like `check`, and make the changes that the topic requires.

    These are recompression with the topic's codec, and the correction of a max timestamp that the records contradict.
    A writable buffer is changed in place; a read-only one is copied if it must change.
    """
    return finished(accepting(records, check_header(records, rules), rules, now_ms))


def quick_check(records: Buffer, rules: Rules, now_ms: WallMs, work_left: int) -> tuple[Header, int]:
    """Check a batch like `check_header`, and try to finish its validation within `work_left` units of work.

    Returns the header, and the work done if the batch can be appended as it is.  Otherwise the work is `UNDECIDED`, and
    the decision is left to `accepting`.
    """
    needs_records = rules.keys_required or rules.schema_prefixes or rules.target or rules.record_bytes_max is not None
    if rules.walk and not needs_records and rules.before_max_ms == NO_LIMIT_MS:
        work_max = work_left if work_left > QUICK_WORK_MIN else QUICK_WORK_MIN
        checked = check_plain_batch(records, rules.max_message_bytes, now_ms + rules.after_max_ms, work_max, new_walk)
        if checked is not None:
            return checked
    header = check_header(records, rules)
    return header, UNDECIDED if rules.walk or walk_required(header, rules, now_ms) else 0


def accepting(records: Buffer, header: Header, rules: Rules, now_ms: WallMs) -> Sliced[Accepted]:
    """Run the part of `accept` that follows `check_header`, in slices of work.  It changes the buffer only in its last
    slice."""
    body, max_timestamp, unchecked = yield from _examining(records, header, rules, now_ms)
    prefixes: Sequence[Prefixes] = ()
    if rules.schema_prefixes:
        assert body is not None
        prefixes = yield from schema_prefixes(body, header.count)

    view = memoryview(records)
    if rules.target is not None and rules.target != header.compression:
        assert body is not None
        packed = yield from compress.packing(body, rules.target, rules.level, rules.max_message_bytes)
        if HEADER_BYTES + len(packed) > rules.max_message_bytes:
            how = f"as {CODEC_NAMES[rules.target]}, which is the topic's compression.type"
            limit = f"max.message.bytes ({rules.max_message_bytes})"
            raise Refused(ErrorCode.MESSAGE_TOO_LARGE, f"the batch is larger than {limit} {how}")
        view = memoryview(with_packed(header, packed, rules.target))
        header = parse(view)
    if max_timestamp != header.max_timestamp:
        if view.readonly:
            view = memoryview(bytearray(view))
        stamp(view, max_timestamp, CREATE_TIME)
        header = parse(view)
    return made(Accepted, (header, view, prefixes, unchecked))


def check_header(records: Buffer, rules: Rules) -> Header:
    """Check the header's shape, the CRC, and whether the fields agree with each other. This reads no record."""
    given = len(records)
    if given < HEADER_BYTES:
        _refuse_short(records)
    fields = header_fields(records)  # A plain tuple is unpacked faster than a named one.
    base_offset, length, _, magic, crc, attributes, delta, _, _, producer_id, epoch, seq, count = fields
    header = made(Header, fields)
    size = length + LENGTH_OVERHEAD
    if magic != MAGIC or size != given or length < LENGTH_MIN or base_offset != 0 or size > rules.max_message_bytes:
        _refuse_shape(header, given, rules)
    if crc32c(records[ATTRIBUTES_AT:]) != crc:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"the CRC of the batch is not {crc:#010x}, send it again")
    if count <= 0 or delta != count - 1:
        raise Refused(ErrorCode.INVALID_RECORD, f"{count} records with a last offset delta of {delta}")
    if attributes & ~_CLIENT_BITS:
        _refuse_attributes(header)
    codec = attributes & COMPRESSION_MASK
    if codec >= ZSTD:
        _check_zstd(codec, rules)
    if not codec:
        if count * RECORD_BYTES_MIN > size - HEADER_BYTES:
            raise Refused(ErrorCode.INVALID_RECORD, f"{count} records cannot fit {size - HEADER_BYTES} bytes")
    elif codec in _BEGINNINGS and records[HEADER_BYTES : HEADER_BYTES + 4] != _BEGINNINGS[codec]:
        _refuse_beginning(records, codec)
    if (producer_id != NO_PRODUCER or attributes & TRANSACTIONAL_BIT) and producer_id | epoch | seq < 0:
        _check_producer(header)
    return header


def _refuse_shape(header: Header, given: int, rules: Rules) -> None:
    """Raise `Refused` for a produced batch that is already known to be invalid, with the error that Kafka would find
    first: a magic other than 2, an incomplete batch, more than one batch, a base offset other than 0, or a size above
    the limit."""
    _refuse_magic(header.magic)
    if header.length < LENGTH_MIN or header.size > given:
        code = ErrorCode.CORRUPT_MESSAGE if header.length < LENGTH_MIN else ErrorCode.INVALID_RECORD
        raise Refused(code, f"the length is {header.length}, but {given - LENGTH_OVERHEAD} bytes follow it")
    if header.size < given:
        raise Refused(
            ErrorCode.INVALID_RECORD, f"{given - header.size} bytes follow the batch, send one batch for each partition"
        )
    if header.base_offset != 0:
        raise Refused(ErrorCode.INVALID_RECORD, f"the base offset is {header.base_offset}, a client's must be 0")
    raise _too_large(header.size, rules)


def _check_zstd(codec: int, rules: Rules) -> None:
    if codec > ZSTD:
        raise compress.unknown_codec(codec)
    if rules.produce_version < ZSTD_PRODUCE_VERSION:
        raise Refused(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE,
            f"zstd needs Produce {ZSTD_PRODUCE_VERSION}, this is {rules.produce_version}",
        )


def _too_large(size: int, rules: Rules) -> Refused:
    return Refused(
        ErrorCode.MESSAGE_TOO_LARGE, f"the batch has {size} bytes, max.message.bytes is {rules.max_message_bytes}"
    )


def _refuse_short(records: Buffer) -> None:
    """Reject data that is shorter than a header: nothing, a message of an old format, or a torn batch."""
    if len(records) == 0:
        raise Refused(ErrorCode.INVALID_RECORD, "no record batch, a produced partition needs exactly one")
    if len(records) > 16:
        _refuse_magic(memoryview(records).cast("B")[16])
    raise Refused(ErrorCode.INVALID_RECORD, f"{len(records)} bytes, a batch header takes {HEADER_BYTES}")


def _refuse_magic(magic: int) -> None:
    """Raise `Refused` unless the magic is 2, the only one that Kafka 4 accepts: INVALID_RECORD for 0 and 1, and
    CORRUPT_MESSAGE for any other value (KIP-724)."""
    if magic in (0, 1):
        raise Refused(ErrorCode.INVALID_RECORD, f"magic {magic} is no longer supported, use magic {MAGIC}")
    if magic != MAGIC:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"magic {magic} does not exist")


def _refuse_attributes(header: Header) -> None:
    """Reject attribute bits that a client must not set. LogAppendTime gets INVALID_TIMESTAMP, as in Kafka."""
    if header.attributes & CONTROL_BIT:
        raise Refused(ErrorCode.INVALID_RECORD, "clients may not write control records")
    if header.attributes & ~(_CLIENT_BITS | LOG_APPEND_BIT):
        raise Refused(
            ErrorCode.INVALID_RECORD, f"attributes {header.attributes & 0xFFFF:#06x} have bits that clients may not set"
        )
    raise Refused(ErrorCode.INVALID_TIMESTAMP, "a producer may not set the timestamp type to LogAppendTime")


def _refuse_beginning(records: Buffer, codec: int) -> None:
    """Reject data that does not begin like the codec's frame, because consumers could not read it.

    Only the first bytes are checked.  The fourth byte of a gzip member is exempt, because the writer chooses these
    flags.
    """
    begin = bytes(records[HEADER_BYTES : HEADER_BYTES + 4])
    if codec == GZIP and begin[:3] == _BEGINNINGS[GZIP][:3]:
        return
    raise Refused(ErrorCode.INVALID_RECORD, f"the attributes say {CODEC_NAMES[codec]}, the records begin {begin.hex()}")


def _check_producer(header: Header) -> None:
    """Raise INVALID_RECORD unless the producer id, epoch and base sequence are all set.

    In a batch without a producer id, the epoch and sequence are ignored, because kafkajs sends 0 for them.
    """
    if header.producer_id < NO_PRODUCER:
        raise Refused(ErrorCode.INVALID_RECORD, f"invalid producer id {header.producer_id}")
    if header.producer_id == NO_PRODUCER:
        raise Refused(ErrorCode.INVALID_RECORD, "a transactional batch needs a producer id")
    if header.producer_epoch < 0 or header.base_sequence < 0:
        raise Refused(
            ErrorCode.INVALID_RECORD,
            f"producer {header.producer_id} with epoch {header.producer_epoch} and sequence {header.base_sequence}",
        )


def walk_required(header: Header, rules: Rules, now_ms: WallMs) -> bool:
    """Whether the records of a batch must be read one by one: a rule needs them, or the header suggests that one of
    them breaks a rule."""
    if rules.keys_required or rules.schema_prefixes or rules.record_bytes_max is not None:
        return True
    if rules.target is not None and rules.target != header.compression:
        return True
    if rules.timestamp_type != CREATE_TIME:
        return False
    base, latest = header.base_timestamp, header.max_timestamp
    if latest < base or latest < NO_TIMESTAMP:
        return True
    return latest > now_ms + rules.after_max_ms or rules.before_max_ms != NO_LIMIT_MS


def _examining(
    records: Buffer, header: Header, rules: Rules, now_ms: WallMs
) -> Sliced[tuple[Buffer | None, WallMs, Refused | None]]:
    """Decompress and walk the records, if the rules call for it.  Returns the decompressed records (None without a
    walk), the max timestamp that the header must have, and the value for `Accepted.unchecked`.

    Raises `InvalidRecords` with the records that break a rule of the topic.  Too many records are rejected with
    MESSAGE_TOO_LARGE, because Java's producer then splits the batch by itself.
    """
    required = walk_required(header, rules, now_ms)
    if not required and not rules.walk:
        return None, header.max_timestamp, None
    if required and header.count > rules.walked_records_max:
        raise Refused(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"the batch has {header.count} records, at most {rules.walked_records_max} are accepted: send smaller "
            "batches, or raise limits.decompressed.batch.bytes on the brokers",
        )
    if rules.schema_prefixes and header.count > PREFIXED_RECORDS_MAX:
        why = f"the batch has {header.count} records, the schema ids of at most {PREFIXED_RECORDS_MAX} are validated"
        raise Refused(ErrorCode.MESSAGE_TOO_LARGE, why)
    body: Buffer = memoryview(records)[HEADER_BYTES:]
    if codec := header.attributes & COMPRESSION_MASK:
        yield from checking_frames(body, codec)
        try:
            body = yield from compress.unpacking(
                body, codec, rules.decompressed_bytes_max, rules.zstd_window_log_max, produced=True
            )
        except compress.BeyondBounds as bound:
            if required:
                raise
            return None, header.max_timestamp, Refused(bound.code, bound.message)
    walked = yield from walking(body, header.count, rules.walked_headers_max if required else len(body))
    if codec and rules.record_bytes_max is not None and len(body) > rules.record_bytes_max:
        yield from _refuse_large(body, header.count, rules.record_bytes_max)
    oldest = header.base_timestamp + walked.delta_min
    newest = header.base_timestamp + walked.delta_max
    suspect = rules.keys_required and walked.keyless > 0
    if rules.timestamp_type == CREATE_TIME:
        suspect = suspect or newest - now_ms > rules.after_max_ms or now_ms - oldest > rules.before_max_ms
    if oldest < -NO_LIMIT_MS or newest > NO_LIMIT_MS:
        raise Refused(ErrorCode.INVALID_TIMESTAMP, f"invalid record timestamps, from {oldest} to {newest}")
    if suspect:
        yield from _refuse_records(body, header, rules, now_ms)
    # As in Kafka, a batch whose records are all from before 1970 counts as one without a timestamp.
    return body, max(newest, NO_TIMESTAMP) if rules.timestamp_type == CREATE_TIME else header.max_timestamp, None


def _refuse_large(body: Buffer, count: int, bytes_max: int) -> Sliced[None]:
    cursor = RecordCursor(body)
    for index in range(count):
        if not index % SLICE_ITEMS:
            yield 2 * min(SLICE_ITEMS, count - index)
        cursor.step()
        if cursor.length > bytes_max:
            why = f"record {index} has {cursor.length} bytes, max.decompressed.message.bytes is {bytes_max}"
            raise Refused(ErrorCode.INVALID_RECORD, why)


def _refuse_records(body: Buffer, header: Header, rules: Rules, now_ms: WallMs) -> Sliced[None]:
    """Raise `InvalidRecords`, listing the records that lack a required key or whose timestamp is too far from `now_ms`.

    It returns normally if there are none. That can happen because a record without a timestamp (-1) is exempt from the
    timestamp limits.
    """
    errors: list[RecordError] = []
    total = 0
    code = ErrorCode.INVALID_RECORD
    cursor = RecordCursor(body)
    for index in range(header.count):
        if not index % SLICE_ITEMS:
            yield 2 * min(SLICE_ITEMS, header.count - index)
        cursor.step()
        timestamp = header.base_timestamp + cursor.timestamp_delta
        message = None
        if rules.keys_required and cursor.key_size < 0:
            message = "a compacted topic needs a key in each record"
        elif rules.timestamp_type == CREATE_TIME and timestamp != NO_TIMESTAMP:
            age = now_ms - timestamp
            if age > rules.before_max_ms or -age > rules.after_max_ms:
                code = ErrorCode.INVALID_TIMESTAMP
                message = f"timestamp {timestamp} is too far from the broker's {now_ms}"
        if message is not None:
            total += 1
            if len(errors) < RECORD_ERRORS_MAX:
                errors.append(RecordError(index, message))
    if total:
        message = f"{total} of {header.count} records were refused, the first: {errors[0].message}"
        raise InvalidRecords(code, message, tuple(errors))


def codec_named(name: str) -> int | None:
    """The codec that a `compression.type` names; None for `producer`.  The name was validated as a setting."""
    return None if name == "producer" else CODEC_NAMES.index(name)
