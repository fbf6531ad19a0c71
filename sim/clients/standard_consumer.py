"""The programs of the standard consumers, whose every record is checked against `Model`.

Group membership is not here: `members.py` and `mixed_members.py` use `StandardConsumer` to read their assignments.

Invariant: a position moves only over records and transaction markers that were fetched, whole and in order, or by a
reset that is recorded in the history. At `read_committed`, the records of aborted transactions are checked against the
model too, but are not delivered.
"""

from collections.abc import Generator, Mapping
from typing import Any, Final, NamedTuple

import attrs

from odradek.core.errors import ErrorCode
from odradek.core.types import made
from odradek.core.wire.fetch import FetchRequest
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Companion, Program, SendRequests, Sleep
from odradek.sim.clients.consumer import WITHOUT_WAITING, Consumer
from odradek.sim.clients.fetch_companions import ReadPosition, end_lookups, validations
from odradek.sim.clients.messages import FetchLimits
from odradek.sim.clients.options import ClientOptions, options_of
from odradek.sim.world import Violation
from odradek.sim.world.randomness import between

PRESET: Final = ClientOptions(request_timeout_ms=8000, refreshes_eagerly=False, fetch_sessions=True)
LIST_OFFSETS_TIMEOUT_MS: Final = 10_000
LIST_OFFSETS_TRIES: Final = 40
"""The greatest number of ListOffsets requests, 100 ms apart, with which the final reader looks up one offset."""
SKIPPED: Final = "aborted records skipped in the standard topics"

Delivered = list[tuple[int, str]]
"""The offset and the text of each record that a poll delivers from one partition."""


class KnownBefore(NamedTuple):
    """This is what any client knew of a partition when a fetch was sent. The response must not contradict it."""

    high_watermark: int
    """The largest high watermark that was reported."""
    start: int
    """The offset up to which the node must have deleted records."""
    epoch: int
    """The newest leader epoch in which the node claimed to be the leader."""


