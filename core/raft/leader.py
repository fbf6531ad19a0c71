"""This module holds the state of the Raft leader: the progress of every replica that fetches from it.

The state also has the fetches that wait, and the voter change in progress.  The rules that use it are in `leading` and
`reconfig`.

Invariant: `majority_end` counts each voter in force once, with what survives a power failure there.
"""

from __future__ import annotations

from typing import ClassVar, NamedTuple

from odradek.core.raft.voters import NO_DIRECTORY, Endpoints, ReplicaKey, Voter, VoterSet, matches
from odradek.core.types import NO_OFFSET, NO_TIMESTAMP, Instant, NodeId, Now, Offset, WallMs
from odradek.core.wire.fetch import FetchPartition


class ReplicaProgress:
    """This is the progress of one replica, as the leader sees it."""

    __slots__ = (
        "caught_up_at",
        "caught_up_wall",
        "end",
        "high_watermark",
        "last_fetch_at",
        "last_fetch_wall",
        "leader_end",
        "leader_end_time",
    )

    def __init__(self) -> None:
        self.end: Offset = NO_OFFSET
        """The offset of the replica's last fetch. Below it, its log equals the leader's and is durable
        (KAFKA-10533)."""
        self.high_watermark: Offset = NO_OFFSET
        """The high watermark that the replica knows: everything below is committed, and applied there (KIP-1166)."""
        self.last_fetch_at: Instant | None = None
        """When the replica last sent a Fetch or a FetchSnapshot; None if it never has."""
        self.last_fetch_wall: WallMs = NO_TIMESTAMP
        """The time of the last fetch on the wall clock, for DescribeQuorum."""
        self.caught_up_at: Instant | None = None
        """When the replica last had everything in the leader's log; None if it never had."""
        self.caught_up_wall: WallMs = NO_TIMESTAMP
        """The wall-clock time at which the replica was last caught up, for DescribeQuorum."""
        self.leader_end: Offset = NO_OFFSET
        """The end of the leader's log at the replica's last fetch."""
        self.leader_end_time: Now | None = None
        """When the leader's log ended at `leader_end`; None before the replica's first fetch of records."""

    def fetched(self, end: Offset, leader_end: Offset, now: Now) -> None:
        """Record a fetch from offset `end`. If this is where the leader's log ended at the previous fetch, the replica
        was caught up then."""
        if end >= leader_end:
            self.caught_up_at, self.caught_up_wall = now.mono, now.wall
        elif self.leader_end_time is not None and end >= self.leader_end:
            self.caught_up_at, self.caught_up_wall = self.leader_end_time.mono, self.leader_end_time.wall
        self.leader_end = leader_end
        self.leader_end_time = now
        self.end = end

    def alive(self, now: Now) -> None:
        self.last_fetch_at, self.last_fetch_wall = now.mono, now.wall


class ParkedFetch(NamedTuple):
    """A parked fetch waits at the leader for new records, a higher high watermark, or its timeout."""

    ticket: object
    """The opaque handle of the Fetch request. It is passed back with the response, so that the response reaches the
    right requester."""
    part: FetchPartition
    size: int
    """The bound on the bytes of records in the response."""
    high_watermark: Offset
    """The high watermark that the fetching replica knows."""
    expires: Instant


class VoterChange:
    """This is an AddRaftVoter or RemoveRaftVoter request in progress."""

    __slots__ = ("adds", "endpoints", "expires", "has_responded", "key", "responds_before_commit", "ticket", "upto")

    def __init__(
        self,
        key: ReplicaKey,
        endpoints: Endpoints,
        ticket: object,
        expires: Instant,
        adds: bool,
        responds_before_commit: bool,
    ) -> None:
        self.adds = adds
        """True if the voter is being added, False if it is being removed."""
        self.key = key
        self.endpoints = endpoints
        self.has_responded = False
        """Whether the replica that is being added has responded to a probe at `endpoints`."""
        self.ticket = ticket
        """The opaque handle of the AddRaftVoter or RemoveRaftVoter request. It is passed back with the response, so
        that the response reaches the right requester."""
        self.expires = expires
        self.responds_before_commit = responds_before_commit
        """Whether to respond as soon as the record is appended, without waiting for its commit."""
        self.upto: Offset = NO_OFFSET
        """The end of the log after the record of the change; -1 before the record is appended."""


