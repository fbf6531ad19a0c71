"""This module models the log of one partition as lists of batches, and compares a node with that model.

The model follows Kafka's rules for rolling, for deleting, and for the state of producers. It predicts every byte of the
segment files, as long as neither compaction nor a repair has rewritten them.
"""

from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import Header, parse, place, scan
from odradek.core.records.build import Record, build, records
from odradek.core.types import FileName
from odradek.core.wire.producers import DescribeProducersRequest, InitProducerIdRequest
from odradek.core.wire.transactions import EndTxnRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.contents import filled
from odradek.sim.clients.txn_messages import DIALECTS, ProducerIdentity, add_partitions
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.connections import TRANSACTION_COORDINATOR
from odradek.sim.walkthroughs.storage.cluster import HOUR_MS, StorageCluster

BATCH_BYTES: Final = 200
"""The usual size of a batch."""
MAX_TIMESTAMP: Final = -3
DIALECT: Final = DIALECTS["v1"]


class StoredBatch(NamedTuple):
    """A batch with the offsets and the leader epoch that it has in the log."""

    header: Header
    data: bytes

    @property
    def records(self) -> list[Record]:
        return list(records(self.data))


class ProducerState(NamedTuple):
    """What DescribeProducers reports about a producer. The last two fields are -1 if there is no such value."""

    epoch: int = 0
    last_sequence: int = -1
    transaction_start: int = -1


def batches_in(data: bytes) -> list[StoredBatch]:
    return [StoredBatch(header, data[at : at + header.size]) for at, header in scan(data)]


def joined(batches: list[StoredBatch]) -> bytes:
    return b"".join(batch.data for batch in batches)


