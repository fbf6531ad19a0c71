"""This module writes records in batches, with up to five requests in flight to each leader.

The broker keeps pipelined batches in order by their sequence numbers: once it has rejected one, it rejects the later
ones too. So after any failure the producer reads all outstanding responses, and sends each partition's batches again
from the first that was not acknowledged. The broker recognises those that it has written already.

That needs a broker that knows the producer, because an unknown one may begin at any sequence number. So a partition has
only one batch in flight at first, after a failure and after `flush`, and always if there is no producer id.

Invariant: the batches of a partition are written in the order in which they were made.  Unless idempotence is switched
off, no batch is written twice: it has a producer id and a sequence number, or it is not sent again.
"""

from bisect import bisect_right
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Sequence
from itertools import accumulate
from random import randrange
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import NONE, SEQUENCES
from odradek.core.records.fields import murmur2
from odradek.core.records.read import Record, RecordHeader
from odradek.core.types import NO_EPOCH, NO_PRODUCER, NO_SEQUENCE, NO_TOPIC_ID
from odradek.core.wire.produce import (
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
)
from odradek.io.client import Client, TopicPartition
from odradek.io.client.columns import RecordColumns
from odradek.io.client.errors import ClientError, ServerError, Unsupported, check, is_denied
from odradek.io.client.link import Link, Ticket
from odradek.io.client.packing import packed
from odradek.io.client.retries import Backoff

BY_NAME = 12
"""The last version of Produce that identifies topics by name."""

BATCH_BYTES = 512 * 1024
"""A batch is closed when its records reach this size; a larger record is a batch of its own."""

PENDING_BYTES_MAX = 4 * 1024 * 1024
"""`put` sends the collected records when they reach this size."""

REQUESTS_IN_FLIGHT_MAX = 5
"""A broker remembers this many batches of a producer, and so recognises them if they are repeated (KIP-98)."""

IN_FLIGHT_BYTES_MAX = 8 * 1024 * 1024
"""No further request is sent while the records in flight have this size."""

RECORD_OVERHEAD, HEADER_OVERHEAD = 36, 10
ACKS_ALL = -1
WRITE_TIMEOUT_MS = 30_000
INT32_MAX = 0x7FFFFFFF

SPLITTABLE = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
SEQUENCE_LOST = (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID)


def partition_of_key(key: bytes, partition_count: int) -> int:
    """The partition that Kafka's default partitioner chooses for a key."""
    return (murmur2(key) & 0x7FFFFFFF) % partition_count


def _default_partitioner(topic: str, partition_count: int) -> Callable[[bytes, bool], int]:
    return lambda key, is_tombstone: partition_of_key(key, partition_count)


class Delivery(NamedTuple):
    """A `Delivery` reports records that were written to one partition. `base_offset` is -1 with acks 0; `append_time`
    is -1 for a topic with CreateTime."""

    place: TopicPartition
    records: Sequence[Record]
    base_offset: int
    append_time: int


_Runs = dict[int | None, tuple[Sequence[bytes | None], Sequence[bytes | None]]]
"""Keys and values, by partition."""


class _Batch(NamedTuple):
    records: RecordColumns
    sequence: int
    size: int
    """About how many bytes the records take uncompressed."""


class _Request(NamedTuple):
    """A Produce request in flight. It has one batch of each of its partitions."""

    link: Link
    ticket: Ticket[ProduceResponse]
    names: dict[bytes, str]
    """The names of its topics, by id."""
    partitions: list[TopicPartition]
    size: int


