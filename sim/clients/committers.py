"""This module simulates a consumer that commits offsets without being a member of the group. Some of its commits have a
retention time.

Invariant: a fetched offset is the last acknowledged one, or one whose commit got no response. An offset is missing only
if it was deleted or may have expired.
"""

from collections.abc import Generator
from itertools import cycle
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.types import MS, Instant
from odradek.core.wire.commits import OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic
from odradek.core.wire.membership import (
    JoinGroupRequest,
    JoinGroupRequestProtocol,
    LeaveGroupRequest,
    MemberIdentity,
    SyncGroupRequest,
    SyncGroupRequestAssignment,
)
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.checkers.owners import Owners
from odradek.sim.clients import words
from odradek.sim.clients.client import ELSEWHERE, RETRIABLE, Client, Program, Sleep, Wish
from odradek.sim.world import Violation
from odradek.sim.world.chance import between, chosen

NOTHING: Final = -1
FOREVER: Final = 1 << 62
RETENTION_SINCE, RETENTION_UNTIL = 2, 4
"""Versions of OffsetCommit that have a retention time."""

CLOCKS_MS: Final = 11_000
"""The maximum difference between the clocks of two nodes, without clock jumps."""

LATE_MS: Final = 15_000
"""A request without a response takes effect within this time, or never: no node pauses for longer."""

SWEPT_MS: Final = 10_000
"""Longer than the interval at which the brokers of a plan expire offsets."""

VISIT_MS: Final = 1_000
VISITED: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.NON_EMPTY_GROUP, ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC)
"""Errors while the member of `visit` still counts as a member."""

SCRIPTED = {"commit": 0.1, "delete": 0.5, "look": 0.9}
"""For each step of a script, the value of the random draw that selects this operation in `committer`."""


class Told(NamedTuple):
    """This is one possible state of a partition's committed offset, as a commit or a deletion has requested it."""

    offset: int
    """The committed offset, or `NOTHING` if there is none."""
    over: Instant = FOREVER
    """The earliest time at which the offset may expire."""
    asked: Instant = 0
    """When the commit or the deletion was requested."""


