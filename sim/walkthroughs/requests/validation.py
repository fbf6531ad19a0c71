"""These walkthroughs check which records a topic accepts, and what it stores of them."""

from collections.abc import Iterator
from random import Random
from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records import read
from odradek.core.records.batch import (
    GZIP,
    LOG_APPEND_BIT,
    NONE,
    SNAPPY,
    ZSTD,
    Header,
    scan,
)
from odradek.core.records.build import Record
from odradek.core.records.fields import decode, record_ends
from odradek.core.wire.produce import PartitionProduceResponse
from odradek.core.wire.schema import INT64_MAX
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.kafka_numbers import PRODUCE_FLEXIBLE_SINCE, PRODUCE_HIGHEST
from odradek.sim.walkthroughs.requests.batches import (
    HEADER,
    batch_of,
    body_of,
    changed,
    compressed,
    header_of,
    padded,
    record_bytes,
    records_in,
    sized,
    varint,
)
from odradek.sim.walkthroughs.requests.modelled import ModelledCluster, rejection
from odradek.sim.walkthroughs.sandbox import Sandbox

RECORD_ERRORS_MAX: Final = 100
"""The most records at fault that a response names for one batch."""
RESPONSE_ERRORS_MAX: Final = 1000
"""The most records at fault that a whole response names."""
RECORDS_MAX: Final = 110
RECORD_BYTES_MAX: Final = 50
HEADERS_MAX: Final = 600
LIMITS: Final = {"walked_records_max": RECORDS_MAX, "walked_headers_max": HEADERS_MAX}
MANY_HEADERS: Final = 520
"""This is more than the 512 headers that a node reads without a pause, and less than `HEADERS_MAX`."""
UNIFORM_RECORDS_MIN: Final = 14
"""A node that is not compiled checks the records after the first together, if at least 12 of them have its layout.
So the least batch for that has 13 records, and a batch of this many has one to spare."""
UNIFORM_BYTES_MAX: Final = 2048
"""Larger records are always checked one by one."""
HEADERS_PER_RECORD: Final = 20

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
        *(varint(MANY_HEADERS) + b"\0\1" * present for present in (MANY_HEADERS - 1, MANY_HEADERS, MANY_HEADERS + 1)),
    ),
}
"""Encodings of each field of a record, which lie just inside or just outside of the format."""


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
        is_plausible = max(-1, header.base_timestamp) <= header.max_timestamp <= now_ms + self.after_ms
        needs_timestamps = not self.append_time and (self.before_ms < INT64_MAX or not is_plausible)
        return self.compacted or self.record_bytes_max > 0 or needs_timestamps

    def batch_error(self, header: Header, records: list[Record], now_ms: int) -> ErrorCode:
        """Return the error of a well-formed batch that names no single records."""
        timestamps = [record.timestamp for record in records]
        if self.need_records(header, now_ms):
            if len(records) > RECORDS_MAX or sum(len(record.headers) for record in records) > HEADERS_MAX:
                return ErrorCode.MESSAGE_TOO_LARGE
            sizes = (len(record_bytes(record, header.base_timestamp)) for record in records)
            if header.compression and 0 < self.record_bytes_max < max(sizes):
                return ErrorCode.INVALID_RECORD
        return ErrorCode.NONE if max(map(abs, timestamps)) <= INT64_MAX else ErrorCode.INVALID_TIMESTAMP

    def record_error(self, record: Record, now_ms: int) -> ErrorCode:
        if self.compacted and record.key is None:
            return ErrorCode.INVALID_RECORD
        if self.append_time or record.timestamp == -1 or -self.before_ms <= record.timestamp - now_ms <= self.after_ms:
            return ErrorCode.NONE
        return ErrorCode.INVALID_TIMESTAMP


class RuledTopic:
    """A topic of one partition with `TopicRules`, and its producer."""

    def __init__(self, model: ModelledCluster, rules: TopicRules) -> None:
        self.model = model
        self.rules = rules
        (self.partition,) = model.create_topic(f"topic{len(model.logs)}", partitions=1, settings=rules.settings())
        self.log = model.logs[self.partition]
        self.client = model.connect()
        self.version = model.rng.choice([PRODUCE_FLEXIBLE_SINCE - 1, PRODUCE_FLEXIBLE_SINCE, PRODUCE_HIGHEST])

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
            records = records_in(header, body)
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
            batch = changed(batch, max_timestamp=max(-1, *(record.timestamp for record in records)))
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
    content = record_bytes(records[index]._replace(headers=((b"", None),) * MANY_HEADERS), base)
    yield "many headers and a wrong length", with_record(index, varint(len(content) + 1) + content)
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
    for first in (
        records[0]._replace(value=bytes(UNIFORM_BYTES_MAX)),
        records[0]._replace(headers=((b"", None),) * MANY_HEADERS),
    ):
        yield "a large first record", body_of([first, *records[1:]])
    for offset_bytes, time_bytes, last_byte in ((1, 2, 1), (2, 9, 0), (3, 2, 0), (1, 10, 0), (1, 10, 2)):
        parts = []
        for record in records:
            delta = padded(varint(rng.randint(-60, 60)), time_bytes)[:-1] + bytes([last_byte * (record.offset == 7)])
            replaced = {"timestamp": delta, "offset": padded(varint(record.offset), offset_bytes)}
            parts.append(sized(record_bytes(record, base, replaced)))
        yield f"offsets of {offset_bytes} and timestamps of {time_bytes} bytes", b"".join(parts)


