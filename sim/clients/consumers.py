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
from odradek.sim.clients import words
from odradek.sim.clients.client import RETRIABLE, Client, Program, Sleep, Wish
from odradek.sim.clients.words import Stand, Wants
from odradek.sim.world import Violation
from odradek.sim.world.chance import between

SESSION_GONE = (
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode.INVALID_FETCH_SESSION_EPOCH,
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
)

AS_IT_IS = Wants(0, 1, 1 << 18)
"""The limits of a fetch that returns what is available, without waiting."""


class Session:
    """This is the client's side of a fetch session with one node (KIP-227)."""

    def __init__(self) -> None:
        self.number = 0
        """The session id, or 0 if the node keeps no session."""
        self.epoch = 0
        self.told: dict[NamedPartition, Stand] = {}
        """The position and epochs that the node last received for each partition of the session."""

    def answered(self, number: int) -> None:
        """Advance the epoch after a successful response. `number` is its session id, 0 if the node keeps no session."""
        if self.epoch == 0:
            self.number = number
        self.epoch = self.epoch % 0x7FFFFFFF + 1 if self.number else 0


class Before(NamedTuple):
    """This is what any client knew of a partition when a fetch was sent. The response must not contradict it."""

    high: int
    """The largest high watermark that was reported."""
    start: int
    """The offset up to which the node must have deleted records."""
    epoch: int
    """The newest leader epoch in which the node claimed to be the leader."""


