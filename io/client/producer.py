"""This module writes records in batches. Only one batch is in flight to each partition, which keeps the order and
prevents duplicates.

Invariant: the batches of a partition are written in the order in which they were made.  Unless idempotence is switched
off, no batch is written twice: it has a producer id and a sequence number, or it is not sent again.
"""

from bisect import bisect_right
from collections import deque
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
RECORD_OVERHEAD, HEADER_OVERHEAD = 36, 10
ACKS_ALL = -1
WRITE_TIMEOUT_MS = 30_000
INT32_MAX = 0x7FFFFFFF

SPLITTABLE = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
SEQUENCE_LOST = (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID)


def partition_of_key(key: bytes, partition_count: int) -> int:
    """The partition that Kafka's default partitioner chooses for a key."""
    return (murmur2(key) & 0x7FFFFFFF) % partition_count


class Delivery(NamedTuple):
    """A `Delivery` reports records that were written to one partition. `base_offset` is -1 with acks 0; `append_time`
    is -1 for a topic with CreateTime."""

    place: TopicPartition
    records: Sequence[Record]
    base_offset: int
    append_time: int


class _Batch(NamedTuple):
    records: RecordColumns
    sequence: int


class _PartitionQueue:
    """A `_PartitionQueue` holds the records that wait to be written to one partition."""

    __slots__ = ("batches", "identity", "lost", "open", "open_bytes", "sequence", "uncertain")

    def __init__(self) -> None:
        self.batches: deque[_Batch] = deque()
        """The closed batches, in the order in which they are sent."""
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
            records = self.batches.popleft().records
            self.batches.append(_Batch(records, self.sequence))
            self.sequence += len(records)

    def cut(self) -> None:
        if self.open:
            self.batches.append(_Batch(self.open, self.sequence))
            self.sequence = (self.sequence + len(self.open)) % SEQUENCES
            self.open = RecordColumns()
            self.open_bytes = 0


