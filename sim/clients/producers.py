"""This module has the simulated producers that never retry a batch, and the parts that they share with the idempotent
producer (`idempotent.py`).

Invariant: a record is reported as written only if it was acknowledged. An unknown outcome is reported as unknown, and
ends the logical process in the history.
"""

from collections.abc import Callable, Generator
from typing import Any

from odradek.core.errors import ErrorCode
from odradek.core.types import MS, Instant, made
from odradek.sim.checkers.model import Model, NamedPartition, Payload
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, ClientOperation, Program, SendRequests, Sleep
from odradek.sim.clients.libraries import library_of
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen

STEADY_PAUSE_MS = 20
NOT_WRITTEN = frozenset(
    {
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.MESSAGE_TOO_LARGE,
        ErrorCode.INVALID_RECORD,
        ErrorCode.CORRUPT_MESSAGE,
        ErrorCode.INVALID_TIMESTAMP,
        ErrorCode.RECORD_LIST_TOO_LARGE,
    }
)
"""Errors that guarantee that the batch was not written. After any other error its outcome is unknown."""


class Outgoing:
    """This is a batch that a simulated producer sends to one partition, together with the offset that the broker
    acknowledged, if any."""

    __slots__ = ("base", "data", "partition", "payloads", "producer", "sequence", "texts")

    def __init__(
        self,
        partition: NamedPartition,
        payloads: list[Payload],
        data: bytes,
        sequence: int,
        producer: tuple[int, int] = (-1, -1),
    ) -> None:
        self.partition = partition
        self.payloads = payloads
        self.data = data
        self.sequence = sequence
        self.producer = producer
        """The producer id and the producer epoch of the batch."""
        self.base = -1
        """The base offset that the broker acknowledged, or -1 if no offset can be relied on."""
        self.texts = [payload.text for payload in payloads]


class Producing:
    """This is the state that plain and idempotent producers share. It generates records with unique texts, and writes
    requests and their outcomes to the history."""

    def __init__(self, client: Client, model: Model) -> None:
        self.client = client
        self.model = model
        self.generated = 0
        """The number of records generated so far, which makes the text of each record unique."""
        self.process = client.history.process()
        options = client.plan.options
        self.partitions: list[NamedPartition] = [
            (topic, index) for topic, count in options["topics"] for index in range(count)
        ]
        self.records_max = int(options["records_max"])
        self.pad_max = int(options["pad_max"])
        self.acks = int(options["acks"])
        self.by_id = bool(options.get("by_id", False))
        """Whether requests name topics by id (KIP-516)."""
        self.timeout_ms = int(options.get("patience_ms", 10_000))
        """The request timeout.  After a power cut the connection is not reset, so only this ends the wait."""
        client.metadata.track(self.partitions)
        self.codec = int(options["codec"])
        self.spread_ms = int(options.get("spread_ms", 0))
        """The maximum age of a record when its batch is sent. The timestamps within a batch are random, and in no
        order."""

    def choose_partition(self) -> NamedPartition:
        """Choose the partition of the next batch at random."""
        return chosen(self.client.rng, self.partitions)

    def draw(self, partition: NamedPartition) -> list[Payload]:
        """Generate the payloads of the next batch for a partition, and report them as sent to `Model`, the simulator's
        record of what each partition may contain."""
        rng = self.client.rng
        count = between(rng, 1, self.records_max)
        payloads, times, time_ms = [], {}, self.time_ms
        for _ in range(count):
            self.generated += 1
            text = f"{self.client.name}-{self.generated}"
            payloads.append(made(Payload, (text, between(rng, 0, self.pad_max))))
            times[text] = time_ms - (between(rng, 0, self.spread_ms) if self.spread_ms else 0)
        if len(set(times.values())) > 1:
            self.client.world.count("batches whose records differ in time")
        self.model.send(partition, times)
        return payloads

    @property
    def time_ms(self) -> int:
        """The timestamp of a record that is created now."""
        return EPOCH_WALL_MS + self.client.world.now // MS

    def batch(self, payloads: list[Payload], **more: Any) -> bytes:
        times = [self.model.sent[payload.text][1] for payload in payloads]
        return messages.batch(payloads, times, self.client.name.encode(), compression=self.codec, **more)

    def request(self, batch: Outgoing) -> Any:
        """The Produce request for a batch."""
        topic_id = self.client.metadata.ids.get(batch.partition[0], messages.NO_ID) if self.by_id else messages.NO_ID
        return messages.produce(batch.partition, batch.data, self.acks, topic_id)

    @property
    def version(self) -> int | None:
        if library := library_of(self.client.plan):
            return library.produce_version
        return None if self.by_id else messages.BY_NAME

    def invoke(self, batches: list[Outgoing]) -> None:
        """Record in the clients' history that these batches are being sent. Batches for partitions that the history
        checker does not cover are left out."""
        value = []
        for batch in batches:
            if self._judged(batch):
                key = self._key(batch)
                value += [["send", key, text] for text in batch.texts]
        if value:
            self.client.history.add("invoke", self.process, "send", value)

    def complete(self, kind: str, batches: list[Outgoing]) -> None:
        """Record in the clients' history how the sending of these batches ended: `kind` is "ok", "fail", or "info" for
        an unknown result. After "info", the producer's process id in the history must not be used again."""
        value: list[Any] = []
        for batch in batches:
            if self._judged(batch):
                key = self._key(batch)
                for index, text in enumerate(batch.texts):
                    offset = batch.base + index if batch.base >= 0 else None
                    value.append(["send", key, [offset, text]])
        if value:
            self.client.history.add(kind, self.process, "send", value)
        if kind == "info":
            self.process = self.client.history.process()

    def _judged(self, batch: Outgoing) -> bool:
        return self.model.partitions[batch.partition].judged

    def _key(self, batch: Outgoing) -> int:
        return self.client.history.key(*batch.partition)