class StandardConsumer(Consumer):
    """A consumer with a position in each of some partitions."""

    def __init__(
        self, client: Client, model: Model, partitions: list[NamedPartition], preset: ClientOptions = PRESET
    ) -> None:
        super().__init__(client, preset)
        self.model = model
        self.positions: dict[NamedPartition, int] = dict.fromkeys(partitions, 0)
        self.process = client.history.process()
        self.rounds = 0
        self.rebalance_log: list[dict[str, Any]] = []
        self.before: dict[NamedPartition, KnownBefore] = {}
        self.read: dict[NamedPartition, dict[int, str]] = {partition: {} for partition in partitions}
        """The text of each fetched record by its offset, also if its transaction was aborted."""
        self.losses_seen: dict[NamedPartition, int] = {
            partition: model.partitions[partition].forgiven for partition in partitions
        }
        """For each partition, the number of power cuts that were allowed to lose its acknowledged records, as this
        consumer last saw it. When the number grows, the consumer rewinds the partition."""
        client.metadata.track(partitions)

    def checked_partitions(self) -> list[NamedPartition]:
        return [partition for partition in self.positions if self.model.partitions[partition].judged]

    def key(self, partition: NamedPartition) -> int:
        return self.client.history.key(*partition)

    def assign(self, from_start: bool) -> None:
        """Record in the history which partitions are read from now on."""
        keys = [self.key(partition) for partition in self.checked_partitions()]
        self.client.history.add("invoke", self.process, "assign", keys, seek_to_beginning=from_start)
        self.client.history.add("ok", self.process, "assign", keys, seek_to_beginning=from_start)

    def seek(self) -> None:
        """Record the current positions in the history, as a seek."""
        value = {str(self.key(partition)): self.positions[partition] for partition in self.checked_partitions()}
        self.client.history.add("invoke", self.process, "seek", value)
        self.client.history.add("ok", self.process, "seek", value)

    # Polling -----------------------------------------------------------------------------------------------------

    def poll(self, limits: FetchLimits) -> Generator[ClientOperation, Any, bool]:
        """Fetch once, from the nodes in turn, and return whether that got any records or markers. Resets positions
        that are out of range. A consumer that imitates a library keeps that one's limits, until the faults are over."""
        client = self.client
        if self.options.fetch_limits is not None and not client.final:
            limits = self._within_timeouts(self.options.fetch_limits)
        partitions = list(self.positions)
        self.rounds += 1
        node = yield from self.node_for(partitions[self.rounds % len(partitions)])
        self._forgive()
        offsets = {partition: at for partition, at in self.positions.items() if self.reads_from(node, partition)}
        self.before = {partition: self._known(partition, node) for partition in offsets}
        self._record_poll("invoke", [["poll"]])
        companions = self._draw_companions(node, list(offsets))
        parts = yield from self.fetch(node, offsets, limits, companions)
        client.world.count("client operations")
        client.world.count("operations acknowledged", parts is not None)
        delivered: dict[str, list[list[Any]]] = {}
        out_of_range = []
        for partition, part in (parts or {}).items():
            if part.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                out_of_range.append(partition)
            elif part.error_code == 0:
                records = self._check_partition(node, partition, part)
                if records and self.model.partitions[partition].judged:
                    delivered[str(self.key(partition))] = [list(record) for record in records]
            elif part.error_code not in RETRIABLE:
                raise Violation("FetchAnswers", f"{client.name}: {ErrorCode(part.error_code).name} for {partition}")
        self._record_poll("ok", [["poll", delivered]])
        if any(isinstance(companion.request, FetchRequest) for companion in companions):
            self.forget_session(node)
        has_advanced = any(self.positions[partition] > offset for partition, offset in offsets.items())
        for partition in out_of_range:
            yield from self._reset(partition)
        return has_advanced

    def _draw_companions(self, node: str, partitions: list[NamedPartition]) -> list[Companion]:
        """Draw the requests that are in flight together with the next Fetch. Most fetches have none, so that the
        consumer still reaches the fast path."""
        client = self.client
        if not client.combines() or client.final:
            return []
        led = [partition for partition in partitions if partition not in self.read_replicas]
        match between(client.rng, 0, 7):
            # Only a consumer that names leader epochs cannot have read from a newer leader than the one it knows.
            case 0 | 1 if self.options.sends_leader_epoch:
                read = [partition for partition in led if partition in self.last_epochs]
                positions = {p: ReadPosition(self.positions[p], self.last_epochs[p]) for p in read}
                return validations(client, self.model, positions)
            case 2:
                return end_lookups(client, self.model, node, led, read_committed=self.options.read_committed)
            case 3:
                return self.closing_of_session(node)
        return []

    def _record_poll(self, kind: str, value: list[Any]) -> None:
        more: dict[str, Any] = {}
        if self.model.atomicity is not None and not self.options.read_committed:
            more["isolation"] = "read_uncommitted"
        if kind == "ok" and self.rebalance_log:
            more["rebalance_log"] = self.rebalance_log
            self.rebalance_log = []
        self.client.history.add(kind, self.process, "poll", value, **more)

    def _within_timeouts(self, limits: FetchLimits) -> FetchLimits:
        """Shorten the wait to fit the request timeout, and the session of a member, which sends its heartbeats only
        between two fetches."""
        options = self.client.plan.options
        waits_ms = [options[name] // 3 for name in ("timeout_ms_max", "session_ms") if name in options]
        return limits._replace(max_wait_ms=min([limits.max_wait_ms, *waits_ms]))

    def _known(self, partition: NamedPartition, node: str) -> KnownBefore:
        expected = self.model.partitions[partition]
        start = expected.start_requested if self.model.in_sync(partition, node) else 0
        return made(KnownBefore, (expected.high_watermark, start, self.model.leads.get((partition, node), -1)))

    def _forgive(self) -> None:
        """Rewind each partition in which a power cut has lost records that were not durable, because positions beyond
        the loss are invalid."""
        for partition in self.positions:
            forgiven = self.model.partitions[partition].forgiven
            if forgiven != self.losses_seen.get(partition):
                self.losses_seen[partition] = forgiven
                self.positions[partition] = 0
                self.last_epochs.pop(partition, None)

    # Responses ---------------------------------------------------------------------------------------------------

    def _check_partition(self, node: str, partition: NamedPartition, part: Any) -> Delivered:
        """Check the data of one partition in a fetch response, and return the records that it delivers."""
        model = self.model
        expected = model.partitions[partition]
        if self.losses_seen.get(partition, 0) != expected.forgiven:
            return []
        if expected.forgiven and (partition in self.read_replicas or not model.in_sync(partition, node)):
            return []  # The node may still serve records that the next leader has lost.
        named = self.sessions[node].sent[partition].leader_epoch
        leads = self.before[partition].epoch
        if 0 <= named < leads:
            raise Violation("FencedByEpoch", f"{node} served {partition} for epoch {named}, it leads in {leads}")
        if part.diverging_epoch is not None:
            if not model.may_lose(partition):
                raise Violation(
                    "CommittedStable",
                    f"{self.client.name} read up to {self.positions[partition]} of {partition}, which now diverges from"
                    f" {part.diverging_epoch.end_offset} on",
                )
            self.positions[partition] = min(self.positions[partition], part.diverging_epoch.end_offset)
            self.last_epochs.pop(partition, None)
            return []
        model.check_high_watermark(partition, part.high_watermark, self.before[partition].high_watermark, listed=False)
        position = self.positions[partition]
        records = self._check_records(partition, part) if part.records else []
        if model.atomicity is None or not self.options.read_committed:
            return records
        return self._committed(partition, part, position, records)

    def _committed(self, partition: NamedPartition, part: Any, position: int, records: Delivered) -> Delivered:
        """Return those of the records fetched at `position` that `read_committed` delivers, and check them against
        their transactions."""
        atomicity, stable = self.model.atomicity, part.last_stable_offset
        assert atomicity is not None
        if self.positions[partition] > max(position, stable):
            what = f"{partition} was served up to {self.positions[partition]}, it is stable up to {stable}"
            raise Violation("ReadCommitted", what)
        if stable > self.model.deletions.get(partition, 0):  # DeleteRecords moves it past an open transaction.
            atomicity.stable(partition, stable)
        visible = {record.offset for record in txn_messages.committed(part, position)[0]} if records else set()
        for offset, text in records:
            if offset not in visible:
                self.client.world.count(SKIPPED)
                atomicity.skipped(partition, offset, text)
            elif (partition, text) in atomicity.writers:
                atomicity.read(partition, offset, text)
        return [(offset, text) for offset, text in records if offset in visible]

    def _check_records(self, partition: NamedPartition, part: Any) -> Delivered:
        """Check the fetched records of a partition against the model, and move the position past them."""
        model = self.model
        checked: Delivered = []
        try:
            records = messages.texts(part.records, self.positions[partition])
        except messages.CorruptBatch as torn:
            self.client.world.count("damage seen by a client")
            if not model.may_lose(partition):
                raise Violation("NeverWrongData", f"{self.client.name} read from {partition}: {torn}") from None
            return []
        at, start, read = self.positions[partition], self.before[partition].start, self.read[partition]
        for offset, time_ms, epoch, text in records:
            if offset != at and not model.may_lose(partition, min(offset, at)):
                raise Violation("NoHole", f"{partition}: {self.client.name} was given {offset} where {at} is next")
            if offset < at:
                continue  # The disk wrote this batch over another one.  Clients skip offsets that they have read.
            if offset >= part.high_watermark:
                if offset != at and model.may_lose(partition):
                    self.client.world.count("damage seen by a client")  # No checksum covers a batch's base offset.
                    break
                raise Violation("ConsistentRead", f"{partition}: {offset} read, the high is {part.high_watermark}")
            if offset < start and not model.may_lose(partition, offset):
                raise Violation(
                    "DeletedStaysDeleted", f"{partition} at {offset}: deleted up to {self.before[partition]}"
                )
            if text is None or (text == messages.MARKER and model.atomicity is None):
                value = next(
                    record.value for record, _ in messages.fetched(part.records, offset) if record.offset == offset
                )
                raise Violation("NeverWrongData", f"{partition} at {offset}: {value!r:.80} was never sent")
            if text != messages.MARKER:
                model.read(partition, offset, text, time_ms)
                read[offset] = text
                checked.append((offset, text))
            self.positions[partition] = at = offset + 1
            self.last_epochs[partition] = epoch
        return checked

    def _reset(self, partition: NamedPartition) -> Generator[ClientOperation, Any]:
        """Move a position that is out of range to the log start offset."""
        expected = self.model.partitions[partition]
        if not expected.shrinks and not expected.was_exposed and not self.model.may_lose(partition):
            raise Violation(
                "PositionStays", f"{self.client.name} at {self.positions[partition]} of {partition} is out of range"
            )
        self.client.world.count("position reset")
        code, offset = yield from offset_of(self.client, partition, messages.EARLIEST)
        if code == 0:
            self.positions[partition] = offset
            self.last_epochs.pop(partition, None)
            self.seek()


def offset_of(
    client: Client, partition: NamedPartition, timestamp: int
) -> Generator[ClientOperation, Any, tuple[int, int]]:
    """Return (error code, offset) from ListOffsets for a partition. The error code is -1 if no response came."""
    results = yield from offsets_of(client, {partition: timestamp})
    return results[partition]


def offsets_of(
    client: Client, timestamps: Mapping[NamedPartition, int]
) -> Generator[ClientOperation, Any, dict[NamedPartition, tuple[int, int]]]:
    """Look up a timestamp in each of these partitions, all at the leader of the first. Returns the result of
    `offset_of` for each."""
    partitions = list(timestamps)
    node = yield from client.leader(partitions[0])
    divided = client.divide_among_requests(partitions)
    requests = [
        messages.list_offsets_at({partition: timestamps[partition] for partition in named}) for named in divided
    ]
    responses = yield from client.send(SendRequests(tuple((node, body) for body in requests), LIST_OFFSETS_TIMEOUT_MS))
    results = dict.fromkeys(partitions, (-1, -1))
    for named, response in zip(divided, responses, strict=True):
        listed = [] if response is None else messages.listed(response)
        if response is not None and sorted(partition for partition, _, _ in listed) != sorted(named):
            raise Violation("EndOffsetIsServed", f"{client.name} asked {node} for {named}, and got {listed}")
        for partition, code, offset in listed:
            results[partition] = (code, offset)
            if code in RETRIABLE:
                client.metadata.forget(partition)
    return results


def consume(client: Client, model: Model, preset: ClientOptions = PRESET) -> Program:
    """Read the client's partitions from the start, for `ops` polls. The option `rewinds` is the percentage of polls
    before which it starts again, and `wait_ms_max`, `min_bytes` and `part_bytes` limit its fetches."""
    options = {"rewinds": 0, "wait_ms_max": 200, "min_bytes": 1, "part_bytes": 4000} | client.plan.options

    def from_the_start() -> StandardConsumer:
        consumer = StandardConsumer(client, model, options_of(client.plan, preset).partitions, preset)
        consumer.assign(from_start=True)
        return consumer

    consumer = from_the_start()
    while client.more():
        client.activity = f"{client.left} polls left of {client.plan.ops}"
        if client.rng.random() < 0.01 * options["rewinds"]:
            consumer = from_the_start()
        wait_ms = between(client.rng, 0, 0 if client.final else options["wait_ms_max"])
        if not (yield from consumer.poll(FetchLimits(wait_ms, options["min_bytes"], options["part_bytes"]))):
            yield client.gap()


def final_reader(client: Client, model: Model) -> Program:
    """After the faults, read every partition to its high watermark, and check that no acknowledged record is
    missing."""
    client.history.add("info", 0, "final", None)
    partitions = sorted(model.partitions)
    preset = attrs.evolve(PRESET, read_committed=model.atomicity is not None)
    consumer = StandardConsumer(client, model, partitions, preset)
    starts = {}
    for partition in partitions:
        starts[partition] = yield from _log_start(client, partition)
    ends = yield from final_ends(client, model)
    consumer.assign(from_start=True)
    consumer.positions.update(starts)
    idle = 0
    while idle < 200 and any(consumer.positions[partition] < ends[partition] for partition in partitions):
        client.activity = "reading " + str([p for p in partitions if consumer.positions[p] < ends[p]][:3])
        received = yield from consumer.poll(WITHOUT_WAITING)
        for topic_partition in partitions:
            client.has_read(topic_partition, consumer.positions[topic_partition])
        idle = 0 if received else idle + 1
        if not received:
            yield Sleep(20)
    for topic_partition in partitions:
        expected = model.partitions[topic_partition]
        if consumer.positions[topic_partition] >= ends[topic_partition]:
            # Retention continues during the read, and may delete records meanwhile.
            start = (yield from _log_start(client, topic_partition)) if expected.shrinks else starts[topic_partition]
            model.check_complete(topic_partition, start, consumer.read[topic_partition])
        elif not model.may_be_unreadable(topic_partition):
            raise Violation(
                "LsoReachesHw", f"{topic_partition} cannot be read beyond {consumer.positions[topic_partition]}"
            )


def final_ends(client: Client, model: Model) -> Generator[ClientOperation, Any, dict[NamedPartition, int]]:
    """Return the end offset of each partition, and check that it is not below a high watermark that clients have seen.
    The end may still grow, by records for whose commit no client waited. If ListOffsets keeps failing for a partition
    that may be empty or unreadable, its end is given as 0."""
    high_watermarks = {partition: expected.high_watermark for partition, expected in model.partitions.items()}
    ends: dict[NamedPartition, int | None] = {}
    for partition in sorted(high_watermarks):
        ends[partition] = yield from _list_offset(client, partition, messages.LATEST)
    for partition, end in ends.items():
        seen = high_watermarks[partition]
        if seen == 0 or model.may_be_unreadable(partition):
            continue
        if end is None:
            raise Violation("EndOffsetIsServed", f"ListOffsets for {partition} has failed {LIST_OFFSETS_TRIES} times")
        if end < seen:
            raise Violation(
                "HwMonotone", f"{partition} ends at {end}, below the high watermark {seen} that a client saw"
            )
    return {partition: end or 0 for partition, end in ends.items()}


def _log_start(client: Client, partition: NamedPartition) -> Generator[ClientOperation, Any, int]:
    """Return the log start offset of a partition, or 0 if no node reports it."""
    return (yield from _list_offset(client, partition, messages.EARLIEST)) or 0


def _list_offset(
    client: Client, partition: NamedPartition, timestamp: int
) -> Generator[ClientOperation, Any, int | None]:
    """Return the offset that ListOffsets gives for a partition. Return None if the request keeps failing, as it may
    after damage beyond the fault budget."""
    for _ in range(LIST_OFFSETS_TRIES):
        client.activity = f"asking for the offsets of {partition}"
        code, offset = yield from offset_of(client, partition, timestamp)
        if code == 0:
            return offset
        yield Sleep(100)
    return None
