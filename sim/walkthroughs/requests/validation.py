"""These walkthroughs check which batches a topic accepts, and what it stores of them."""

from collections.abc import Iterator
from random import Random
from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import (
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    GZIP,
    LOG_APPEND_BIT,
    LZ4,
    NONE,
    SNAPPY,
    TRANSACTIONAL_BIT,
    ZSTD,
    Header,
)
from odradek.core.records.build import Record
from odradek.core.wire.produce import PartitionProduceResponse
from odradek.core.wire.schema import INT64_MAX
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.requests.batches import (
    HEADER,
    RecordSummary,
    batch_of,
    batch_of_size,
    body_of,
    changed,
    compressed,
    header_of,
    padded,
    record_bytes,
    sized,
    summaries,
    varint,
)
from odradek.sim.walkthroughs.requests.modelled import ModelledCluster, rejection
from odradek.sim.walkthroughs.sandbox import Sandbox

ZSTD_SINCE: Final = 7
RECORD_ERRORS_MAX: Final = 100
RECORDS_MAX: Final = 110
RECORD_BYTES_MAX: Final = 50
HEADERS_MAX: Final = 600
LIMITS: Final = {"walked_records_max": RECORDS_MAX, "walked_headers_max": HEADERS_MAX}

ODD_FIELDS: Final = {
    "attributes": (b"\x7f", b"\x80"),
    "timestamp": (
        *(varint(delta) for delta in (-64, 64, -8192, 8192, INT64_MAX, -(1 << 62))),
        *(padded(b"\2", size) for size in (9, 10, 11)),
        b"\x80" * 9 + b"\2",
    ),
    "offset": (varint(-1), varint(-64), varint(500)),
    "key": (b"\1", b"\0", b"\3x", b"\x7f" + bytes(63), sized(bytes(64)), padded(b"\1", 5), padded(b"\1", 6)),
    "value": (b"\1", b"\0", b"\3x", b"\x7f" + bytes(63), sized(bytes(8192)), varint(1 << 31), varint(9000)),
    "headers": (
        *(b"", b"\1", b"\2", b"\0\0", b"\x80\0", b"\3\0\0"),
        *(b"\2" + header for header in (b"\0\0", b"\0\1", b"\1\0", b"\0\3x", b"\0\2", sized(bytes(64)) * 2)),
        *(varint(520) + b"\0\1" * present for present in (519, 520, 521)),
    ),
}
"""Encodings of each field of a record, which lie just inside or just outside of the format."""


