"""This module simulates consumers with manually assigned partitions. They use fetch sessions and long polls, and check
every record that they read against the model.

Group membership is not here: the members in `members.py` use `Consuming` to read their assignments.

Invariant: a position moves only over records that were read, whole and in order, or by a reset that is recorded in the
history.
"""

from collections.abc import Generator
from typing import Any, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.types import made
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.libraries import library_of
from odradek.sim.clients.messages import FetchLimits, FetchPosition
from odradek.sim.world import Violation
from odradek.sim.world.randomness import between

NO_SESSION = (0, -1)
"""The session id and epoch of a fetch that wants no session."""

SESSION_GONE = (
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode.INVALID_FETCH_SESSION_EPOCH,
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
)

WITHOUT_WAITING = FetchLimits(0, 1, 1 << 18)
"""The limits of a fetch that returns what is available, without waiting."""

LIST_OFFSETS_TRIES = 40
"""The greatest number of ListOffsets requests, 100 ms apart, with which the final reader looks up one offset."""


class Session:
    """This is the client's side of a fetch session with one node (KIP-227)."""

    def __init__(self) -> None:
        self.number = 0
        """The session id, or 0 if the node keeps no session."""
        self.epoch = 0
        self.sent: dict[NamedPartition, FetchPosition] = {}
        """The position and epochs that the node last received for each partition of the session."""

    def on_response(self, number: int) -> None:
        """Advance the epoch after a successful response. `number` is its session id, 0 if the node keeps no session."""
        if self.epoch == 0:
            self.number = number
        self.epoch = self.epoch % 0x7FFFFFFF + 1 if self.number else 0


class KnownBefore(NamedTuple):
    """This is what any client knew of a partition when a fetch was sent. The response must not contradict it."""

    high_watermark: int
    """The largest high watermark that was reported."""
    start: int
    """The offset up to which the node must have deleted records."""
    epoch: int
    """The newest leader epoch in which the node claimed to be the leader."""