class Committer:
    """This client commits, deletes and fetches the offsets of a group of its own, and checks what it fetches."""

    def __init__(self, client: Client, model: Model, owners: Owners) -> None:
        options = client.plan.options
        self.client = client
        self.model = model
        self.owners = owners
        self.group = f"{client.name}-alone"
        self.places: list[NamedPartition] = [
            (topic, index) for topic, count in options["topics"] for index in range(count)
        ]
        self.steady = bool(options["steady"])
        """Whether no clock jumps.  Otherwise an offset with a retention time may expire at any time."""
        self.keeps_ms = int(options["keeps_ms"])
        """`offsets.retention.minutes` of the brokers, where a run is long enough for it; else 0."""
        self.slack_ms = 10 if model.alone else CLOCKS_MS
        self.last = dict.fromkeys(self.places, Told(NOTHING))
        self.unsure: dict[NamedPartition, list[Told]] = {partition: [] for partition in self.places}
        """Requests without a response: they may still take effect for a while."""
        self.made = 0
        """The number of commits so far. It is also the offset of the latest commit, so offsets are unique."""
        self.emptied: Instant | None = None
        """The earliest time since which the group may have been empty, or None if it never had a member."""

    def ask(self, body: Any, version: int | None = None) -> Generator[Wish, Any, Any]:
        """Send a request to the coordinator of the group. Returns the response, or None if none came."""
        node = yield from self.client.coordinator(self.group)
        return (yield from self.client.one(body, version=version, at=node))

    def commit(self, place: NamedPartition, keeps_ms: int) -> Generator[Wish, Any, int | None]:
        """Commit a new offset for one partition. Returns the error code, or None if no response came. `keeps_ms` is the
        retention time of the offset; 0 selects the broker's default."""
        self.made += 1
        request = words.commit(words.Membership(self.group, "", -1), {place: self.made})
        version = 9
        if keeps_ms:
            request.retention_time_ms = keeps_ms
            version = between(self.client.rng, RETENTION_SINCE, RETENTION_UNTIL)
        state = Told(self.made, self._over(keeps_ms), self.client.world.now)
        response = yield from self.ask(request, version)
        code = None if response is None else response.topics[0].partitions[0].error_code
        if code == 0 and self.owners.witness is not None:
            self.owners.witness.committed(self.group, "", {place: state.offset})
        self._outcome(place, state, code)
        return code

    def _over(self, keeps_ms: int) -> Instant:
        """The earliest time at which an offset committed now may expire."""
        now = self.client.world.now
        if not keeps_ms and not self.keeps_ms:
            return FOREVER
        if not self.steady:
            return now
        # The default retention time counts from when the group lost its last member, if it had one (KIP-211).
        since = now if keeps_ms or self.emptied is None else self.emptied
        return max(now, since + ((keeps_ms or self.keeps_ms) - self.slack_ms) * MS)

    def visit(self) -> Generator[Wish, Any, None]:
        """Join the group and leave it, so that it is a group that once had members."""
        client, member = self.client, ""
        self.emptied = client.world.now
        while True:
            client.doing = f"visiting {self.group}"
            join = JoinGroupRequest(
                group_id=self.group,
                session_timeout_ms=VISIT_MS,
                rebalance_timeout_ms=VISIT_MS,
                member_id=member,
                protocol_type="consumer",
                protocols=(JoinGroupRequestProtocol(name="range", metadata=words.subscription([])),),
            )
            joined = yield from self.ask(join)
            member = "" if joined is None else joined.member_id
            if joined is not None and joined.error_code == 0:
                part = SyncGroupRequestAssignment(member_id=member, assignment=words.assignment([]))
                sync = SyncGroupRequest(
                    group_id=self.group, generation_id=joined.generation_id, member_id=member, assignments=(part,)
                )
                synced = yield from self.ask(sync)
                yield from self.ask(LeaveGroupRequest(group_id=self.group, members=(MemberIdentity(member_id=member),)))
                if synced is not None and synced.error_code == 0:
                    return
            if joined is not None and joined.error_code in (*ELSEWHERE, ErrorCode.UNKNOWN_MEMBER_ID):
                client.coordinators.pop(self.group, None)
                member = ""
            yield client.pause()

    def delete(self) -> Generator[Wish, Any, None]:
        """Delete the committed offset of a random partition (KIP-496)."""
        partition = chosen(self.client.rng, self.places)
        part = OffsetDeleteRequestPartition(partition_index=partition[1])
        topic = OffsetDeleteRequestTopic(name=partition[0], partitions=(part,))
        state = Told(NOTHING, asked=self.client.world.now)
        response = yield from self.ask(OffsetDeleteRequest(group_id=self.group, topics=(topic,)))
        code = None if response is None else response.error_code or response.topics[0].partitions[0].error_code
        if code == ErrorCode.GROUP_ID_NOT_FOUND:
            for other_partition in self.places:
                self._judge(other_partition, NOTHING)
            return
        self._outcome(partition, state, code)

    def _outcome(self, place: NamedPartition, told: Told, code: int | None) -> None:
        if code == 0:
            self.last[place] = told
            self.unsure[place] = [
                pending for pending in self.unsure[place] if pending.asked > told.asked - LATE_MS * MS
            ]
            self.client.world.count("operations acknowledged")
            return
        self.unsure[place].append(told)
        self._refused(code)

    def _refused(self, code: int | None) -> None:
        if code in ELSEWHERE:
            self.client.coordinators.pop(self.group, None)
        elif code is not None and code not in RETRIABLE and not (self.emptied is not None and code in VISITED):
            raise Violation("GroupAnswers", f"{self.client.name}: {ErrorCode(code).name} for a group without members")

    def look(self) -> Generator[Wish, Any, bool]:
        """Fetch the committed offsets; returns whether there are any."""
        response = yield from self.ask(words.fetch_offsets(self.group, self.places), version=9)
        if response is None:
            return True
        code, offsets = words.offsets_fetched(response)
        if code:
            self._refused(code)
            return True
        for partition, (_, offset) in offsets.items():
            self._judge(partition, offset)
        return any(offset != NOTHING for _, offset in offsets.values())

    def _judge(self, place: NamedPartition, offset: int) -> None:
        if self.model.beyond:
            return
        now, last = self.client.world.now, self.last[place]
        may_be = [last, *self.unsure[place]]
        if offset == NOTHING and any(candidate.offset == NOTHING or candidate.over <= now for candidate in may_be):
            if last.offset != NOTHING:
                self.client.world.count("committed offsets whose time was over")
                self.last[place] = Told(NOTHING)
            return
        if not any(candidate.offset == offset for candidate in may_be):
            raise Violation("CommittedOffsetKept", f"{offset} of {place} in {self.group}, {last.offset} was committed")

    def outlast(self) -> Generator[Wish, Any, None]:
        """Wait until all offsets have expired, and check that they do.  A late commit may restore some."""
        client = self.client
        while True:
            for partition in self.places:
                client.doing = f"committing {partition} in {self.group} for the last time"
                while (yield from self.commit(partition, 0 if self.keeps_ms else 1)) != 0:
                    yield client.pause()
            client.doing = f"waiting until what {self.group} has committed is forgotten"
            until = client.world.now + (self.keeps_ms + SWEPT_MS) * MS
            while client.world.now < until:
                if not (yield from self.look()):
                    client.world.count("groups without members outlived")
                    return
                yield Sleep(500)


def committer(client: Client, model: Model, owners: Owners) -> Program:
    """Run a client that performs `ops` commits, deletions and fetches of offsets. The option `script` gives their
    order, which repeats."""
    script = (SCRIPTED[step] for step in cycle(client.plan.options.get("script", ())))
    consumer = Committer(client, model, owners)
    if client.plan.options["visited"]:
        yield from consumer.visit()
    while client.more():
        client.doing = f"{client.left} left of {client.plan.ops}"
        yield client.gap()
        what = next(script, None) or client.rng.random()
        if what < 0.45:
            keeps_ms = between(client.rng, 300, 8000) if client.rng.random() < 0.5 else 0
            yield from consumer.commit(chosen(client.rng, consumer.places), keeps_ms)
        elif what < 0.55:
            yield from consumer.delete()
        else:
            yield from consumer.look()
        client.world.count("client operations")
    if consumer.steady and model.alone and not model.beyond:
        yield from consumer.outlast()