def _header_cases(records: list[Record], size_max: int) -> dict[ErrorCode, dict[str, bytes]]:
    """Return batches by the error that their headers must cause, and by their description."""
    batch = batch_of(records)
    now_ms = records[0].timestamp
    smallest = [Record(offset, now_ms, None, None) for offset in range(3)]
    too_large = batch_of_size(size_max + 1, now_ms)
    idempotent = changed(batch, producer_id=0, producer_epoch=0, base_sequence=0)
    return {
        ErrorCode.NONE: {
            "the largest size": batch_of_size(size_max, now_ms),
            "the smallest records": batch_of(smallest),
            "no timestamp": batch_of([Record(0, -1, None, None)]),
            "a leader epoch": changed(batch, leader_epoch=77),
            "a sequence without a producer": changed(batch, producer_epoch=0, base_sequence=0),
            "producer 0": idempotent,
        },
        ErrorCode.CORRUPT_MESSAGE: {
            "a wrong CRC": batch[:-1] + bytes([batch[-1] ^ 1]),
            "only a header, with a wrong CRC": batch_of(records, NONE, b"", crc=0),
            "a length below that of a header": changed(batch, length=48),
            "an unknown magic, cut after it": changed(batch, magic=3)[:17],
            **{f"magic {magic}": changed(batch, magic=magic) for magic in (-1, 3)},
        },
        ErrorCode.INVALID_RECORD: {
            **{
                f"only {size} bytes": batch[:size] for size in (0, 16, 17, HEADER.size - 1, HEADER.size, len(batch) - 1)
            },
            **{f"magic {magic}": changed(batch, magic=magic) for magic in (0, 1)},
            **{f"attribute {bit}": changed(batch, attributes=bit) for bit in (CONTROL_BIT, DELETE_HORIZON_BIT, 0x100)},
            **{f"codec {codec} in name only": changed(batch, attributes=codec) for codec in (GZIP, LZ4, ZSTD)},
            "gzip under the name of lz4": batch_of(records, GZIP, attributes=LZ4),
            "the length of a header": changed(batch, length=49),
            "a second batch": batch + batch,
            "a further byte": batch + b"\0",
            "a base offset": changed(batch, base_offset=1),
            "a base offset and too many bytes": changed(too_large, base_offset=1),
            "no records": batch_of(records, NONE, b"", count=0, last_offset_delta=-1),
            "a gap at its end": changed(batch, last_offset_delta=len(records)),
            "more records than fit": batch_of(smallest, NONE, body_of(smallest)[:-1]),
            "producer -2": changed(idempotent, producer_id=-2),
            "a producer without an epoch": changed(idempotent, producer_id=5, producer_epoch=-1),
            "a producer without a sequence": changed(idempotent, producer_id=5, base_sequence=-1),
            "a transaction without a producer": changed(idempotent, producer_id=-1, attributes=TRANSACTIONAL_BIT),
        },
        ErrorCode.INVALID_TIMESTAMP: {
            "LogAppendTime": changed(batch, attributes=LOG_APPEND_BIT),
            "a base timestamp of -2": changed(batch, base_timestamp=-2),
            "a max timestamp of -2": changed(batch, max_timestamp=-2),
        },
        ErrorCode.MESSAGE_TOO_LARGE: {"a byte too many": too_large, "a wrong CRC too": changed(too_large, crc=0)},
        ErrorCode.UNSUPPORTED_COMPRESSION_TYPE: {
            f"codec {codec}": changed(batch, attributes=codec) for codec in (5, 7)
        },
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: {
            "no transactional id": changed(idempotent, producer_id=5, attributes=TRANSACTIONAL_BIT)
        },
    }


def batch_headers_are_checked(sandbox: Sandbox) -> None:
    """Each fault in the header of a batch gets the error that the manual names, also without the validation of records.
    A rejected batch leaves nothing in the log, and the metrics count it as Kafka's do."""
    model = ModelledCluster(sandbox)
    size_max = sandbox.rng.randint(300, 2000)
    for topic, validates in (("checked", "true"), ("trusted", "false")):
        (partition,) = model.create_topic(
            topic, 1, {"max.message.bytes": size_max, "record.validation.enable": validates}
        )
        client = model.connect()
        version = sandbox.rng.randint(ZSTD_SINCE, 13)
        records = model.admin.new_records(3)
        cases = _header_cases(records, size_max)
        for error, batches in cases.items():
            for case, batch in batches.items():
                client.check(*model.append(partition, batch, error, version=version), case=f"a batch with {case}")
        expected = (ErrorCode.NONE, ErrorCode.CORRUPT_MESSAGE, ErrorCode.MESSAGE_TOO_LARGE)
        model.check_metrics(
            topic,
            totalproducerequests=sum(map(len, cases.values())),
            failedproducerequests=sum(len(batches) for error, batches in cases.items() if error not in expected),
            bytesrejected=sum(map(len, cases[ErrorCode.MESSAGE_TOO_LARGE].values())),
            bytesin=sum(map(len, cases[ErrorCode.NONE].values())),
            messagesin=model.logs[partition].end,
        )
        client.check(*model.produce_exchange([(topic, (None, rejection(0, ErrorCode.INVALID_RECORD)))], version))
        for version in (ZSTD_SINCE - 1, ZSTD_SINCE):
            client = model.connect()
            error = ErrorCode.NONE if version == ZSTD_SINCE else ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
            for _ in range(2):
                client.check(*model.append(partition, batch_of(records, ZSTD), error, version=version))
    model.check_logs()