class Producer:
    """A `Producer` collects records with `put`, and writes them when there are enough, and at `flush`.

    `told` is called for every delivery.  With `idempotent` a retry cannot duplicate a record: with acks 1 and "all" the
    batches have a producer id (KIP-98), and with acks 0 a request that was sent is never repeated.  With `columns`, the
    records of deliveries are `RecordColumns`, not lists.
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
    ) -> None:
        self._client = client
        self._acks = acks
        self._compression = compression
        self._identity = identity
        self._idempotent = idempotent
        self._needs_identity = idempotent and acks != 0 and identity[0] == NO_PRODUCER
        self.repeated = 0
        """Without `idempotent`, the number of records that were sent again although they may have been written."""
        self._on_delivery = told
        self._columns = columns
        self._queues: dict[TopicPartition, _PartitionQueue] = {}
        self._pending_bytes = 0
        self._counts: dict[str, int] = {}
        self._sticky: dict[str, int] = {}

    def put(self, topic: str, partition: int | None, record: Record) -> None:
        """Add one record to the pending batches. If `partition` is None, Kafka's default partitioner chooses one. The
        call may send the records collected so far."""
        size = encoded_size(record)
        queue = self._queue_for(topic, partition, record.key, size)
        queue.open.append(record)
        self._added(queue, size)

    def put_values(
        self, topic: str, partition: int | None, values: list[bytes], timestamp: int, headers: tuple[RecordHeader, ...]
    ) -> None:
        """Add records that have no key and share a timestamp and headers. This is several times faster than `put` for
        each."""
        overhead = encoded_size(Record(0, timestamp, None, None, headers))
        ends = list(accumulate([len(value) + overhead for value in values], initial=0))
        at = 0
        while at < len(values):
            queue = self._queue_for(topic, partition, None, ends[at + 1] - ends[at])
            stop = max(at + 1, bisect_right(ends, ends[at] + BATCH_BYTES - queue.open_bytes) - 1)
            records, count = queue.open, stop - at
            records.offsets += [0] * count
            records.timestamps += [timestamp] * count
            records.keys += [None] * count
            records.values += values[at:stop]
            records.headers += [headers] * count
            self._added(queue, ends[stop] - ends[at])
            at = stop

    def _queue_for(self, topic: str, partition: int | None, key: bytes | None, size: int) -> _PartitionQueue:
        """Choose the partition of a record, and return its queue. The queue's open batch is closed first if the record
        does not fit into it."""
        target = self._choose_partition(topic, partition, key)
        queue = self._queues.get(target)
        if queue is None:
            queue = self._queues[target] = _PartitionQueue()
        if queue.open_bytes + size > BATCH_BYTES:
            queue.cut()
            self._sticky.pop(topic, None)
        return queue

    def _added(self, queue: _PartitionQueue, size: int) -> None:
        queue.open_bytes += size
        self._pending_bytes += size
        if self._pending_bytes >= PENDING_BYTES_MAX:
            self.flush()

    def flush(self) -> None:
        """Write all collected records.  Raises `ClientError` when some of them cannot be written."""
        for queue in self._queues.values():
            queue.cut()
        self._sticky.clear()
        self._pending_bytes = 0
        backoff = self._client.backoff()
        while waiting := [partition for partition, queue in self._queues.items() if queue.batches]:
            if self._needs_identity:
                self._init_producer_id()
            for queue in (self._queues[partition] for partition in waiting if self._queues[partition].lost):
                queue.restart(self._client.retry(self.new_identity))
            errors = self._round(waiting)
            if not errors:
                backoff = self._client.backoff()
            else:
                backoff.wait(min(errors, key=lambda error: error.retriable))
                self._client.forget()

    def _init_producer_id(self) -> None:
        """Request a producer id for idempotent writes. If the broker does not support or does not allow that, and acks
        is 1, the producer continues without one."""
        try:
            self._identity = self._client.retry(self.new_identity)
        except ClientError as error:
            if self._acks == ACKS_ALL or not (isinstance(error, Unsupported) or is_denied(error)):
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

    def _choose_partition(self, topic: str, partition: int | None, key: bytes | None) -> TopicPartition:
        if partition is not None:
            count = self.partition_count(topic)
            if not 0 <= partition < count:
                raise ClientError(f"topic {topic} has no partition {partition}: it has {count}")
            return TopicPartition(topic, partition)
        if key is not None:
            return TopicPartition(topic, partition_of_key(key, self.partition_count(topic)))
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
                    metadata = self._client.topic(topic, create=True)
                    if len(metadata.partitions) >= at_least or not backoff.pause():
                        break
                    self._client.forget()
                except ClientError as error:
                    backoff.wait(error)
            count = self._counts[topic] = len(metadata.partitions)
        return count

    # -- writing

    def _round(self, waiting: list[TopicPartition]) -> list[ClientError]:
        """Send the first batch of each partition to its leader, and return the errors. Every response is read before an
        error is raised or a delivery is reported, so a later `flush` does not send a written batch again."""
        errors: list[ClientError] = []
        deliveries: list[Delivery] = []
        in_flight: list[tuple[Link, Ticket[ProduceResponse], dict[bytes, str], list[TopicPartition]]] = []
        try:
            leaders = self._client.by_leader(waiting)
            requests = {node: self._request(led) for node, led in leaders.items()}
        except ClientError as error:
            return [error]
        try:
            for node, partitions in leaders.items():
                try:
                    link, ticket = self._send(node, partitions, *requests[node])
                except ClientError as error:
                    errors.append(error)
                    continue
                if self._acks:
                    in_flight.append((link, ticket, requests[node][1], partitions))
                else:
                    deliveries += [self._delivered(partition, -1, -1) for partition in partitions]
            while in_flight:
                link, ticket, names, partitions = in_flight[0]
                try:
                    self._on_response(link.receive(ticket), names, deliveries, errors)
                except ClientError as error:
                    errors.append(error)
                del in_flight[0]
        finally:
            for link, _, _, _ in in_flight:
                link.close()  # After an interruption these responses are never read.
        for delivery in deliveries:
            self._on_delivery(delivery)
        return errors

    def _send(
        self, node: int, partitions: list[TopicPartition], request: ProduceRequest, names: dict[bytes, str]
    ) -> tuple[Link, Ticket[ProduceResponse]]:
        in_doubt = [
            candidate
            for candidate in partitions
            if self._queues[candidate].uncertain and self._identity[0] == NO_PRODUCER
        ]
        counts = [len(self._queues[partition].batches[0].records) for partition in in_doubt]
        if in_doubt and self._idempotent:
            raise ClientError(
                f"{counts[0]} records may or may not have been written to {in_doubt[0]}: the broker gave no producer "
                "id, so sending them again could duplicate them"
            )
        link = self._client.node(node)
        highest = BY_NAME if NO_TOPIC_ID in names else None
        ticket = link.send(request, highest=highest, timeout_s=WRITE_TIMEOUT_MS / 1000 + 5)
        self.repeated += sum(counts)
        for partition in partitions:
            self._queues[partition].uncertain = True
        return link, ticket

    def _request(self, partitions: list[TopicPartition]) -> tuple[ProduceRequest, dict[bytes, str]]:
        topics: dict[str, list[PartitionProduceData]] = {}
        for partition in partitions:
            identity = self._queues[partition].identity or self._identity
            batch = self._queues[partition].batches[0]
            sequence = NO_SEQUENCE if identity[0] == NO_PRODUCER else batch.sequence
            data = packed(batch.records, self._compression, identity, sequence)
            topics.setdefault(partition.topic, []).append(PartitionProduceData(index=partition.partition, records=data))
        ids = {name: self._client.id_of(name) for name in topics}
        entries = [
            TopicProduceData(name=name, topic_id=ids[name], partition_data=tuple(r)) for name, r in topics.items()
        ]
        request = ProduceRequest(acks=self._acks, timeout_ms=WRITE_TIMEOUT_MS, topic_data=tuple(entries))
        return request, {ids[name]: name for name in topics}

    def _on_response(
        self, response: ProduceResponse, names: dict[bytes, str], deliveries: list[Delivery], errors: list[ClientError]
    ) -> None:
        for topic in response.responses:
            for result in topic.partition_responses:
                partition = TopicPartition(topic.name or names[topic.topic_id], result.index)
                if result.error_code in (ErrorCode.NONE, ErrorCode.DUPLICATE_SEQUENCE_NUMBER):
                    deliveries.append(self._delivered(partition, result.base_offset, result.log_append_time_ms))
                    continue
                queue, error = (
                    self._queues[partition],
                    ServerError(result.error_code, f"write to {partition}", _details(result)),
                )
                queue.uncertain = error.uncertain
                if error.code in SPLITTABLE and len(queue.batches[0].records) > 1:
                    self._split(partition)
                elif error.code in SEQUENCE_LOST and self._acks == 1 and queue.batches[0].sequence > 0:
                    queue.lost = True
                else:
                    errors.append(error)

    def _delivered(self, partition: TopicPartition, base_offset: int, append_time: int) -> Delivery:
        queue = self._queues[partition]
        queue.uncertain = False
        records = queue.batches.popleft().records
        records.offsets = list(range(len(records)))
        return Delivery(partition, records if self._columns else list(records), base_offset, append_time)

    def _split(self, partition: TopicPartition) -> None:
        """Replace a batch that was too large by two smaller ones."""
        batches = self._queues[partition].batches
        whole = batches.popleft()
        middle = len(whole.records) // 2
        batches.appendleft(_Batch(whole.records[middle:], (whole.sequence + middle) % SEQUENCES))
        batches.appendleft(_Batch(whole.records[:middle], whole.sequence))


def encoded_size(record: Record) -> int:
    """Return an upper bound on the bytes that a record takes in an uncompressed batch."""
    size = RECORD_OVERHEAD + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += HEADER_OVERHEAD + len(name) + len(value or b"")
    return size


def _details(response: PartitionProduceResponse) -> str | None:
    """Return the broker's error message for a partition, with the message for the first record that it names."""
    parts = [response.error_message or ""]
    parts += [record.batch_index_error_message or "" for record in response.record_errors[:1]]
    if len(parts) > 1 and parts[-1] in parts[0]:
        parts.pop()
    return "; ".join([part for part in parts if part]) or None