class LogModel:
    """The acknowledged content of one partition. Its methods send the requests that change the partition."""

    def __init__(self, cluster: StorageCluster, partition: NamedPartition, segment_bytes: int) -> None:
        self.cluster = cluster
        self.sandbox = cluster.sandbox
        self.partition = partition
        self.topic, self.index = partition
        self.label = f"{self.topic}-{self.index}"
        """What a failure calls this log."""
        self.folder = f"{cluster.image.topics[self.topic].topic_id.hex()}-{self.index}"
        self.segment_bytes = segment_bytes
        self.segment_ms = 168 * HOUR_MS
        self.segments: list[list[StoredBatch]] = []
        self.start = 0
        self.requested_start = 0
        """The highest log start that was requested. `start` follows it when the request is acknowledged."""
        self.end = 0
        self.producers: dict[int, ProducerState] = {}
        self._transactional_ids: dict[int, str] = {}

    @property
    def batches(self) -> list[StoredBatch]:
        return [batch for segment in self.segments for batch in segment]

    @property
    def records(self) -> list[Record]:
        """The records that a consumer gets under `read_uncommitted`."""
        data_batches = [batch for batch in self.batches if not batch.header.is_control]
        return [record for batch in data_batches for record in batch.records if record.offset >= self.start]

    def file_at(self, base_offset: int) -> FileName:
        return f"{self.folder}/{base_offset:020}.log"

    def file_of(self, segment: list[StoredBatch]) -> FileName:
        return self.file_at(segment[0].header.base_offset)

    def segment_of(self, offset: int) -> list[StoredBatch]:
        return next(segment for segment in self.segments if offset < segment[-1].header.next_offset)

    def files(self, suffix: str = ".log") -> dict[FileName, bytes]:
        """Return the files that the node has for this log."""
        return self.cluster.files(self.folder + "/", suffix)

    # Changes -----------------------------------------------------------------------------------------------------

    def new_batch(self, size: int = BATCH_BYTES, times: tuple[int, ...] = (), key: bytes = b"", **header: Any) -> bytes:
        """Build a batch of exactly `size` bytes, at least 190, with a record for each of at most three timestamps. By
        default it has two new records, with random keys. `header` is passed to `build`."""
        draw = self.sandbox.rng.randbytes
        times = times or (self.cluster.wall_ms,) * 2
        rows = [Record(at, time_ms, key or draw(6), b"") for at, time_ms in enumerate(times)]
        longer_lengths = 2 if size < 8000 else 4  # The lengths of the value and of its record are varints.
        rows[-1] = rows[-1]._replace(value=draw(size - len(build(rows)) - longer_lengths))
        batch = bytes(build(rows, **header))
        assert len(batch) == size, (len(batch), size)
        return batch

    def next_of(self, producer_id: int) -> dict[str, Any]:
        """Return the arguments of `build` for the next batch of a producer."""
        state = self.producers.get(producer_id, ProducerState())
        identity = {"producer_id": producer_id, "producer_epoch": state.epoch}
        return identity | {
            "base_sequence": state.last_sequence + 1,
            "transactional": producer_id in self._transactional_ids,
        }

    def placed(self, batch: bytes, offset: int) -> bytes:
        """Return the bytes with which the present leader stores a batch at an offset."""
        data = bytearray(batch)
        place(data, offset, self.cluster.image.topics[self.topic].partitions[self.index].leader_epoch)
        return bytes(data)

    def send(self, batch: bytes, acks: int = -1) -> None:
        request = messages.produce(self.partition, batch, acks)
        if (header := parse(batch)).is_transactional:
            producer = self._identity(header.producer_id)
            request.transactional_id = producer.transactional_id
            self.cluster.client.succeed(
                add_partitions(producer, [self.partition]), TRANSACTION_COORDINATOR, DIALECT.add
            )
        self.cluster.client.send(request, self.partition, DIALECT.produce)

    def receive(self, batch: bytes, may_fail: bool = False) -> bool:
        """Await the response to `send`, and return whether the batch was appended. Only with `may_fail` may it get
        KAFKA_STORAGE_ERROR."""
        result = messages.produced(self.cluster.client.receive())
        if may_fail and result.error_code == ErrorCode.KAFKA_STORAGE_ERROR:
            return False
        actual = (result.error_code, result.base_offset)
        self.sandbox.expect(f"the error and the offset of an append to {self.label}", actual, (0, self.end))
        self.add(self.placed(batch, self.end))
        return True

    def append(self, batch: bytes = b"") -> None:
        batch = batch or self.new_batch()
        self.send(batch)
        self.receive(batch)

    def fill(self, count: int, key: bytes = b"") -> None:
        """Append batches in pipelined requests. Their timestamps rise with their offsets."""
        first_ms = self.cluster.wall_ms + self.end
        batches = [self.new_batch(times=(first_ms + 2 * at, first_ms + 2 * at + 1), key=key) for at in range(count)]
        append_together([(self, batch) for batch in batches])

    def refuses(self, error: ErrorCode, batch: bytes = b"") -> None:
        self.send(batch or self.new_batch())
        result = messages.produced(self.cluster.client.receive())
        self.sandbox.expect(f"the error of an append to {self.label}", result.error_code, error)

    def new_transactional_producer(self) -> int:
        name = f"{self.label}-writer-{len(self._transactional_ids)}"
        request = InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=900_000)
        producer_id = int(self.cluster.client.succeed(request, TRANSACTION_COORDINATOR, DIALECT.init).producer_id)
        self._transactional_ids[producer_id] = name
        return producer_id

    def _identity(self, producer_id: int) -> ProducerIdentity:
        epoch = self.producers.get(producer_id, ProducerState()).epoch
        return ProducerIdentity(self._transactional_ids[producer_id], producer_id, epoch)

    def end_transaction(self, producer_id: int, commit: bool, bumps_epoch: bool = False) -> None:
        """End a transaction. The model takes the marker from a fetch, because it cannot predict its timestamp."""
        request = EndTxnRequest(committed=commit, **self._identity(producer_id)._asdict())
        self.cluster.client.succeed(request, TRANSACTION_COORDINATOR, DIALECTS["v2" if bumps_epoch else "v1"].end)
        self.add(bytes(self.fetch(self.end).records))

    def add(self, data: bytes) -> None:
        """Add a stored batch to the model."""
        header = parse(data)
        if self._needs_new_segment(header):
            self.segments.append([])
        self.segments[-1].append(StoredBatch(header, data))
        self.end = header.next_offset
        if header.has_producer:
            self.producers[header.producer_id] = _after(header, self.producers.get(header.producer_id, ProducerState()))

    def _needs_new_segment(self, header: Header) -> bool:
        if not self.segments:
            return True
        active = self.segments[-1]
        is_full = len(joined(active)) + header.size > self.segment_bytes
        return is_full or header.max_timestamp - active[0].header.max_timestamp > self.segment_ms

    def delete_before(self, offset: int) -> None:
        self.requested_start = max(self.start, offset)
        self.cluster.client.delete_records(self.partition, offset)
        self.move_start(offset)

    def move_start(self, offset: int) -> None:
        """Move the log start of the model, and drop the segments that end before it."""
        self.start = self.requested_start = max(self.start, offset)
        self.segments = [segment for segment in self.segments if segment[-1].header.next_offset > self.start]

    def configure(self, settings: Settings) -> None:
        self.cluster.client.configure(self.topic, settings)

    # Comparisons -------------------------------------------------------------------------------------------------

    def send_fetch(self, offset: int, max_bytes: int = 1 << 20) -> None:
        position = (self.partition, messages.FetchPosition(offset))
        request = messages.fetch([position], messages.FetchLimits(1000, 1, max_bytes))
        self.cluster.client.send(request, self.partition, messages.BY_NAME)

    def fetch(self, offset: int, max_bytes: int = 1 << 20) -> Any:
        self.send_fetch(offset, max_bytes)
        return self.cluster.client.receive().responses[0].partitions[0]

    def check_fetch(self, offset: int, max_bytes: int = 1 << 20) -> int:
        """Check that a fetch gets whole batches from the one with `offset` on: at least one, and further ones only
        within `max_bytes`. Returns their size."""
        what = f"a fetch of {max_bytes} bytes from offset {offset} of {self.label}"
        result = self.fetch(offset, max_bytes)
        offsets = (result.error_code, result.log_start_offset, result.high_watermark)
        self.sandbox.expect(f"the error, log start and high watermark in {what}", offsets, (0, self.start, self.end))
        data = bytes(result.records or b"")
        count = max(1, len(batches_in(data)))
        following = [batch for batch in self.batches if offset < batch.header.next_offset]
        self.sandbox.expect(f"the batches in {what}", data, joined(following[:count]))
        self.sandbox.require(count == 1 or len(data) <= max_bytes, f"{what} gets {len(data)} bytes")
        return len(data)

    def send_lookup(self, timestamp: int) -> None:
        self.cluster.client.send(messages.list_offsets([self.partition], timestamp), self.partition, 7)

    def lookup(self, timestamp: int) -> Any:
        self.send_lookup(timestamp)
        return self.cluster.client.receive().topics[0].partitions[0]

    def check_lookup(self, timestamp: int) -> None:
        """Check that ListOffsets finds the first record with this timestamp or a later one, or with `MAX_TIMESTAMP`
        the first with the largest."""
        rows = [(record, batch.header.leader_epoch) for batch in self.batches for record in batch.records]
        rows = [(record, epoch) for record, epoch in rows if record.offset >= self.start]
        target = max((record.timestamp for record, _ in rows), default=0) if timestamp == MAX_TIMESTAMP else timestamp
        matches = ((0, record.offset, record.timestamp, epoch) for record, epoch in rows if record.timestamp >= target)
        found = self.lookup(timestamp)
        actual = (found.error_code, found.offset, found.timestamp, found.leader_epoch)
        self.sandbox.expect(f"ListOffsets for {timestamp} in {self.label}", actual, next(matches, (0, -1, -1, -1)))

    def check_files(self) -> None:
        """Check that the folder has exactly the segments of the model, and no index of any other segment."""
        files = self.files()
        promised = {self.file_of(segment): joined(segment) for segment in self.segments}
        self.sandbox.expect(f"the segments of {self.label}", _sizes(files), _sizes(promised))
        self.sandbox.require(files == promised, f"the segments of {self.label} do not have the appended bytes")
        orphans = [name for name in self.files(".index") if name.replace(".index", ".log") not in files]
        self.sandbox.expect(f"the indexes without a segment in {self.label}", orphans, [])

    def check_producers(self) -> None:
        request = filled(DescribeProducersRequest, 0, name=self.topic, partition_indexes=(self.index,))
        described = self.cluster.client.succeed(request, self.partition).topics[0].partitions[0].active_producers
        actual = {
            row.producer_id: ProducerState(row.producer_epoch, row.last_sequence, row.current_txn_start_offset)
            for row in described
        }
        self.sandbox.expect(f"the producers of {self.label}", actual, self.producers)

    def check_size(self) -> None:
        """Check that the size which the node reports is that of the segment files."""
        metrics = self.cluster.metrics(self.cluster.host.name)
        size = metrics.value("kafka_log_log_size", topic=self.topic, partition=self.index)
        self.sandbox.expect(f"the reported size of {self.label}", size, sum(map(len, self.files().values())))

    def check(self) -> None:
        """Compare the files, the offsets, the producers, and a fetch from a drawn offset."""
        self.check_files()
        self.check_producers()
        if self.start < self.end:
            self.check_fetch(self.sandbox.rng.randrange(self.start, self.end))
        else:
            span = self.cluster.client.span(self.partition)
            self.sandbox.expect(f"the offsets of {self.label}", span, (self.start, self.end))