class TopicRules(NamedTuple):
    """The settings of a topic that concern single records, and the model of their effect."""

    validates: bool = True
    compacted: bool = False
    append_time: bool = False
    before_ms: int = INT64_MAX
    after_ms: int = 10_000
    record_bytes_max: int = 0
    """The value of `max.decompressed.message.bytes`; 0 if it is not set."""

    def settings(self) -> Settings:
        return {
            "record.validation.enable": str(self.validates).lower(),
            "cleanup.policy": "compact" if self.compacted else "delete",
            "message.timestamp.type": "LogAppendTime" if self.append_time else "CreateTime",
            "message.timestamp.before.max.ms": self.before_ms,
            "message.timestamp.after.max.ms": self.after_ms,
            **({"max.decompressed.message.bytes": self.record_bytes_max} if self.record_bytes_max else {}),
        }

    def need_records(self, header: Header, now_ms: int) -> bool:
        """Whether a setting cannot be applied to this batch without reading its records."""
        is_plausible = header.base_timestamp <= header.max_timestamp <= now_ms + self.after_ms
        needs_timestamps = not self.append_time and (self.before_ms < INT64_MAX or not is_plausible)
        return self.compacted or self.record_bytes_max > 0 or needs_timestamps

    def batch_error(self, header: Header, records: list[RecordSummary], now_ms: int) -> ErrorCode:
        """Return the error of a well-formed batch that names no single records."""
        timestamps = [record.timestamp for record in records]
        if self.need_records(header, now_ms):
            if len(records) > RECORDS_MAX or sum(record.headers for record in records) > HEADERS_MAX:
                return ErrorCode.MESSAGE_TOO_LARGE
            if header.compression and 0 < self.record_bytes_max < max(record.size for record in records):
                return ErrorCode.INVALID_RECORD
            if min(timestamps) < -1:
                return ErrorCode.INVALID_TIMESTAMP
        return ErrorCode.NONE if -1 <= max(timestamps) <= INT64_MAX else ErrorCode.INVALID_TIMESTAMP

    def record_error(self, record: RecordSummary, now_ms: int) -> ErrorCode:
        if self.compacted and not record.has_key:
            return ErrorCode.INVALID_RECORD
        if self.append_time or record.timestamp == -1 or -self.before_ms <= record.timestamp - now_ms <= self.after_ms:
            return ErrorCode.NONE
        return ErrorCode.INVALID_TIMESTAMP


class RuledTopic:
    """A topic of one partition with `TopicRules`, and its producer."""

    def __init__(self, model: ModelledCluster, rules: TopicRules) -> None:
        self.model = model
        self.rules = rules
        (self.partition,) = model.create_topic(f"topic{len(model.logs)}", 1, rules.settings())
        self.log = model.logs[self.partition]
        self.client = model.connect()
        self.version = model.rng.choice([8, 9, 13])

    def offer(self, case: str, records: list[Record], body: bytes, codec: int, /, **fields: int) -> None:
        """Produce `body` under the header of `records`, and compare the result with the model. The node serves the
        request in the next millisecond."""
        batch = batch_of(records, codec, compressed(body, codec), **fields)
        result = self._result(batch, body, self.model.next_millisecond())
        exchange = self.model.produce_exchange([(self.partition[0], (batch, result))], self.version)
        self.client.check(*exchange, case=f"{len(records)} records with {case} and codec {codec}, under {self.rules}")

    def _result(self, batch: bytes, body: bytes, now_ms: int) -> PartitionProduceResponse:
        rules = self.rules
        header = header_of(batch)
        if rules.validates or rules.need_records(header, now_ms):
            records = summaries(header, body)
            if records is None:
                return rejection(0, ErrorCode.INVALID_RECORD)
            if error := rules.batch_error(header, records, now_ms):
                return rejection(0, error)
            errors = [rules.record_error(record, now_ms) for record in records]
            if any(errors):
                error = (
                    ErrorCode.INVALID_TIMESTAMP if ErrorCode.INVALID_TIMESTAMP in errors else ErrorCode.INVALID_RECORD
                )
                return rejection(0, error, [index for index, code in enumerate(errors) if code][:RECORD_ERRORS_MAX])
            batch = changed(batch, max_timestamp=max(record.timestamp for record in records))
        if not rules.append_time:
            return self.log.append(batch)
        result = self.log.append(changed(batch, attributes=header.attributes | LOG_APPEND_BIT, max_timestamp=now_ms))
        result.log_append_time_ms = now_ms
        return result


