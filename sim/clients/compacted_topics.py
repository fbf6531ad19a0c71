"""This module simulates the clients of compacted topics: writers of a few keys, readers that seek to random offsets,
and an admin that changes the cleanup policy.

The clients cannot know what compaction may have removed, so the history checker judges whether a read skipped too much.

Invariant: every record has a unique name in a header, so that even a tombstone can be identified.
"""

from collections.abc import Generator, Sequence
from typing import Any, Final

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.records.batch import scan
from odradek.core.records.build import Record
from odradek.core.types import MS
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.consumer import Consumer
from odradek.sim.clients.messages import text_in_header
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.options import ClientOptions
from odradek.sim.clients.producer import Batch, Producer
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen

TABLE: Final = ("table", 0)
"""The only partition of the compacted topic. It may lose no record to any fault that a correct broker must survive (the
fault budget)."""

WINDOW: Final = ("window", 0)
"""The partition of a compacted topic that also has retention, and may have any durability."""

REQUEST_TIMEOUT_MS: Final = 3000
FETCH_WAIT_MS: Final = 100
WRITER: Final = ClientOptions(request_timeout_ms=REQUEST_TIMEOUT_MS)
READER: Final = ClientOptions(request_timeout_ms=REQUEST_TIMEOUT_MS - FETCH_WAIT_MS)