def plain(client: Client, model: Model) -> Program:
    """Run a producer that sends each batch once. A batch without a response has an unknown outcome."""
    producing = Producing(client, model)
    while client.more():
        client.activity = f"{client.left} left of {client.plan.ops}"
        yield client.gap()
        yield from _send_once(producing, producing.choose_partition())


def steady(client: Client, model: Model, acked: Callable[[NamedPartition, Instant], None]) -> Program:
    """Run a producer that writes to one partition continuously, and so notices every delay. `acked(partition, sent)` is
    called for each acknowledged record, with the time at which the client first wanted to send it."""
    producing = Producing(client, model)
    partition = producing.partitions[int(client.plan.options["at"])]
    while client.more():
        client.activity = f"{client.left} left of {client.plan.ops}"
        yield client.gap()
        sent = client.world.now
        while not (yield from _send_once(producing, partition)):
            yield Sleep(STEADY_PAUSE_MS)
            sent = client.world.now
        acked(partition, sent)


def _send_once(producing: Producing, partition: NamedPartition) -> Generator[ClientOperation, Any, bool]:
    """Send one batch to the leader of a partition, and return whether it was acknowledged."""
    client, model = producing.client, producing.model
    node = yield from client.leader(partition)
    payloads = producing.draw(partition)
    batch = Outgoing(partition, payloads, producing.batch(payloads), -1)
    producing.invoke([batch])
    since = model.moment(partition)
    requests = ((node, producing.request(batch)),)
    (response,) = yield SendRequests(
        requests, producing.timeout_ms, producing.version, expects_responses=producing.acks != 0
    )
    client.world.count("client operations")
    if response is None:
        producing.complete("info", [batch])
        return False
    result = messages.produced(response)
    if result.error_code == 0:
        committed = producing.acks == -1
        batch.base = result.base_offset
        model.ack(partition, batch.base, batch.texts, since=since, committed=committed, once=False)
        # Under acks=1 the leader alone had it: a power cut may lose it.
        batch.base = batch.base if committed else -1
        producing.complete("ok" if committed else "info", [batch])
        return True
    client.world.count(f"produce refused: {ErrorCode(result.error_code).name}")
    client.metadata.forget(partition)
    producing.complete("fail" if result.error_code in NOT_WRITTEN else "info", [batch])
    return False