def _odd_bodies(records: list[Record], rng: Random) -> Iterator[tuple[str, bytes]]:
    """Yield bodies in which one record has an odd field or length, each after its description."""
    base = records[0].timestamp
    encoded = [sized(record_bytes(record, base)) for record in records]

    def with_record(index: int, record: bytes) -> bytes:
        return b"".join([*encoded[:index], record, *encoded[index + 1 :]])

    for field, encodings in ODD_FIELDS.items():
        for encoding in encodings:
            index = rng.randrange(len(records))
            record = sized(record_bytes(records[index], base, {field: encoding}))
            yield f"the {field} {encoding[:12].hex()} in record {index}", with_record(index, record)
    index = rng.randrange(len(records))
    content = record_bytes(records[index], base)
    for length in (len(content) - 1, len(content) + 1, -len(content) - 1, 9000):
        yield f"the length {length} in record {index}", with_record(index, varint(length) + content)
    yield "a further byte", b"".join(encoded) + b"\0"
    yield "a missing byte", b"".join(encoded)[:-1]
    yield "a missing record", b"".join(encoded[:-1])


def _uniform_bodies(records: list[Record], rng: Random) -> Iterator[tuple[str, bytes]]:
    """Yield bodies whose records all have one size, as the node checks those together: with each byte of a record
    changed in turn, and with padded numbers."""
    base = records[0].timestamp
    body = body_of(records)
    size = len(body) // len(records)
    for at in range(size):
        for bit in (2, rng.choice([1, 0x80])):
            damaged = bytearray(body)
            damaged[rng.randrange(1, len(records)) * size + at] ^= bit
            yield f"bit {bit} flipped in byte {at} of a record", bytes(damaged)
    for offset_bytes, time_bytes, last_byte in ((1, 2, 1), (2, 9, 0), (3, 2, 0), (1, 10, 0), (1, 10, 2)):
        parts = []
        for record in records:
            delta = padded(varint(rng.randint(-60, 60)), time_bytes)[:-1] + bytes([last_byte * (record.offset == 7)])
            replaced = {"timestamp": delta, "offset": padded(varint(record.offset), offset_bytes)}
            parts.append(sized(record_bytes(record, base, replaced)))
        yield f"offsets of {offset_bytes} and timestamps of {time_bytes} bytes", b"".join(parts)


def malformed_records_are_rejected(sandbox: Sandbox) -> None:
    """A topic accepts exactly the records that a strict reader accepts, and corrects the max timestamp of their batch.
    Without validation it stores any records as they are, and a lookup by time gets past those that it cannot read."""
    rng = sandbox.rng
    model = ModelledCluster(sandbox, limits=LIMITS)
    checked = RuledTopic(model, TopicRules())
    few = model.admin.new_records(3)
    for codec in (NONE, rng.choice([GZIP, SNAPPY, ZSTD])):
        for case, body in _odd_bodies(few, rng):
            checked.offer(case, few, body, codec)
    for key in (b"\2", None):
        many = [Record(at, sandbox.now_ms, key, b"\2", ((b"h", key),)) for at in range(rng.randint(14, 20))]
        for case, body in _uniform_bodies(many, rng):
            checked.offer(case, many, body, NONE)

    trusted = RuledTopic(model, TopicRules(validates=False))
    for number, (case, body) in enumerate(_odd_bodies(few, rng)):
        # The header claims a later record than the batch has, so the lookup must search all of them.
        claimed_ms = 20_000 * (number + 1)
        trusted.offer(case, few, body, NONE, base_timestamp=claimed_ms - 10_000, max_timestamp=claimed_ms)
        model.produce(trusted.partition, [Record(0, claimed_ms, None, None)])
        found = model.admin.offset(trusted.partition, claimed_ms)
        sandbox.expect(f"the offset by time after a batch with {case}", found, trusted.log.end - 1)
    model.check_logs()