class CompactedTopics:
    """This class holds the programs and the shared state of the clients of compacted topics in one run."""

    def __init__(self, model: Model, survives_power: bool) -> None:
        self.model = model
        """The model knows which partitions the faults beyond the budget have touched."""
        self.survives_power = survives_power
        """Whether the durability of `TABLE` is enough for the power cuts of the plan."""
        self.processes: set[int] = set()
        """The processes of the history that have used `TABLE`."""
        self.sent: dict[str, Record] = {}
        self.end = 0
        """The offset after the last acknowledged record of `TABLE`."""

    def may_lose_records(self) -> bool:
        """Return whether faults may have cost `TABLE` committed records."""
        return self.model.may_lose(TABLE) or (self.model.beyond and not self.survives_power)

    def writer(self, client: Client) -> Program:
        """Run a producer that sends each batch once."""
        producer = Producer(client, WRITER)
        while client.more():
            yield client.gap()
            process = client.history.process()
            batch = self._batch(producer, chosen(client.rng, (TABLE, WINDOW)), process)
            yield from self._send(producer, batch)
            self._completed(client, process, batch)

    def idempotent_writer(self, client: Client) -> Program:
        """Run an idempotent producer. It sometimes repeats a batch much later, when compaction may have emptied it."""
        producer = Producer(client, WRITER)
        yield from producer.init_producer_id(backoff_ms=(20, 200))
        process = client.history.process()
        while client.more():
            yield client.gap()
            batch = self._batch(producer, TABLE, process)
            while not (yield from self._send(producer, batch)):
                yield client.pause()
            self._completed(client, process, batch)
            if client.rng.random() < 0.05 and not client.final:
                first = batch.base_offset
                yield Sleep(between(client.rng, 0, 8000))
                yield from self._send(producer, batch)
                if batch.base_offset != first and not self.may_lose_records():
                    what = f"{client.name}: a batch at offset {first} got offset {batch.base_offset} too"
                    raise Violation("NoDuplicate", what)

    def _batch(self, producer: Producer, partition: NamedPartition, process: int) -> Batch:
        client = producer.client
        rng, options, records = client.rng, client.plan.options, []
        for index in range(between(rng, 1, 3)):
            name = f"{client.name}.{len(self.sent)}"
            key = b"k%d" % between(rng, 1, between(rng, 1, options["keys"]))
            value = None if rng.random() < options["deletes"] else rng.randbytes(between(rng, 0, 200))
            time_ms = EPOCH_WALL_MS + client.world.now // MS - between(rng, 0, 100)
            self.sent[name] = Record(index, time_ms, key, value, ((b"name", name.encode()),))
            records.append(self.sent[name])
        sends = [
            ["send", client.history.key(*partition), text_in_header(record), _fields(record)] for record in records
        ]
        self._record(client, partition, "invoke", process, "send", sends)
        return producer.batch(partition, records)

    def _send(self, producer: Producer, batch: Batch) -> Generator[ClientOperation, Any, bool]:
        """Send a batch once, and return whether it was acknowledged."""
        client = producer.client
        result = yield from producer.send(batch)
        code = ErrorCode.REQUEST_TIMED_OUT if result is None else result.error_code
        client.activity = f"writing to {batch.partition}: {ErrorCode(code).name}"
        if code and code not in RETRIABLE and not self.model.may_be_unreadable(batch.partition):
            raise Violation("RetryIsAnswered", f"{client.name} {client.activity}")
        return not code

    def _completed(self, client: Client, process: int, batch: Batch) -> None:
        partition, base = batch.partition, batch.base_offset
        if base < 0:
            self._record(client, partition, "info", process, "send", None)
            return
        if partition == TABLE:
            self.end = max(self.end, base + len(batch.records))
        sends = [["send", client.history.key(*partition), list(placed)] for placed in enumerate(batch.texts, base)]
        self._record(client, partition, "ok", process, "send", sends)

    def reader(self, client: Client) -> Program:
        """Reads a little from any offset of any replica (KIP-392), or looks for a timestamp."""
        rng, consumer = client.rng, Consumer(client, READER)
        while client.more():
            yield client.gap()
            partition, node = chosen(rng, (TABLE, TABLE, WINDOW)), chosen(rng, client.nodes)
            if not (yield from client.reached(node)):
                continue
            if rng.random() < 0.2:
                time_ms = EPOCH_WALL_MS + between(rng, 0, client.world.now // MS)
                yield from client.request(messages.list_offsets([partition], time_ms), REQUEST_TIMEOUT_MS, at=node)
                continue
            offset = between(rng, 0, self.end)
            process = self._seek(client, partition, offset)
            for _ in range(between(rng, 1, 3)):
                offset, _ = yield from self._poll(
                    consumer, partition, process, node, offset, chosen(rng, (1, 500, 1 << 20))
                )

    def auditor(self, client: Client, nodes: Sequence[str]) -> Program:
        """Read the compacted partition `TABLE` from its start to its end at each of these nodes, so that the history
        checker sees every replica."""
        consumer = Consumer(client, READER)
        for node in nodes:
            process, offset, high_watermark = self._seek(client, TABLE, 0), 0, -1
            while not self.end <= high_watermark <= offset:
                client.activity = f"reading {TABLE} at {node}, offset {offset} of {self.end}"
                yield client.gap()
                if (yield from client.reached(node)):
                    offset, high_watermark = yield from self._poll(consumer, TABLE, process, node, offset, 1 << 20)
                    client.has_read(node, offset)

    def _seek(self, client: Client, partition: NamedPartition, offset: int) -> int:
        process = client.history.process()
        for kind in ("invoke", "ok"):
            self._record(client, partition, kind, process, "seek", {str(client.history.key(*partition)): offset})
        return process

    def _poll(
        self, consumer: Consumer, partition: NamedPartition, process: int, node: str, offset: int, size: int
    ) -> Generator[ClientOperation, Any, tuple[int, int]]:
        """Fetch once from a node, and return the offset after the last record and the high watermark."""
        client = consumer.client
        self._record(client, partition, "invoke", process, "poll", [["poll"]])
        part = yield from consumer.fetch_one(partition, offset, messages.FetchLimits(FETCH_WAIT_MS, 1, size), node)
        is_served = part is not None and not part.error_code
        records = self._checked(partition, bytes(part.records or b""), offset) if is_served else []
        read = {str(client.history.key(*partition)): [[record.offset, text_in_header(record)] for record in records]}
        self._record(client, partition, "ok", process, "poll", [["poll", read]])
        client.world.count("reads that began at a removed record", bool(records) and records[0].offset > offset)
        return records[-1].offset + 1 if records else offset, part.high_watermark if is_served else -1

    def _checked(self, partition: NamedPartition, data: bytes, offset: int) -> list[Record]:
        try:
            records = [record for record, _ in messages.fetched(data, offset)]
        except messages.CorruptBatch as torn:
            if self.model.may_lose(partition):
                return []
            raise Violation("NeverWrongData", f"{partition}: {torn}") from None
        for stored in records:
            if stored[1:] != (sent := self.sent[text_in_header(stored)])[1:]:
                raise Violation("NeverWrongData", f"{partition} has {stored}, sent was {sent}")
        if records and not all(header.count for _, header in scan(data)):
            raise Violation("NoEmptyBatchForConsumers", f"{partition} from offset {offset}")
        return records

    def _record(self, client: Client, partition: NamedPartition, kind: str, process: int, f: str, value: Any) -> None:
        if partition == TABLE:
            self.processes.add(process)
            client.history.add(kind, process, f, value)


def switch_cleanup_policy(client: Client) -> Program:
    """Repeatedly switch `cleanup.policy` of the compacted topic to "delete" and back to "compact"."""
    while client.more() and not client.final:
        yield client.gap()
        for policy in ("delete", "compact"):
            yield from set_topic(client, TABLE[0], "cleanup.policy", policy)
            yield client.pause()


def set_topic(client: Client, topic: str, name: str, value: str) -> Program:
    """Try once to change a setting of a topic."""
    yield from client.request(alteration(TOPIC_RESOURCE, topic, {name: value}), REQUEST_TIMEOUT_MS)


def _fields(record: Record) -> dict[str, Any]:
    """Return what the history checker must know of a record to judge its compaction."""
    return {"key": repr(record.key), "tombstone": record.value is None}
