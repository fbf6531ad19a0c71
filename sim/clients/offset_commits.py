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
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from odradek.core.wire.membership import (
    JoinGroupRequest,
    JoinGroupRequestProtocol,
    LeaveGroupRequest,
    MemberIdentity,
    SyncGroupRequest,
    SyncGroupRequestAssignment,
)
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.checkers.owners import Owners
from odradek.sim.clients import messages
from odradek.sim.clients.client import (
    COORDINATOR_MOVED,
    RETRIABLE,
    Client,
    ClientOperation,
    Program,
    SendRequests,
    Sleep,
)
from odradek.sim.clients.options import options_of
from odradek.sim.world import Violation
from odradek.sim.world.randomness import between, chosen

NO_OFFSET: Final = -1
FOREVER: Final = 1 << 62
BY_NAME: Final = 9
"""The highest version of OffsetCommit and OffsetFetch that names topics by their names."""
REQUEST_TIMEOUT_MS: Final = 10_000
IN_FLIGHT_MAX: Final = 2
"""The most commits, and the most fetches, that are in flight together."""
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
"""The errors that are expected while the group still has the temporary member with which `OffsetCommitter.visit` joined
it."""

SCRIPTED = {"commit": 0.1, "delete": 0.5, "look": 0.9}
"""The function `committer` normally chooses each operation by a random number. If the option `script` lists the
operations instead, this table gives the number that selects each."""


class OffsetState(NamedTuple):
    """This is one possible state of a partition's committed offset, as a commit or a deletion has requested it."""

    offset: int
    """The committed offset, or `NO_OFFSET` if there is none."""
    expires_at: Instant = FOREVER
    """The earliest time at which the offset may expire."""
    requested_at: Instant = 0
    """When the commit or the deletion was requested."""


class Commit(NamedTuple):
    """An OffsetCommit request with its version, and the state that it gives each of its partitions."""

    request: OffsetCommitRequest
    version: int
    state: OffsetState