class Consuming:
    """This is the state of a consumer: its positions in some partitions, and a fetch session with each of their
    leaders."""

    def __init__(self, client: Client, model: Model, places: list[NamedPartition]) -> None:
        self.client = client
        self.model = model
        self.positions: dict[NamedPartition, int] = dict.fromkeys(places, 0)
        self.last_epochs: dict[NamedPartition, int] = {}
        """The leader epoch of the last record read."""
        self.process = client.history.process()
        self.sessions: dict[str, Session] = {}
        self.rounds = 0
        self.careful = bool(client.plan.options.get("careful", False))
        """Names leader epochs in its fetches, as consumers do that detect truncation (KIP-320)."""
        self.by_id = bool(client.plan.options.get("by_id", False))
        """Names topics by id (KIP-516)."""
        self.rebalance_log: list[dict[str, Any]] = []
        self.before: dict[NamedPartition, Before] = {}
        self.read: dict[NamedPartition, dict[int, str]] = {place: {} for place in places}
        self.lives: dict[NamedPartition, int] = {place: model.places[place].forgiven for place in places}
        """For each partition, the model's count of forgiven losses as this consumer last saw it (see `_forgive`)."""
        client.guide.care(places)

    def judged(self) -> list[NamedPartition]:
        return [place for place in self.positions if self.model.places[place].judged]

    def key(self, place: NamedPartition) -> int:
        return self.client.history.key(*place)

    def assign(self, from_start: bool) -> None:
        """Record which partitions are read from now on."""
        keys = [self.key(place) for place in self.judged()]
        self.client.history.add("invoke", self.process, "assign", keys, seek_to_beginning=from_start)
        self.client.history.add("ok", self.process, "assign", keys, seek_to_beginning=from_start)

    def seek(self) -> None:
        """Record the current positions."""
        value = {str(self.key(place)): self.positions[place] for place in self.judged()}
        self.client.history.add("invoke", self.process, "seek", value)
        self.client.history.add("ok", self.process, "seek", value)

    # Polling -----------------------------------------------------------------------------------------------------

    def poll(self, wants: Wants) -> Generator[Wish, Any, int]:
        """Fetch once, from the nodes in turn; returns the number of records.  Resets positions that are out of
        range."""
        client = self.client
        places = list(self.positions)
        self.rounds += 1
        node = yield from client.leader(places[self.rounds % len(places)])
        self._forgive()
        session = self.sessions.setdefault(node, Session())
        request, session_positions = self._question(node, session, wants)
        self.before = {partition: self._known(partition, node) for partition in self.positions}
        client.history.add("invoke", self.process, "poll", [["poll"]])
        version = None if self.by_id else words.BY_NAME
        response = yield from client.one(request, wants.max_wait_ms + 8000, version, node)
        client.world.count("client operations")
        if response is None or response.error_code != 0:
            self._no_answer(node, response)
            return 0
        client.world.count("operations acknowledged")
        session.told = session_positions
        session.answered(response.session_id)
        return (yield from self._take(node, response))

    def _known(self, place: NamedPartition, node: str) -> "Before":
        kept = self.model.places[place]
        start = kept.start_asked if self.model.in_sync(place, node) else 0
        return made(Before, (kept.high, start, self.model.leads.get((place, node), -1)))

    def _question(self, node: str, session: Session, wants: Wants) -> tuple[Any, dict[NamedPartition, Stand]]:
        """Return the next request of a session, and the positions that the node will have once it has accepted it."""
        guide = self.client.guide
        if session.epoch == 0:
            session.told = {}
        positions: dict[NamedPartition, Stand] = {}
        for place, at in self.positions.items():
            lead = guide.leads.get(place)
            if lead is not None and lead.node == node:
                epochs = (lead.epoch, self.last_epochs.get(place, -1)) if self.careful else (-1, -1)
                positions[place] = made(Stand, (at, *epochs))
        changed = [(place, stand) for place, stand in positions.items() if session.told.get(place) != stand]
        given_up = [place for place in session.told if place not in positions]
        ids = guide.ids if self.by_id else words.NO_IDS
        return words.fetch(changed, wants, (session.number, session.epoch), given_up, ids), positions

    def _no_answer(self, node: str, answer: Any) -> None:
        """Handle a fetch that failed or got no response: record an empty poll, and drop the session."""
        self._done({})
        if answer is not None and answer.error_code not in SESSION_GONE and answer.error_code not in RETRIABLE:
            raise Violation("FetchAnswers", f"{self.client.name}: {ErrorCode(answer.error_code).name} for a fetch")
        self.client.world.count("fetch session begun anew")
        self.sessions.pop(node, None)

    def _forgive(self) -> None:
        """A power cut lost records that were not durable: positions beyond the loss are invalid."""
        for place in self.positions:
            forgiven = self.model.places[place].forgiven
            if forgiven != self.lives.get(place):
                self.lives[place] = forgiven
                self.positions[place] = 0
                self.last_epochs.pop(place, None)

    # Answers -----------------------------------------------------------------------------------------------------

    def _take(self, node: str, answer: Any) -> Generator[Wish, Any, int]:
        came: dict[NamedPartition, list[tuple[int, str]]] = {}
        lost: list[NamedPartition] = []
        guide = self.client.guide
        for topic in answer.responses:
            name = guide.names.get(bytes(topic.topic_id), "") if self.by_id else topic.topic
            for part in topic.partitions:
                place = (name, part.partition_index)
                if place not in self.sessions[node].told:
                    raise Violation("FetchAnswers", f"{self.client.name} was given {place}, which it does not read")
                if part.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                    lost.append(place)
                elif part.error_code == 0:
                    self._part(node, place, part, came)
                elif part.error_code in RETRIABLE:
                    guide.forget(place)
                else:
                    raise Violation(
                        "FetchAnswers", f"{self.client.name}: {ErrorCode(part.error_code).name} for {place}"
                    )
        self._done(came)
        for place in lost:
            yield from self._reset(place)
        return sum(map(len, came.values()))

    def _part(
        self, node: str, place: NamedPartition, part: Any, came: dict[NamedPartition, list[tuple[int, str]]]
    ) -> None:
        """Check the data of one partition in a fetch response, and add its records to `came`."""
        model = self.model
        kept = model.places[place]
        if self.lives.get(place, 0) != kept.forgiven:
            return
        if kept.forgiven and not model.in_sync(place, node):
            return  # The node may still serve records that all in-sync replicas have lost.
        named = self.sessions[node].told[place].leader_epoch
        leads = self.before[place].epoch
        if 0 <= named < leads:
            raise Violation("FencedByEpoch", f"{node} served {place} for epoch {named}, it leads in {leads}")
        if part.diverging_epoch is not None:
            if not model.beyond:
                raise Violation(
                    "CommittedStable",
                    f"{self.client.name} read up to {self.positions[place]} of {place}, which now diverges from"
                    f" {part.diverging_epoch.end_offset} on",
                )
            self.positions[place] = min(self.positions[place], part.diverging_epoch.end_offset)
            self.last_epochs.pop(place, None)
            return
        model.highs(place, part.high_watermark, self.before[place].high, listed=False)
        if part.records:
            self._records(place, part, came)

    def _records(self, place: NamedPartition, part: Any, came: dict[NamedPartition, list[tuple[int, str]]]) -> None:
        model = self.model
        try:
            records = words.texts(part.records, self.positions[place])
        except words.Torn as torn:
            self.client.world.count("damage seen by a client")
            if not model.beyond:
                raise Violation("NeverWrongData", f"{self.client.name} read from {place}: {torn}") from None
            return
        at, start, read = self.positions[place], self.before[place].start, self.read[place]
        for offset, time_ms, epoch, text in records:
            if offset != at and not model.beyond:
                raise Violation("NoHole", f"{place}: {self.client.name} was given {offset} where {at} is next")
            if offset < at:
                continue  # The disk wrote this batch over another one.  Clients skip offsets that they have read.
            if offset >= part.high_watermark:
                if offset != at and model.beyond:
                    self.client.world.count("damage seen by a client")  # No checksum covers a batch's base offset.
                    return
                raise Violation("ConsistentRead", f"{place}: {offset} read, the high is {part.high_watermark}")
            if offset < start and not model.beyond:
                raise Violation("DeletedStaysDeleted", f"{place} at {offset}: deleted up to {self.before[place]}")
            if text is None:
                value = next(
                    record.value for record, _ in words.fetched(part.records, offset) if record.offset == offset
                )
                raise Violation("NeverWrongData", f"{place} at {offset}: {value!r:.80} was never sent")
            model.read(place, offset, text, time_ms)
            read[offset] = text
            self.positions[place] = at = offset + 1
            self.last_epochs[place] = epoch
            came.setdefault(place, []).append((offset, text))

    def _done(self, came: dict[NamedPartition, list[tuple[int, str]]]) -> None:
        value = {
            str(self.key(partition)): [[offset, text] for offset, text in records]
            for partition, records in came.items()
            if self.model.places[partition].judged
        }
        more = {"rebalance_log": self.rebalance_log} if self.rebalance_log else {}
        self.rebalance_log = []
        self.client.history.add("ok", self.process, "poll", [["poll", value]], **more)

    def _reset(self, place: NamedPartition) -> Generator[Wish, Any, None]:
        """Move a position that is out of range to the log start offset."""
        kept = self.model.places[place]
        if not kept.shrinks and not kept.forgiven and not self.model.beyond:
            raise Violation(
                "PositionStays", f"{self.client.name} at {self.positions[place]} of {place} is out of range"
            )
        self.client.world.count("position reset")
        code, offset = yield from offset_of(self.client, place, words.EARLIEST)
        if code == 0:
            self.positions[place] = offset
            self.last_epochs.pop(place, None)
            self.seek()