class _PartitionQueue:
    """A `_PartitionQueue` holds the records that wait to be written to one partition."""

    def __init__(self) -> None:
        self.batches: deque[_Batch] = deque()
        """The closed batches that are not acknowledged, in the order in which they are sent."""
        self.sent = 0
        """How many of `batches` are in flight. A failure sets it to 0, and the later responses are then ignored."""
        self.window = 1
        """How many batches may be in flight."""
        self.link: Link | None = None
        """The connection on which the batches in flight were sent."""
        self.overtaken = False
        """Whether the broker has acknowledged a later batch than the first of `batches`."""
        self.open = RecordColumns()
        """The records of the next batch."""
        self.open_bytes = 0
        self.sequence = 0
        self.uncertain = False
        """Whether the batch at the head of the queue was already sent without a definite result, so that the broker may
        have written it."""
        self.lost = False
        """Whether a new leader has rejected the next sequence number because it lacks batches that the old leader
        acknowledged. This can happen with acks 1."""
        self.identity: tuple[int, int] | None = None
        """The producer id and epoch that `restart` gave to this partition alone. While it is None, the partition uses
        those of the producer."""

    def restart(self, identity: tuple[int, int]) -> None:
        """Adopt a new producer id and epoch, and renumber the sequences of the queued batches from 0."""
        self.identity, self.sequence, self.lost = identity, 0, False
        for _ in range(len(self.batches)):
            batch = self.batches.popleft()
            self.batches.append(batch._replace(sequence=self.sequence))
            self.sequence += len(batch.records)

    def rewind(self) -> None:
        """Give up the batches in flight, so that they are sent again."""
        self.sent = 0
        self.window = 1

    def can_send(self) -> bool:
        return self.sent < min(self.window, len(self.batches))

    def cut(self) -> None:
        if self.open:
            self.batches.append(_Batch(self.open, self.sequence, self.open_bytes))
            self.sequence = (self.sequence + len(self.open)) % SEQUENCES
            self.open = RecordColumns()
            self.open_bytes = 0