class RaftLeader:
    """This is the state of the role Leader, which lasts for at most one epoch."""

    __slots__ = (
        "announced",
        "begin_at",
        "change",
        "epoch",
        "observers_max",
        "parked",
        "replica_progress",
        "since",
        "start",
        "voter_updates",
        "wants_to_resign",
    )
    name: ClassVar = "Leader"

    def __init__(self, epoch: int, start: Offset, now: Now, observers_max: int) -> None:
        self.epoch = epoch
        self.start = start
        """The offset of the epoch's first record."""
        self.since: Instant = now.mono
        """When this replica became the leader."""
        self.replica_progress: dict[ReplicaKey, ReplicaProgress] = {}
        """The progress of each voter and observer that has fetched."""
        self.parked: dict[ReplicaKey, ParkedFetch] = {}
        """The waiting fetch of each replica."""
        self.observers_max = observers_max
        """The largest number of observers that are tracked in `replica_progress`."""
        self.begin_at: dict[NodeId, Instant] = {}
        """When to send the next BeginQuorumEpoch to each voter."""
        self.change: VoterChange | None = None
        self.voter_updates: dict[NodeId, Voter] = {}
        """The voters that have responded at new addresses, which are written as soon as the voter set may change."""
        self.announced = False
        """Whether Raft has notified the rest of the node, with `Leading`, that this node is now the active
        controller."""
        self.wants_to_resign = False
        """Whether the leader must resign, because no majority fetches or because its own removal is committed."""

    def record_fetch(self, key: ReplicaKey, voters: VoterSet, session: Instant, now: Now) -> ReplicaProgress | None:
        """Record a fetch of a replica, and return its progress; None if there are too many observers to track it.

        To make space, observers are dropped that have not fetched for `session` nanoseconds.
        """
        progress = self.replica_progress.get(key)
        if progress is None:
            if not voters.has(key):
                self.forget(voters, now.mono - session)
                observers = sum(not voters.has(known) for known in self.replica_progress)
                if observers >= self.observers_max:
                    return None
            progress = self.replica_progress[key] = ReplicaProgress()
        progress.alive(now)
        return progress

    def forget(self, voters: VoterSet, before: Instant) -> None:
        """Remove observers that have not fetched since `before`."""
        for key, progress in list(self.replica_progress.items()):
            if (
                not voters.has(key)
                and (progress.last_fetch_at is None or progress.last_fetch_at < before)
                and key not in self.parked
            ):
                del self.replica_progress[key]

    def progress_of(self, voter: ReplicaKey) -> ReplicaProgress | None:
        """The progress of a voter; None if it has never fetched.  A voter without a directory id in the set is found by
        its node id."""
        exact = self.replica_progress.get(voter)
        if exact is not None or voter.directory != NO_DIRECTORY:
            return exact
        for key in reversed(self.replica_progress):
            if matches(voter, key):
                return self.replica_progress[key]
        return None

    def progress_of_voters(self, voters: VoterSet, me: ReplicaKey) -> list[ReplicaProgress | None]:
        """The progress of the other voters."""
        return [self.progress_of(voter.key) for voter in voters.voters if voter.key.id != me.id]

    def majority_end(self, voters: VoterSet, me: ReplicaKey, durable: Offset) -> Offset:
        """Return the offset below which a majority of the voters has stored every record durably, or -1 if that is not
        known yet.

        `durable` is the durable end of the leader's own log. A leader that is being removed from the voter set does not
        count itself (KIP-853).
        """
        ends = [NO_OFFSET if progress is None else progress.end for progress in self.progress_of_voters(voters, me)]
        if voters.has(me):
            ends.append(durable)
        ends.sort()
        majority = voters.majority
        return ends[-majority] if len(ends) >= majority else NO_OFFSET

    def majority_fetched_at(self, voters: VoterSet, me: ReplicaKey, now: Instant) -> Instant | None:
        """Return the latest time since which a majority of the voters has fetched; None if this node alone is a
        majority.

        A voter that has not fetched yet counts with the time at which this leadership began.
        """
        times = [
            self.since
            if progress is None or progress.last_fetch_at is None
            else max(self.since, progress.last_fetch_at)
            for progress in self.progress_of_voters(voters, me)
        ]
        majority = voters.majority
        if voters.has(me):
            if majority == 1:
                return None
            times.append(now)
        times.sort()
        return times[-majority] if len(times) >= majority else self.since

    def successors(self, voters: VoterSet, me: ReplicaKey) -> tuple[ReplicaKey, ...]:
        """The other voters, the one with the longest log first."""
        others = [voter.key for voter in voters.voters if voter.key.id != me.id]
        return tuple(sorted(others, key=lambda key: (-self._end_of(key), key.id)))

    def _end_of(self, voter: ReplicaKey) -> Offset:
        progress = self.progress_of(voter)
        return NO_OFFSET if progress is None else progress.end
