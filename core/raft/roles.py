"""Each role of a Raft replica is a class, which holds the state that lasts as long as the role does.

Invariant: every change of role is in `MAY_BECOME` (asserted).  A replica without a vote is only ever Unattached,
Follower, Resigned, or the Leader whose removal is not committed yet.  (An observer is a Follower without a vote.)

| Role | means | may become | because |
|---|---|---|---|
| Unattached | knows no leader that responds | Unattached | a higher epoch; a vote; a lost pre-vote |
| | | Prospective | its election timeout expired |
| | | Follower | a leader is known |
| Follower | fetches from the leader | Prospective | the leader did not respond in time, or resigned |
| | | Follower, Unattached | a higher epoch, with a leader or without |
| Prospective | requests pre-votes (KIP-996) | Candidate | a majority granted them |
| | | Unattached | no majority did; a higher epoch; it gave its own vote |
| | | Follower | a leader is known |
| Candidate | requests votes | Leader | a majority voted for it |
| | | Prospective | no majority did, and the backoff is over |
| | | Follower, Unattached | a leader is known; a higher epoch, or the node stops |
| Leader | leads | Resigned | on request; no majority fetches; removed |
| | | Follower, Unattached | a higher epoch |
| Resigned | led this epoch | Unattached | its time is over: the epoch ends |
| | | Follower, Unattached | a higher epoch |
"""

from __future__ import annotations

from typing import ClassVar, Final

from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import Endpoints, ReplicaKey, VoterSet
from odradek.core.types import Instant, NodeId, Offset


class Unattached:
    """An unattached replica waits until a leader is known, and runs for election itself at `deadline`."""

    __slots__ = ("deadline",)
    name: ClassVar = "Unattached"

    def __init__(self, deadline: Instant) -> None:
        self.deadline = deadline


class Download:
    """A download is a snapshot that is being fetched from the leader."""

    __slots__ = ("id", "installing", "position")

    def __init__(self, snapshot_id: SnapshotId) -> None:
        self.id = snapshot_id
        self.position = 0
        """The number of bytes that have arrived."""
        self.installing = False
        """Whether all bytes have arrived, and the snapshot is being made durable."""


class RaftFollower:
    """A follower fetches from `leader`, which must respond before `deadline`."""

    __slots__ = (
        "announced",
        "connection_failures",
        "deadline",
        "download",
        "endpoints",
        "leader",
        "leader_high_watermark",
        "leader_responded",
        "probe_at",
        "update_at",
    )
    name: ClassVar = "Follower"

    def __init__(self, leader: NodeId, endpoints: Endpoints, deadline: Instant, update_at: Instant) -> None:
        self.leader = leader
        self.endpoints = endpoints
        """The leader's addresses, to which the requests go."""
        self.announced: Endpoints = ()
        """Other addresses that a message has given for the leader, at which it has not responded yet."""
        self.probe_at: Instant = 0
        """When to probe `announced` next."""
        self.deadline = deadline
        self.leader_responded = False
        """Whether the leader has responded to a fetch. While this holds, the replica rejects pre-votes (KIP-996)."""
        self.connection_failures = 0
        """The number of connections to the leader that closed or could not be opened since its last response."""
        self.download: Download | None = None
        self.update_at = update_at
        """When to check next whether an UpdateRaftVoter request is needed."""
        self.leader_high_watermark: Offset = 0
        """The last high watermark that the leader sent."""


class VoteTally:
    """The tally of one election or pre-vote: which voters granted, rejected, or could not be reached."""

    __slots__ = ("granted", "rejected", "replaced", "unconfirmed", "unreachable")

    def __init__(self) -> None:
        self.granted: dict[ReplicaKey, None] = {}
        self.rejected: dict[ReplicaKey, None] = {}
        self.unconfirmed: set[ReplicaKey] = set()
        """The voters that have not caught up since they started (see `confirmation`)."""
        self.replaced: set[ReplicaKey] = set()
        """The voters that count as having rejected because their node has another disk now."""
        self.unreachable: dict[ReplicaKey, None] = {}
        """The voters that could not be reached. The request is sent to them again, and they may still respond."""

    def count(self, voter: ReplicaKey, granted: bool) -> None:
        """Count the response of a voter. Only its first response counts."""
        if self.is_pending(voter):
            self.unreachable.pop(voter, None)
            (self.granted if granted else self.rejected)[voter] = None

    def mark_unreachable(self, voter: ReplicaKey) -> None:
        """Record that a voter could not be reached, if its vote is still pending."""
        if self.is_pending(voter):
            self.unreachable[voter] = None

    def won(self, voters: VoterSet) -> bool:
        return len(self.granted) >= voters.majority

    @property
    def split(self) -> bool:
        """Whether this election or pre-vote has both an unreachable voter and a voter that rejected.

        If so, the replica does not wait for the unreachable voters: when a node has died and the others compete,
        waiting would take the whole election timeout. While no voter has rejected, it does wait, because nodes that
        start together become reachable one after the other.
        """
        return bool(self.unreachable and self.rejected)

    def lost(self, voters: VoterSet) -> bool:
        """Whether a majority is no longer possible."""
        gone = len(self.rejected) + (len(self.unreachable) if self.split else 0)
        return len(voters.voters) - gone < voters.majority

    def is_pending(self, voter: ReplicaKey) -> bool:
        """Return whether the voter has not responded yet."""
        return voter not in self.granted and voter not in self.rejected


class Prospective:
    """A prospective replica requests pre-votes, so that a replica that cannot win does not disturb the quorum."""

    __slots__ = ("deadline", "tally")
    name: ClassVar = "Prospective"

    def __init__(self, deadline: Instant) -> None:
        self.deadline = deadline
        self.tally = VoteTally()


class Candidate:
    """A candidate requests votes in a new epoch, until `deadline`."""

    __slots__ = ("backoff", "deadline", "tally")
    name: ClassVar = "Candidate"

    def __init__(self, deadline: Instant) -> None:
        self.deadline = deadline
        self.backoff: Instant | None = None
        """After a lost election, the time at which to try again; None until then."""
        self.tally = VoteTally()


class Resigned:
    """A resigned replica has led this epoch, and no longer does. It sends EndQuorumEpoch until `deadline`."""

    __slots__ = ("deadline", "successors", "unacknowledged")
    name: ClassVar = "Resigned"

    def __init__(self, deadline: Instant, successors: tuple[ReplicaKey, ...], voters: tuple[NodeId, ...]) -> None:
        self.deadline = deadline
        self.successors = successors
        """The preferred successors, the best first."""
        self.unacknowledged: dict[NodeId, None] = dict.fromkeys(voters)
        """The voters that have not responded to EndQuorumEpoch yet."""


Role = Unattached | RaftFollower | Prospective | Candidate | RaftLeader | Resigned

MAY_BECOME: Final[dict[type, tuple[type, ...]]] = {
    Unattached: (Unattached, Prospective, RaftFollower),
    RaftFollower: (RaftFollower, Unattached, Prospective),
    Prospective: (Candidate, Unattached, RaftFollower),
    Candidate: (RaftLeader, Prospective, RaftFollower, Unattached),
    RaftLeader: (Resigned, RaftFollower, Unattached),
    Resigned: (Unattached, RaftFollower),
}