class Producer:
    """A `Producer` collects records with `put`, and sends them when there are enough. Only `flush` waits until all are
    written.

    `told` is called for every delivery.  With `idempotent` a retry cannot duplicate a record: with acks 1 and "all" the
    batches have a producer id (KIP-98), and with acks 0 a request that was sent is never repeated.  With `columns`, the
    records of deliveries are `RecordColumns`, not lists. `batch_bytes` replaces `BATCH_BYTES`.

    `partitioner` takes a topic and its number of partitions. It returns the function that chooses a partition, given a
    key and whether the record is a tombstone. If that raises an error, the records before are still collected.
    """

    def __init__(
        self,
        client: Client,
        *,
        acks: int = ACKS_ALL,
        compression: int = NONE,
        idempotent: bool = True,
        identity: tuple[int, int] = (NO_PRODUCER, NO_EPOCH),
        told: Callable[[Delivery], None],
        columns: bool = False,
        batch_bytes: int | None = None,
        partitioner: Callable[[str, int], Callable[[bytes, bool], int]] = _default_partitioner,
    ) -> None:
        self._client = client
        self._acks = acks
        self._compression = compression
        self._identity = identity
        self._idempotent = idempotent
        self._needs_identity = idempotent and acks != 0 and identity[0] == NO_PRODUCER
        self.creates_topics = True
        """Whether a broker may create a missing topic for this producer."""
        self.repeated = 0
        """Without `idempotent`, the number of records that were sent again although they may have been written."""
        self._on_delivery = told
        self._columns = columns
        self._partitioner = partitioner
        self._batch_bytes = batch_bytes or BATCH_BYTES
        self._queues: dict[TopicPartition, _PartitionQueue] = {}
        self._pending_bytes = 0
        """The size of the records that have not been sent."""
        self._in_flight: deque[_Request] = deque()
        """The requests whose responses have not been read, the oldest first."""
        self._has_rewound = False
        """Whether a partition waits for all outstanding responses, to send its batches again."""
        self._counts: dict[str, int] = {}
        self._sticky: dict[str, int] = {}

    def put(self, topic: str, partition: int | None, record: Record) -> None:
        """Add one record to the pending batches. If `partition` is None, the partitioner chooses one. The
        call may send the records collected so far."""
        size = encoded_size(record)
        if partition is None and record.key is not None:
            partition = self._partitioner(topic, self.partition_count(topic))(record.key, record.value is None)
        queue = self._queue_for(topic, partition, size)
        queue.open.append(record)
        self._added(queue, size)

    def put_values(
        self,
        topic: str,
        partition: int | None,
        values: Sequence[bytes | None],
        timestamp: int,
        headers: tuple[RecordHeader, ...],
        keys: Sequence[bytes | None] | None = None,
    ) -> None:
        """Add records that share a timestamp and headers, with a key for each or without keys. This is several times
        faster than `put` for each."""
        if not keys or partition is not None:
            self._put_values(topic, {partition: (keys or [None] * len(values), values)}, timestamp, headers)
            return
        partition_of = self._partitioner(topic, self.partition_count(topic))
        sticky = self._choose_partition(topic, None).partition  # Those without a key keep their order among its others.
        indexes: defaultdict[int, list[int]] = defaultdict(list)
        try:
            for index, key in enumerate(keys):
                indexes[sticky if key is None else partition_of(key, values[index] is None)].append(index)
        finally:
            runs: _Runs = {
                number: ([keys[at] for at in own], [values[at] for at in own]) for number, own in indexes.items()
            }
            self._put_values(topic, runs, timestamp, headers)

    def _put_values(self, topic: str, runs: _Runs, timestamp: int, headers: tuple[RecordHeader, ...]) -> None:
        overhead = encoded_size(Record(0, timestamp, None, None, headers))
        for number, (own_keys, own_values) in runs.items():
            records, count = RecordColumns(), len(own_values)
            records.offsets = [0] * count
            records.timestamps = [timestamp] * count
            records.keys += own_keys
            records.values += own_values
            records.headers = [headers] * count
            pairs = zip(own_keys, own_values, strict=True)
            self._put_run(
                topic, number, records, [overhead + len(key or b"") + len(value or b"") for key, value in pairs]
            )

    def put_records(self, partition: TopicPartition, records: RecordColumns) -> None:
        """Add records for one partition. This is several times faster than `put` for each."""
        self._put_run(*partition, records, encoded_sizes(records))

    def _put_run(self, topic: str, partition: int | None, records: RecordColumns, sizes: list[int]) -> None:
        """Add as many records at a time as fit into the open batch. Their keys do not choose their partition."""
        ends = list(accumulate(sizes, initial=0))
        at = 0
        while at < len(records):
            queue = self._queue_for(topic, partition, sizes[at])
            stop = max(at + 1, bisect_right(ends, ends[at] + self._batch_bytes - queue.open_bytes) - 1)
            queue.open.extend(records[at:stop])
            self._added(queue, ends[stop] - ends[at])
            at = stop

    def _queue_for(self, topic: str, partition: int | None, size: int) -> _PartitionQueue:
        """Choose the partition of a record, and return its queue. The queue's open batch is closed first if the record
        does not fit into it."""
        target = self._choose_partition(topic, partition)
        queue = self._queues.get(target)
        if queue is None:
            queue = self._queues[target] = _PartitionQueue()
        if queue.open_bytes + size > self._batch_bytes:
            queue.cut()
            self._sticky.pop(topic, None)
        return queue

    def _added(self, queue: _PartitionQueue, size: int) -> None:
        queue.open_bytes += size
        self._pending_bytes += size
        if self._pending_bytes >= PENDING_BYTES_MAX:
            for other in self._queues.values():
                if not other.batches or other.sent == len(other.batches):  # Otherwise its open batch may still fill.
                    other.cut()
            self._pending_bytes = sum(other.open_bytes for other in self._queues.values())
            self._sticky.clear()
            self._write(until_acknowledged=False)

    def flush(self) -> None:
        """Write all collected records.  Raises `ClientError` when some of them cannot be written."""
        for queue in self._queues.values():
            queue.cut()
        self._sticky.clear()
        self._pending_bytes = 0
        self._write(until_acknowledged=True)
        for queue in self._queues.values():
            queue.window = 1  # The next record may come so late that the broker has forgotten this producer.

    def _write(self, *, until_acknowledged: bool) -> None:
        """Send all closed batches, with retries. Without a producer id this always waits for the acknowledgements,
        because a response that is read too late counts as lost."""
        if self._needs_identity and any(queue.batches for queue in self._queues.values()):
            self._init_producer_id()
        until_acknowledged |= self._identity[0] == NO_PRODUCER
        backoff = self._client.backoff()
        while any(len(queue.batches) > (0 if until_acknowledged else queue.sent) for queue in self._queues.values()):
            errors: list[ClientError] = []
            deliveries: list[Delivery] = []
            if not self._send_next(deliveries, errors) and self._in_flight:
                self._receive_oldest(deliveries, errors)
            while self._in_flight and (errors or self._has_rewound):
                self._receive_oldest(deliveries, errors)
            self._has_rewound = False
            for delivery in deliveries:
                self._on_delivery(delivery)
            if errors:
                backoff.wait(min(errors, key=lambda error: error.retriable))
                self._client.forget()
            elif deliveries:
                backoff = self._client.backoff()
            for queue in self._queues.values():
                if queue.lost:
                    queue.restart(self._client.retry(self.new_identity))

    def _init_producer_id(self) -> None:
        """Request a producer id for idempotent writes. If the broker does not support or does not allow that, the
        producer continues without one."""
        try:
            self._identity = self._client.retry(self.new_identity)
        except ClientError as error:
            if not (isinstance(error, Unsupported) or is_denied(error)):
                raise
        self._needs_identity = False

    def new_identity(self) -> tuple[int, int]:
        """Request a producer id and epoch."""
        from odradek.core.wire.producers import InitProducerIdRequest  # noqa: PLC0415 - start-up time

        request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=INT32_MAX)
        response = self._client.any().ask(request)
        check(response.error_code, "a producer id")
        return response.producer_id, response.producer_epoch

    # -- which partition

    def _choose_partition(self, topic: str, partition: int | None) -> TopicPartition:
        if partition is not None:
            count = self.partition_count(topic)
            if not 0 <= partition < count:
                raise ClientError(f"topic {topic} has no partition {partition}: it has {count}")
            return TopicPartition(topic, partition)
        chosen = self._sticky.get(topic)
        if chosen is None:
            chosen = self._sticky[topic] = randrange(self.partition_count(topic))
        return TopicPartition(topic, chosen)

    def partition_count(self, topic: str, at_least: int = 0) -> int:
        """Return the number of partitions of a topic. It waits for a topic that the broker creates on demand and, in a
        topic that has just grown, for `at_least` partitions."""
        count = self._counts.get(topic)
        if count is None or count < at_least:
            backoff = Backoff(min(5.0, self._client.patience_s), self._client.deadline)
            while True:
                try:
                    metadata = self._client.topic(topic, create=self.creates_topics)
                    if len(metadata.partitions) >= at_least or not backoff.pause():
                        break
                    self._client.forget()
                except ClientError as error:
                    backoff.wait(error)
            count = self._counts[topic] = len(metadata.partitions)
        return count

    # -- writing

    def _send_next(self, deliveries: list[Delivery], errors: list[ClientError]) -> bool:
        """Send each leader that can take a request the next batch of its partitions. Returns whether one was sent."""
        ready = [partition for partition, queue in self._queues.items() if queue.can_send()]
        if not ready or self._has_rewound or sum(request.size for request in self._in_flight) >= IN_FLIGHT_BYTES_MAX:
            return False
        try:
            leaders = self._client.by_leader(ready)
        except ClientError as error:
            errors.append(error)
            return False
        counts = Counter(request.link for request in self._in_flight)
        has_sent = False
        for node, led in leaders.items():
            try:
                link = self._client.node(node)
                # A batch on another connection could overtake those in flight.
                partitions = [at for at in led if not self._queues[at].sent or self._queues[at].link is link]
                if partitions and counts[link] < REQUESTS_IN_FLIGHT_MAX:
                    deliveries += self._send(link, partitions)
                    has_sent = True
            except ClientError as error:
                errors.append(error)
        return has_sent

    def _send(self, link: Link, partitions: list[TopicPartition]) -> list[Delivery]:
        """Send one request. With acks 0, its batches count as delivered at once, and are returned."""
        queues = [self._queues[partition] for partition in partitions]
        in_doubt = {
            partition: len(queue.batches[0].records)
            for partition, queue in zip(partitions, queues, strict=True)
            if queue.uncertain and self._identity[0] == NO_PRODUCER
        }
        if in_doubt and self._idempotent:
            partition, count = next(iter(in_doubt.items()))
            raise ClientError(
                f"{count} records may or may not have been written to {partition}: the broker gave no producer "
                "id, so sending them again could duplicate them"
            )
        request, names = self._request(partitions)
        highest = BY_NAME if NO_TOPIC_ID in names else None
        ticket = link.send(request, highest=highest, timeout_s=WRITE_TIMEOUT_MS / 1000 + 5)
        self.repeated += sum(in_doubt.values())
        size = sum(queue.batches[queue.sent].size for queue in queues)
        for queue in queues:
            queue.sent += 1
            queue.link = link
            queue.uncertain = True
        if not self._acks:
            return [self._delivered(partition, -1, -1) for partition in partitions]
        self._in_flight.append(_Request(link, ticket, names, partitions, size))
        return []

    def _receive_oldest(self, deliveries: list[Delivery], errors: list[ClientError]) -> None:
        request = self._in_flight.popleft()
        unanswered = dict.fromkeys(request.partitions)
        try:
            for topic in request.link.receive(request.ticket).responses:
                for result in topic.partition_responses:
                    partition = TopicPartition(topic.name or request.names[topic.topic_id], result.index)
                    del unanswered[partition]
                    self._on_result(partition, result, deliveries, errors)
            for partition in unanswered:
                errors.append(ServerError(ErrorCode.NETWORK_EXCEPTION, f"write to {partition}", "it has no result"))
        except ClientError as error:
            errors.append(error)
        finally:
            for partition in unanswered:
                self._rewind(partition)

    def _rewind(self, partition: TopicPartition) -> None:
        self._queues[partition].rewind()
        self._has_rewound = True

    def _request(self, partitions: list[TopicPartition]) -> tuple[ProduceRequest, dict[bytes, str]]:
        topics: dict[str, list[PartitionProduceData]] = {}
        for partition in partitions:
            queue = self._queues[partition]
            identity = queue.identity or self._identity
            batch = queue.batches[queue.sent]
            sequence = NO_SEQUENCE if identity[0] == NO_PRODUCER else batch.sequence
            data = packed(batch.records, self._compression, identity, sequence)
            topics.setdefault(partition.topic, []).append(PartitionProduceData(index=partition.partition, records=data))
        ids = {name: self._client.id_of(name) for name in topics}
        entries = [
            TopicProduceData(name=name, topic_id=ids[name], partition_data=tuple(r)) for name, r in topics.items()
        ]
        request = ProduceRequest(acks=self._acks, timeout_ms=WRITE_TIMEOUT_MS, topic_data=tuple(entries))
        return request, {ids[name]: name for name in topics}

    def _on_result(
        self,
        partition: TopicPartition,
        result: PartitionProduceResponse,
        deliveries: list[Delivery],
        errors: list[ClientError],
    ) -> None:
        """Handle the result of a partition's oldest batch in flight."""
        queue = self._queues[partition]
        is_written = result.error_code in (ErrorCode.NONE, ErrorCode.DUPLICATE_SEQUENCE_NUMBER)
        if not queue.sent:
            queue.overtaken |= is_written
            return
        if is_written:
            deliveries.append(self._delivered(partition, result.base_offset, result.log_append_time_ms))
            return
        self._rewind(partition)
        error = ServerError(result.error_code, f"write to {partition}", _details(result))
        queue.uncertain = error.uncertain
        if error.code in SPLITTABLE and len(queue.batches[0].records) > 1:
            self._split(partition)
        elif error.code in SEQUENCE_LOST and self._acks == 1 and queue.batches[0].sequence > 0 and not queue.overtaken:
            queue.lost = True
        else:
            errors.append(error)

    def _delivered(self, partition: TopicPartition, base_offset: int, append_time: int) -> Delivery:
        queue = self._queues[partition]
        queue.sent -= 1
        queue.window = 1 if self._identity[0] == NO_PRODUCER else REQUESTS_IN_FLIGHT_MAX
        queue.uncertain = False
        queue.overtaken = False
        records = queue.batches.popleft().records
        records.offsets = list(range(len(records)))
        return Delivery(partition, records if self._columns else list(records), base_offset, append_time)

    def _split(self, partition: TopicPartition) -> None:
        """Replace a batch that was too large by two smaller ones."""
        batches = self._queues[partition].batches
        whole = batches.popleft()
        middle = len(whole.records) // 2
        batches.appendleft(_Batch(whole.records[middle:], (whole.sequence + middle) % SEQUENCES, whole.size // 2))
        batches.appendleft(_Batch(whole.records[:middle], whole.sequence, whole.size // 2))


def encoded_size(record: Record) -> int:
    """Return an upper bound on the bytes that a record takes in an uncompressed batch."""
    size = RECORD_OVERHEAD + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += HEADER_OVERHEAD + len(name) + len(value or b"")
    return size


def encoded_sizes(records: RecordColumns) -> list[int]:
    """Return the `encoded_size` of each record."""
    if any(records.headers):
        return list(map(encoded_size, records))
    pairs = zip(records.keys, records.values, strict=True)
    return [RECORD_OVERHEAD + len(key or b"") + len(value or b"") for key, value in pairs]


def _details(response: PartitionProduceResponse) -> str | None:
    """Return the broker's error message for a partition, with the message for the first record that it names."""
    parts = [response.error_message or ""]
    parts += [record.batch_index_error_message or "" for record in response.record_errors[:1]]
    if len(parts) > 1 and parts[-1] in parts[0]:
        parts.pop()
    return "; ".join([part for part in parts if part]) or None