class OffsetCommitter:
    """This client commits, deletes and fetches the offsets of a group of its own, and checks what it fetches."""

    def __init__(self, client: Client, model: Model, owners: Owners) -> None:
        options = client.plan.options
        self.client = client
        self.model = model
        self.owners = owners
        self.group = f"{client.name}-alone"
        self.partitions = options_of(client.plan).partitions
        self.steady = bool(options["steady"])
        """True if no node's clock jumps in this run. If one does, an offset with a retention time may expire at any
        time."""
        self.retention_ms = 0 if options.get("keeps_overdue") else int(options["keeps_ms"])
        """The milliseconds after which the brokers expire an offset, or 0 if they do not within the run."""
        self.overdue_after_ms = int(options["keeps_ms"]) - self.retention_ms
        """The brokers' `offsets.retention.minutes` in milliseconds if they keep overdue offsets, otherwise 0."""
        self.slack_ms = 10 if model.alone else CLOCKS_MS
        self.last = dict.fromkeys(self.partitions, OffsetState(NO_OFFSET))
        self.in_doubt: dict[NamedPartition, list[OffsetState]] = {partition: [] for partition in self.partitions}
        """By partition, the results of the requests that got no response. These requests may still take effect for a
        while."""
        self.commits = 0
        """The number of commits so far. It is also the offset of the latest commit, so offsets are unique."""
        self.empty_since: Instant | None = None
        """The earliest time since which the group may have been empty, or None if it never had a member."""

    def request(self, body: Any, version: int | None = None) -> Generator[ClientOperation, Any, Any]:
        """Send a request to the coordinator of the group. Returns the response, or None if none came."""
        node = yield from self.client.coordinator(self.group)
        return (yield from self.client.request(body, version=version, at=node))

    def commit(self, partition: NamedPartition, retention_ms: int) -> Generator[ClientOperation, Any, int | None]:
        """Commit a new offset for one partition, and return the error code, or None if no response came. `retention_ms`
        is the retention time of the offset; 0 selects the broker's default."""
        request, version, state = self._next_commit([partition], retention_ms)
        response = yield from self.request(request, version)
        return self._on_commit([partition], state, response)[partition]

    def commit_at_once(self, retention_ms: int) -> Generator[ClientOperation, Any]:
        """Send commits for several partitions without waiting in between, as a consumer does that commits
        asynchronously. Fetches may follow them, and must see the last commit."""
        client, rng = self.client, self.client.rng
        node = yield from client.coordinator(self.group)
        counts = [between(rng, 1, len(self.partitions)) for _ in range(between(rng, 1, IN_FLIGHT_MAX))]
        named = [rng.sample(self.partitions, count) for count in counts]
        commits = [self._next_commit(partitions, retention_ms) for partitions in named]
        fetches = [messages.fetch_offsets(self.group, self.partitions, grouped=True)] * between(rng, 0, IN_FLIGHT_MAX)
        bodies = tuple((node, request) for request in (*[commit.request for commit in commits], *fetches))
        versions = (*[commit.version for commit in commits], *[BY_NAME] * len(fetches))
        responses = yield from client.send(SendRequests(bodies, REQUEST_TIMEOUT_MS, versions=versions))
        for partitions, commit, response in zip(named, commits, responses[: len(commits)], strict=True):
            self._on_commit(partitions, commit.state, response)
        for response in responses[len(commits) :]:
            self._on_fetch(response)

    def _next_commit(self, partitions: list[NamedPartition], retention_ms: int) -> Commit:
        """Build the request that commits a new offset for each of these partitions."""
        self.commits += 1
        offsets = dict.fromkeys(partitions, self.commits)
        request = messages.commit(messages.Membership(self.group, "", -1), offsets, grouped=True)
        version = BY_NAME
        if retention_ms:
            request.retention_time_ms = retention_ms
            version = between(self.client.rng, RETENTION_SINCE, RETENTION_UNTIL)
        return Commit(
            request, version, OffsetState(self.commits, self._earliest_expiry(retention_ms), self.client.world.now)
        )

    def _on_commit(
        self, partitions: list[NamedPartition], state: OffsetState, response: Any
    ) -> dict[NamedPartition, int | None]:
        """Note the outcome of a commit, and return the error code of each partition, or None without a response."""
        codes: dict[NamedPartition, int | None] = dict.fromkeys(partitions)
        for topic in () if response is None else response.topics:
            codes |= {(topic.name, part.partition_index): part.error_code for part in topic.partitions}
        if response is not None and (len(codes) > len(partitions) or None in codes.values()):
            raise Violation("GroupAnswers", f"{self.client.name} committed {partitions}, and got {response}")
        for partition, code in codes.items():
            if code == 0 and self.owners.witness is not None:
                self.owners.witness.committed(self.group, "", {partition: state.offset})
            self._outcome(partition, state, code)
        return codes

    def _earliest_expiry(self, retention_ms: int) -> Instant:
        """The earliest time at which an offset committed now may expire."""
        now = self.client.world.now
        if not retention_ms and not self.retention_ms:
            return FOREVER
        if not self.steady:
            return now
        # The default retention time counts from when the group lost its last member, if it had one (KIP-211).
        since = now if retention_ms or self.empty_since is None else self.empty_since
        return max(now, since + ((retention_ms or self.retention_ms) - self.slack_ms) * MS)

    def visit(self) -> Generator[ClientOperation, Any]:
        """Join the group and leave it, so that it is a group that once had members."""
        client, member = self.client, ""
        self.empty_since = client.world.now
        while True:
            client.activity = f"visiting {self.group}"
            join = JoinGroupRequest(
                group_id=self.group,
                session_timeout_ms=VISIT_MS,
                rebalance_timeout_ms=VISIT_MS,
                member_id=member,
                protocol_type="consumer",
                protocols=(JoinGroupRequestProtocol(name="range", metadata=consumer_protocol.subscription([])),),
            )
            joined = yield from self.request(join)
            member = "" if joined is None else joined.member_id
            if joined is not None and joined.error_code == 0:
                part = SyncGroupRequestAssignment(member_id=member, assignment=consumer_protocol.assignment([]))
                sync = SyncGroupRequest(
                    group_id=self.group, generation_id=joined.generation_id, member_id=member, assignments=(part,)
                )
                synced = yield from self.request(client.with_protocol(sync))
                yield from self.request(
                    LeaveGroupRequest(group_id=self.group, members=(MemberIdentity(member_id=member),))
                )
                if synced is not None and synced.error_code == 0:
                    return
            if joined is not None and joined.error_code in (*COORDINATOR_MOVED, ErrorCode.UNKNOWN_MEMBER_ID):
                client.coordinators.pop(self.group, None)
                member = ""
            yield client.pause()

    def delete(self) -> Generator[ClientOperation, Any]:
        """Delete the committed offset of a random partition (KIP-496)."""
        partition = chosen(self.client.rng, self.partitions)
        part = OffsetDeleteRequestPartition(partition_index=partition[1])
        topic = OffsetDeleteRequestTopic(name=partition[0], partitions=(part,))
        state = OffsetState(NO_OFFSET, requested_at=self.client.world.now)
        response = yield from self.request(OffsetDeleteRequest(group_id=self.group, topics=(topic,)))
        code = None if response is None else response.error_code or response.topics[0].partitions[0].error_code
        if code == ErrorCode.GROUP_ID_NOT_FOUND:
            for other_partition in self.partitions:
                self._check(other_partition, NO_OFFSET)
            return
        self._outcome(partition, state, code)

    def _outcome(self, partition: NamedPartition, state: OffsetState, code: int | None) -> None:
        if code == 0:
            self.last[partition] = state
            self.in_doubt[partition] = [
                pending
                for pending in self.in_doubt[partition]
                if pending.requested_at > state.requested_at - LATE_MS * MS
            ]
            self.client.world.count("operations acknowledged")
            return
        self.in_doubt[partition].append(state)
        self._refused(code)

    def _refused(self, code: int | None) -> None:
        if code in COORDINATOR_MOVED:
            self.client.coordinators.pop(self.group, None)
        elif code is not None and code not in RETRIABLE and not (self.empty_since is not None and code in VISITED):
            raise Violation("GroupAnswers", f"{self.client.name}: {ErrorCode(code).name} for a group without members")

    def fetch(self) -> Generator[ClientOperation, Any, bool]:
        """Fetch the committed offsets; returns whether there are any."""
        response = yield from self.request(messages.fetch_offsets(self.group, self.partitions), version=BY_NAME)
        return self._on_fetch(response)

    def _on_fetch(self, response: Any) -> bool:
        """Check the offsets in a response. Returns False if it shows that there are none."""
        if response is None:
            return True
        code, offsets = messages.offsets_fetched(response)
        if code:
            self._refused(code)
            return True
        for partition, (_, offset) in offsets.items():
            self._check(partition, offset)
        return any(offset != NO_OFFSET for _, offset in offsets.values())

    def _check(self, partition: NamedPartition, offset: int) -> None:
        if self.model.beyond:
            return
        now, last = self.client.world.now, self.last[partition]
        possible = [last, *self.in_doubt[partition]]
        if offset == NO_OFFSET and any(
            candidate.offset == NO_OFFSET or candidate.expires_at <= now for candidate in possible
        ):
            if last.offset != NO_OFFSET:
                self.client.world.count("committed offsets whose time was over")
                self.last[partition] = OffsetState(NO_OFFSET)
            return
        if not any(candidate.offset == offset for candidate in possible):
            raise Violation(
                "CommittedOffsetKept", f"{offset} of {partition} in {self.group}, {last.offset} was committed"
            )

    def outlast_retention(self) -> Generator[ClientOperation, Any]:
        """Commit an offset, and check that it is still there when it is overdue."""
        client = self.client
        client.activity = f"waiting until what {self.group} has committed is overdue"
        while (yield from self.commit(self.partitions[0], 0)) != 0:
            yield client.pause()
        yield Sleep(self.overdue_after_ms + SWEPT_MS)
        yield from self.fetch()
        client.world.count("overdue offsets checked")

    def await_expiry(self) -> Generator[ClientOperation, Any]:
        """Wait until all offsets have expired, and check that they do.  A late commit may restore some."""
        client = self.client
        while True:
            for partition in self.partitions:
                client.activity = f"committing {partition} in {self.group} for the last time"
                while (yield from self.commit(partition, 0 if self.retention_ms else 1)) != 0:
                    yield client.pause()
            client.activity = f"waiting until what {self.group} has committed is forgotten"
            until = client.world.now + (self.retention_ms + SWEPT_MS) * MS
            # A power cut sets the node's clock back, which delays the expiry of older commits. So when the faults end,
            # the client commits again.
            was_final = client.final
            while client.world.now < until and client.final == was_final:
                if not (yield from self.fetch()):
                    client.world.count("groups without members outlived")
                    return
                yield Sleep(500)


def commit_offsets(client: Client, model: Model, owners: Owners) -> Program:
    """Run a client that performs `ops` commits, deletions and fetches of offsets. The option `script` gives their
    order, which repeats."""
    script = (SCRIPTED[step] for step in cycle(client.plan.options.get("script", ())))
    consumer = OffsetCommitter(client, model, owners)
    if client.plan.options["visited"]:
        yield from consumer.visit()
    while client.more():
        client.activity = f"{client.left} left of {client.plan.ops}"
        yield client.gap()
        what = next(script, None) or client.rng.random()
        if what < 0.45:
            retention_ms = between(client.rng, 300, 8000) if client.rng.random() < 0.5 else 0
            if client.combines():
                yield from consumer.commit_at_once(retention_ms)
            else:
                yield from consumer.commit(chosen(client.rng, consumer.partitions), retention_ms)
        elif what < 0.55:
            yield from consumer.delete()
        else:
            yield from consumer.fetch()
        client.world.count("client operations")
    if consumer.steady and model.alone and not model.beyond:
        if consumer.overdue_after_ms:
            yield from consumer.outlast_retention()
        yield from consumer.await_expiry()