def _check_own_consumer(topic: RuledTopic) -> None:
    """Whatever a topic has accepted, the decoders of Odradek's consumer and tools read it as the strict reader does."""
    sandbox = topic.model.sandbox
    fetched = bytes(topic.model.admin.fetch(topic.partition, 0).records)
    for at, header in scan(fetched):
        if header.compression:
            continue
        batch = fetched[at : at + header.size]
        body = batch[HEADER.size :]
        promised = records_in(header, body)
        what = f"the batch at offset {header.base_offset}"
        columns, _ = decode(body, header.count, header.base_offset, header.base_timestamp)
        sandbox.expect(f"the columns of {what}", list(zip(*columns, strict=True)), promised)
        sandbox.expect(f"the records of {what}", list(read.records(batch)), promised)
        sandbox.expect(f"the end of {what}", record_ends(body, 0, header.count)[-1:], [len(body)])


def malformed_records_are_rejected(sandbox: Sandbox) -> None:
    """A topic accepts exactly the records that a strict reader accepts, and corrects the max timestamp of their batch.
    Without validation it stores any records as they are, and a lookup by time stops at those that it cannot read."""
    rng = sandbox.rng
    model = ModelledCluster(sandbox, limits=LIMITS)
    checked = RuledTopic(model, TopicRules())
    few = model.admin.new_records(3)
    # A topic that validates agrees with the strict reader about each odd field, with and without compression.
    for codec in (NONE, rng.choice([GZIP, SNAPPY, ZSTD])):
        for case, body in _odd_bodies(few, rng):
            checked.offer(case, few, body, codec)
    # It also agrees where the node checks many records of one size together.
    for key in (b"\2", None):
        many = [
            Record(at, sandbox.now_ms, key, b"\2", ((b"h", key),)) for at in range(rng.randint(UNIFORM_RECORDS_MIN, 20))
        ]
        for case, body in _uniform_bodies(many, rng):
            checked.offer(case, many, body, SNAPPY if sandbox.happens(0.3) else NONE)
    _check_own_consumer(checked)

    # A topic that does not validate stores each of these batches.
    trusted = RuledTopic(model, TopicRules(validates=False))
    for number, (case, body) in enumerate(_odd_bodies(few, rng)):
        # The header claims a later record than the batch has, so the lookup must search all of them.
        claimed_ms = 20_000 * (number + 1)
        times = {"base_timestamp": claimed_ms - 10_000, "max_timestamp": claimed_ms}
        first = trusted.log.end
        trusted.offer(case, few, body, NONE, **times)
        model.produce(trusted.partition, [Record(0, claimed_ms, None, None)])
        found = model.admin.offset(trusted.partition, claimed_ms)
        # The lookup reads only some fields of a record, so it need not notice each fault.
        records = records_in(header_of(batch_of(few, NONE, body, **times)), body)
        is_malformed = records is None or any(record.timestamp >= 1 << 63 for record in records)
        promised = first if is_malformed and found == first else trusted.log.end - 1
        sandbox.expect(f"the offset by time after a batch with {case}", found, promised)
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
    with_headers = plain._replace(headers=((b"", None),) * HEADERS_PER_RECORD)
    cases = {"one null key": [plain, keyless, future], "a late null key": [*[plain] * 15, keyless]}
    spare_bytes = RECORD_BYTES_MAX - len(record_bytes(plain, now_ms))
    for excess in (0, 1):
        cases[f"{excess} bytes too many"] = [plain, plain._replace(value=bytes(spare_bytes + excess))]
    if topic.rules.compacted or topic.rules == TopicRules():
        cases["no record too many"] = [keyless] * RECORDS_MAX
        cases["a record too many"] = [plain] * (RECORDS_MAX + 1)
        cases["no header too many"] = [with_headers] * (HEADERS_MAX // HEADERS_PER_RECORD)
        cases["a header too many"] = [*cases["no header too many"], plain._replace(headers=((b"", None),))]
    for case, unnumbered in cases.items():
        records = [record._replace(offset=at) for at, record in enumerate(unnumbered)]
        for codec in (NONE, SNAPPY) if len(records) == 2 else (SNAPPY,):
            topic.offer(case, records, body_of(records), codec)


def _check_many_record_errors(model: ModelledCluster, compacted_topic: str) -> None:
    """One response names at most `RESPONSE_ERRORS_MAX` records. A further batch gets only its error."""
    batch = batch_of([Record(offset, 0, None, None) for offset in range(RECORD_ERRORS_MAX)])
    named_batches = RESPONSE_ERRORS_MAX // RECORD_ERRORS_MAX
    results = [rejection(0, ErrorCode.INVALID_RECORD, range(RECORD_ERRORS_MAX))] * named_batches
    results.append(rejection(0, ErrorCode.INVALID_RECORD))
    model.client.check(*model.produce_exchange((compacted_topic, (batch, result)) for result in results))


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
    _check_many_record_errors(model, topic.partition[0])
    model.check_logs()