def _offer_timestamps(topic: RuledTopic) -> None:
    """Produce one record at and beside each bound on timestamps, under a true and under a false max timestamp."""
    rng = topic.model.rng
    rules = topic.rules
    before_ms = min(rules.before_ms, 50_000)
    for ahead_ms in (rules.after_ms, rules.after_ms + 1, -before_ms, -before_ms - 1):
        for is_header_true in (True, False):
            now_ms = topic.model.sandbox.now_ms + 1
            times = [now_ms + ahead_ms, now_ms + rules.after_ms, now_ms - before_ms, rng.choice([-1, now_ms])]
            rng.shuffle(times)
            records = [Record(at, time, b"k", b"v") for at, time in enumerate([now_ms, *times])]
            claimed = max(times) if is_header_true else now_ms + rng.choice([-1, 0, rules.after_ms])
            case = f"a timestamp {ahead_ms} ms ahead"
            topic.offer(case, records, body_of(records), rng.choice([NONE, SNAPPY]), max_timestamp=claimed)
    now_ms = topic.model.sandbox.now_ms
    for times in ([-1], [-2], [now_ms, -2], [INT64_MAX], [now_ms - 9, now_ms - 5]):
        records = [Record(at, time, b"k", b"v") for at, time in enumerate(times)]
        for base in (now_ms, 0):  # The first record need not have the base timestamp.
            body = b"".join(sized(record_bytes(record, base)) for record in records)
            topic.offer(f"the timestamps {times}", records, body, NONE, base_timestamp=base, max_timestamp=now_ms)


def _offer_sizes(topic: RuledTopic) -> None:
    """Produce batches at and beside the bounds on keys, counts and sizes."""
    now_ms = topic.model.sandbox.now_ms
    plain = Record(0, now_ms, b"", b"")
    keyless = plain._replace(key=None)
    future = plain._replace(timestamp=now_ms + 60_000)
    with_headers = plain._replace(headers=((b"", None),) * 20)
    cases = {"one null key": [plain, keyless, future], "a late null key": [*[plain] * 15, keyless]}
    spare_bytes = RECORD_BYTES_MAX - len(record_bytes(plain, now_ms))
    for excess in (0, 1):
        cases[f"{excess} bytes too many"] = [plain, plain._replace(value=bytes(spare_bytes + excess))]
    if topic.rules.compacted or topic.rules == TopicRules():
        cases["no record too many"] = [keyless] * RECORDS_MAX
        cases["a record too many"] = [plain] * (RECORDS_MAX + 1)
        cases["no header too many"] = [with_headers] * (HEADERS_MAX // 20)
        cases["a header too many"] = [*cases["no header too many"], plain._replace(headers=((b"", None),))]
    for case, unnumbered in cases.items():
        records = [record._replace(offset=at) for at, record in enumerate(unnumbered)]
        for codec in (NONE, SNAPPY) if len(records) == 2 else (SNAPPY,):
            topic.offer(case, records, body_of(records), codec)


def topic_settings_judge_records(sandbox: Sandbox) -> None:
    """The bounds on timestamps hold to the millisecond, and those on sizes and counts exactly. A compacted topic needs
    keys. The response names the records at fault, and LogAppendTime replaces the timestamps."""
    model = ModelledCluster(sandbox, limits=LIMITS)
    before_ms = sandbox.rng.randint(5000, 9000)
    for rules in (
        TopicRules(),
        TopicRules(validates=False),
        TopicRules(validates=sandbox.happens(), before_ms=before_ms),
        TopicRules(validates=sandbox.happens(), compacted=True),
        TopicRules(validates=sandbox.happens(), record_bytes_max=RECORD_BYTES_MAX),
        TopicRules(append_time=True, before_ms=before_ms),
        TopicRules(append_time=True, compacted=True, after_ms=0),
    ):
        topic = RuledTopic(model, rules)
        _offer_timestamps(topic)
        _offer_sizes(topic)
    model.check_logs()