class Consuming:
    """This is the state of a consumer: its positions in some partitions, and a fetch session with each of their
    leaders."""

    def __init__(self, client: Client, model: Model, partitions: list[NamedPartition]) -> None:
        self.client = client
        self.model = model
        self.positions: dict[NamedPartition, int] = dict.fromkeys(partitions, 0)
        self.last_epochs: dict[NamedPartition, int] = {}
        """The leader epoch of the last record read."""
        self.process = client.history.process()
        self.sessions: dict[str, Session] = {}
        self.rounds = 0
        self.sends_epochs = bool(client.plan.options.get("careful", False))
        """Whether fetches name leader epochs, as those of consumers that detect truncation do (KIP-320)."""
        self.by_id = bool(client.plan.options.get("by_id", False))
        """Whether fetches name topics by id (KIP-516)."""
        self.library = library_of(client.plan)
        self.rebalance_log: list[dict[str, Any]] = []
        self.before: dict[NamedPartition, KnownBefore] = {}
        self.read: dict[NamedPartition, dict[int, str]] = {partition: {} for partition in partitions}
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

    def poll(self, limits: FetchLimits) -> Generator[ClientOperation, Any, int]:
        """Fetch once, from the nodes in turn; returns the number of records.  Resets positions that are out of
        range. A consumer that imitates a library keeps that one's limits, until the faults are over."""
        client = self.client
        version = None if self.by_id else messages.BY_NAME
        if self.library is not None:
            version = self.library.fetch_version
            limits = limits if client.final else self._within_timeouts(self.library.fetch_limits)
        partitions = list(self.positions)
        self.rounds += 1
        node = yield from client.leader(partitions[self.rounds % len(partitions)])
        self._forgive()
        session = self.sessions.setdefault(node, Session())
        request, session_positions = self._next_request(node, session, limits)
        self.before = {partition: self._known(partition, node) for partition in self.positions}
        client.history.add("invoke", self.process, "poll", [["poll"]])
        response = yield from client.request(request, limits.max_wait_ms + 8000, version, node)
        client.world.count("client operations")
        if response is None or response.error_code != 0:
            self._on_failure(node, response)
            return 0
        client.world.count("operations acknowledged")
        session.sent = session_positions
        session.on_response(response.session_id)
        return (yield from self._on_response(node, response))

    def _within_timeouts(self, limits: FetchLimits) -> FetchLimits:
        """Shorten the wait to fit the request timeout, and the session of a member, which sends its heartbeats only
        between two fetches."""
        options = self.client.plan.options
        waits_ms = [options[name] // 3 for name in ("timeout_ms_max", "session_ms") if name in options]
        return limits._replace(max_wait_ms=min([limits.max_wait_ms, *waits_ms]))

    def _known(self, partition: NamedPartition, node: str) -> "KnownBefore":
        expected = self.model.partitions[partition]
        start = expected.start_requested if self.model.in_sync(partition, node) else 0
        return made(KnownBefore, (expected.high_watermark, start, self.model.leads.get((partition, node), -1)))

    def _next_request(
        self, node: str, session: Session, limits: FetchLimits
    ) -> tuple[Any, dict[NamedPartition, FetchPosition]]:
        """Return the next request of a session, and the positions that the node will have once it has accepted it."""
        guide = self.client.metadata
        if session.epoch == 0:
            session.sent = {}
        positions: dict[NamedPartition, FetchPosition] = {}
        for partition, at in self.positions.items():
            lead = guide.leaders.get(partition)
            if lead is not None and lead.node == node:
                last_epoch = -1 if self.library else self.last_epochs.get(partition, -1)
                epochs = (lead.epoch, last_epoch) if self.sends_epochs else (-1, -1)
                positions[partition] = made(FetchPosition, (at, *epochs))
        changed = [
            (partition, position)
            for partition, position in positions.items()
            if session.sent.get(partition) != position
        ]
        forgotten = [partition for partition in session.sent if partition not in positions]
        ids = guide.ids if self.by_id else messages.NO_IDS
        has_sessions = self.library is None or self.library.has_fetch_sessions
        session_fields = (session.number, session.epoch) if has_sessions else NO_SESSION
        return messages.fetch(changed, limits, session_fields, forgotten, ids), positions

    def _on_failure(self, node: str, response: Any) -> None:
        """Handle a fetch that failed or got no response: record an empty poll, and drop the session."""
        self._done({})
        if response is not None and response.error_code not in SESSION_GONE and response.error_code not in RETRIABLE:
            raise Violation("FetchAnswers", f"{self.client.name}: {ErrorCode(response.error_code).name} for a fetch")
        self.client.world.count("fetch session begun anew")
        self.sessions.pop(node, None)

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

    def _on_response(self, node: str, response: Any) -> Generator[ClientOperation, Any, int]:
        received: dict[NamedPartition, list[tuple[int, str]]] = {}
        lost: list[NamedPartition] = []
        guide = self.client.metadata
        for topic in response.responses:
            name = guide.names.get(bytes(topic.topic_id), "") if self.by_id else topic.topic
            for part in topic.partitions:
                partition = (name, part.partition_index)
                if partition not in self.sessions[node].sent:
                    raise Violation("FetchAnswers", f"{self.client.name} was given {partition}, which it does not read")
                if part.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                    lost.append(partition)
                elif part.error_code == 0:
                    self._check_partition(node, partition, part, received)
                elif part.error_code in RETRIABLE:
                    guide.forget(partition)
                else:
                    raise Violation(
                        "FetchAnswers", f"{self.client.name}: {ErrorCode(part.error_code).name} for {partition}"
                    )
        self._done(received)
        for partition in lost:
            yield from self._reset(partition)
        return sum(map(len, received.values()))

    def _check_partition(
        self, node: str, partition: NamedPartition, part: Any, received: dict[NamedPartition, list[tuple[int, str]]]
    ) -> None:
        """Check the data of one partition in a fetch response, and add its records to `received`."""
        model = self.model
        expected = model.partitions[partition]
        if self.losses_seen.get(partition, 0) != expected.forgiven:
            return
        if expected.forgiven and not model.in_sync(partition, node):
            return  # The node may still serve records that all in-sync replicas have lost.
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
            return
        model.check_high_watermark(partition, part.high_watermark, self.before[partition].high_watermark, listed=False)
        if part.records:
            self._records(partition, part, received)

    def _records(
        self, partition: NamedPartition, part: Any, received: dict[NamedPartition, list[tuple[int, str]]]
    ) -> None:
        model = self.model
        try:
            records = messages.texts(part.records, self.positions[partition])
        except messages.CorruptBatch as torn:
            self.client.world.count("damage seen by a client")
            if not model.may_lose(partition):
                raise Violation("NeverWrongData", f"{self.client.name} read from {partition}: {torn}") from None
            return
        at, start, read = self.positions[partition], self.before[partition].start, self.read[partition]
        for offset, time_ms, epoch, text in records:
            if offset != at and not model.may_lose(partition, min(offset, at)):
                raise Violation("NoHole", f"{partition}: {self.client.name} was given {offset} where {at} is next")
            if offset < at:
                continue  # The disk wrote this batch over another one.  Clients skip offsets that they have read.
            if offset >= part.high_watermark:
                if offset != at and model.may_lose(partition):
                    self.client.world.count("damage seen by a client")  # No checksum covers a batch's base offset.
                    return
                raise Violation("ConsistentRead", f"{partition}: {offset} read, the high is {part.high_watermark}")
            if offset < start and not model.may_lose(partition, offset):
                raise Violation(
                    "DeletedStaysDeleted", f"{partition} at {offset}: deleted up to {self.before[partition]}"
                )
            if text is None:
                value = next(
                    record.value for record, _ in messages.fetched(part.records, offset) if record.offset == offset
                )
                raise Violation("NeverWrongData", f"{partition} at {offset}: {value!r:.80} was never sent")
            model.read(partition, offset, text, time_ms)
            read[offset] = text
            self.positions[partition] = at = offset + 1
            self.last_epochs[partition] = epoch
            received.setdefault(partition, []).append((offset, text))

    def _done(self, received: dict[NamedPartition, list[tuple[int, str]]]) -> None:
        value = {
            str(self.key(partition)): [[offset, text] for offset, text in records]
            for partition, records in received.items()
            if self.model.partitions[partition].judged
        }
        more = {"rebalance_log": self.rebalance_log} if self.rebalance_log else {}
        self.rebalance_log = []
        self.client.history.add("ok", self.process, "poll", [["poll", value]], **more)

    def _reset(self, partition: NamedPartition) -> Generator[ClientOperation, Any, None]:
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
    node = yield from client.leader(partition)
    response = yield from client.request(messages.list_offsets([partition], timestamp), at=node)
    if response is None:
        return -1, -1
    ((_, code, offset),) = messages.listed(response)
    if code in RETRIABLE:
        client.metadata.forget(partition)
    return code, offset


def _partitions(client: Client) -> list[NamedPartition]:
    return [(topic, index) for topic, count in client.plan.options["topics"] for index in range(count)]


def consumer(client: Client, model: Model) -> Program:
    """Run a consumer that reads its partitions from the start, for `ops` polls. It sometimes rewinds to the start."""
    options = client.plan.options
    consuming = Consuming(client, model, _partitions(client))
    consuming.assign(from_start=True)
    while client.more():
        client.activity = f"{client.left} polls left of {client.plan.ops}"
        if client.rng.random() < 0.01 * int(options["rewinds"]):
            consuming = Consuming(client, model, _partitions(client))
            consuming.assign(from_start=True)
        wait = between(client.rng, 0, 0 if client.final else int(options["wait_ms_max"]))
        received = yield from consuming.poll(FetchLimits(wait, int(options["min_bytes"]), int(options["part_bytes"])))
        if not received:
            yield client.gap()


def final_reader(client: Client, model: Model) -> Program:
    """After the faults, read every partition to its high watermark, and check that no acknowledged record is
    missing."""
    client.history.add("info", 0, "final", None)
    partitions = sorted(model.partitions)
    consuming = Consuming(client, model, partitions)
    starts = {}
    for partition in partitions:
        starts[partition] = yield from _log_start(client, partition)
    ends = yield from final_ends(client, model)
    consuming.assign(from_start=True)
    consuming.positions.update(starts)
    idle = 0
    while idle < 200 and any(consuming.positions[partition] < ends[partition] for partition in partitions):
        client.activity = "reading " + str([p for p in partitions if consuming.positions[p] < ends[p]][:3])
        received = yield from consuming.poll(WITHOUT_WAITING)
        for topic_partition in partitions:
            client.has_read(topic_partition, consuming.positions[topic_partition])
        idle = 0 if received else idle + 1
        if not received:
            yield Sleep(20)
    for topic_partition in partitions:
        expected = model.partitions[topic_partition]
        if consuming.positions[topic_partition] >= ends[topic_partition]:
            # Retention continues during the read, and may delete records meanwhile.
            start = (yield from _log_start(client, topic_partition)) if expected.shrinks else starts[topic_partition]
            model.check_complete(topic_partition, start, consuming.read[topic_partition])
        elif not model.may_be_unreadable(topic_partition):
            raise Violation(
                "LsoReachesHw", f"{topic_partition} cannot be read beyond {consuming.positions[topic_partition]}"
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