def _sizes(files: dict[FileName, bytes]) -> list[tuple[str, int]]:
    return [(name.partition("/")[2], len(content)) for name, content in files.items()]


def _after(header: Header, state: ProducerState) -> ProducerState:
    """Return the state of a producer after one of its batches."""
    if header.is_control:
        return ProducerState(header.producer_epoch, state.last_sequence if header.producer_epoch == state.epoch else -1)
    begins = header.is_transactional and state.transaction_start < 0
    start = header.base_offset if begins else state.transaction_start
    return ProducerState(header.producer_epoch, header.last_sequence, start)


def new_logs(
    cluster: StorageCluster, topic: str, count: int, segment_batches: int = 3, settings: Settings | None = None
) -> list[LogModel]:
    """Create a topic with `count` partitions, whose segments hold `segment_batches` batches of the usual size."""
    segment_bytes = segment_batches * BATCH_BYTES
    cluster.client.create_topic(topic, count, {"internal.segment.bytes": segment_bytes, **(settings or {})})
    return [LogModel(cluster, (topic, index), segment_bytes) for index in range(count)]


def new_log(
    cluster: StorageCluster, topic: str, segment_batches: int = 3, settings: Settings | None = None
) -> LogModel:
    return new_logs(cluster, topic, 1, segment_batches, settings)[0]


def append_together(appends: list[tuple[LogModel, bytes]]) -> None:
    """Send all these batches before the first response is read."""
    for log, batch in appends:
        log.send(batch)
    for log, batch in appends:
        log.receive(batch)