def offset_of(client: Client, place: NamedPartition, timestamp: int) -> Generator[Wish, Any, tuple[int, int]]:
    """Return (error code, offset) from ListOffsets for a partition. The error code is -1 if no response came."""
    node = yield from client.leader(place)
    response = yield from client.one(words.list_offsets([place], timestamp), at=node)
    if response is None:
        return -1, -1
    ((_, code, offset),) = words.listed(response)
    if code in RETRIABLE:
        client.guide.forget(place)
    return code, offset


def _places(client: Client) -> list[NamedPartition]:
    return [(topic, index) for topic, count in client.plan.options["topics"] for index in range(count)]


def consumer(client: Client, model: Model) -> Program:
    """Run a consumer that reads its partitions from the start, for `ops` polls. It sometimes rewinds to the start."""
    options = client.plan.options
    consuming = Consuming(client, model, _places(client))
    consuming.assign(from_start=True)
    while client.more():
        client.doing = f"{client.left} polls left of {client.plan.ops}"
        if client.rng.random() < 0.01 * int(options["rewinds"]):
            consuming = Consuming(client, model, _places(client))
            consuming.assign(from_start=True)
        wait = between(client.rng, 0, 0 if client.final else int(options["wait_ms_max"]))
        came = yield from consuming.poll(Wants(wait, int(options["min_bytes"]), int(options["part_bytes"])))
        if not came:
            yield client.gap()


def final_reader(client: Client, model: Model) -> Program:
    """After the faults, read every partition to its high watermark, and check that no acknowledged record is
    missing."""
    client.history.add("info", 0, "final", None)
    places = sorted(model.places)
    consuming = Consuming(client, model, places)
    starts = yield from _positions(client, places, words.EARLIEST)
    ends = yield from final_ends(client, model)
    consuming.assign(from_start=True)
    consuming.positions.update(starts)
    idle = 0
    while idle < 200 and any(consuming.positions[place] < ends[place] for place in places):
        client.doing = "reading " + str([p for p in places if consuming.positions[p] < ends[p]][:3])
        came = yield from consuming.poll(AS_IT_IS)
        for place in places:
            client.has_read(place, consuming.positions[place])
        idle = 0 if came else idle + 1
        if not came:
            yield Sleep(20)
    for place in places:
        kept = model.places[place]
        if consuming.positions[place] >= ends[place]:
            # Retention continues during the read, and may delete records meanwhile.
            start = (yield from _positions(client, [place], words.EARLIEST))[place] if kept.shrinks else starts[place]
            model.whole(place, start, consuming.read[place])
        elif not model.beyond:
            raise Violation("LsoReachesHw", f"{place} cannot be read beyond {consuming.positions[place]}")


def final_ends(client: Client, model: Model) -> Generator[Wish, Any, dict[NamedPartition, int]]:
    """Return the end offset of each partition, and check that it is not below a high watermark that clients have seen.
    The end may still grow, by records for whose commit no client waited."""
    high_watermarks = {place: kept.high for place, kept in model.places.items()}
    ends = yield from _positions(client, sorted(high_watermarks), words.LATEST)
    for place, end in ends.items():
        if not model.beyond and high_watermarks[place] > end:
            raise Violation("HwMonotone", f"{place} ends at {end}, a client was told {high_watermarks[place]}")
    return ends


def _positions(
    client: Client, places: list[NamedPartition], timestamp: int
) -> Generator[Wish, Any, dict[NamedPartition, int]]:
    """Return the offset that ListOffsets gives for each partition. It is 0 if the request keeps failing, as it may
    after damage beyond the fault budget."""
    offsets: dict[NamedPartition, int] = {}
    for partition in places:
        for _ in range(40):
            client.doing = f"asking for the offsets of {partition}"
            code, offset = yield from offset_of(client, partition, timestamp)
            if code == 0:
                offsets[partition] = offset
                break
            yield Sleep(100)
        else:
            offsets[partition] = 0
    return offsets
