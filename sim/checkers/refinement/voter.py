"""This module maps one voter of the metadata quorum to the variables of the specification KRaft.

    role, vote   the class of `Raft.role`; `Ballot.election`
    file         the election state in the vote file on the disk
    heard        `RaftFollower.leader_responded`
    polled       the voters that voted for a `Candidate`
    start, pos   `RaftLeader.start`; `ReplicaProgress.end` of each voter
    log, disk    the batches of the metadata log, and how many of them are durable
    hw           `Raft.high_watermark`

Invariant: the mapping only reads the node, its vote file and the batches of its `Append` effects.
"""

from collections.abc import Collection, Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.core.raft.ballot import ELECTION_FILE, VoteState, decode_election
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.raft import Raft
from odradek.core.raft.roles import Candidate, Prospective, RaftFollower, Role
from odradek.sim.checkers.refinement.copies import Batches, Copy
from odradek.sim.checkers.refinement.stages import Piece
from odradek.sim.checkers.refinement.walk import Seen
from odradek.sim.world.disk import Disk
from odradek.specs.tla.values import FALSE, Fn, Value, boolean, function

NO_ONE: Final = -1


@lru_cache(maxsize=64)
def stands(election: VoteState) -> Value:
    voted = election.voted.id if election.voted is not None else NO_ONE
    return Fn({"epoch": election.epoch, "voted": voted, "leader": election.leader})


@lru_cache(maxsize=64)
def filed(data: bytes) -> Value:
    return stands(decode_election(data))


NOTHING: Final = stands(VoteState())


class Part(NamedTuple):
    """A part holds one voter's value of each variable after a step. Positions count batches. The last three fields are
    not variables of the specification."""

    role: str = "unattached"
    vote: Value = NOTHING
    file: Value = NOTHING
    heard: Value = FALSE
    polled: Value = frozenset()
    start: int = 0
    pos: tuple[tuple[int, int], ...] = ()
    hw: int = 0
    log: tuple[Value, ...] = ()
    disk: int = 0
    left_out: int = 0
    """The number of batches that are omitted at the start of `log`."""
    leader_high_watermark: int = 0
    """The last high watermark that a follower has received from its leader."""
    granted: tuple[int, ...] = ()
    """The voters that have granted a pre-vote to this voter."""

    @property
    def length(self) -> int:
        return self.left_out + len(self.log)

    @property
    def fetches(self) -> bool:
        return self.role in ("follower", "unattached")

    @property
    def hears_leader(self) -> bool:
        """Whether the voter is the leader or hears from one, and so would refuse a pre-vote."""
        return self.role == "leader" or bool(self.heard)

    def seen(self, first: int, voters: Collection[int], committed: Batches) -> Seen:
        """Returns the values of the variables when the first `first` batches, which all voters have, are left out."""
        pos = dict(self.pos)
        log = self.log
        if first != self.left_out:
            log = tuple(committed.values[first : self.left_out]) + log[max(0, first - self.left_out) :]
        return {
            "role": self.role,
            "vote": self.vote,
            "file": self.file,
            "heard": self.heard,
            "polled": self.polled,
            "start": max(0, self.start - first),
            "pos": function({voter: max(0, pos.get(voter, 0) - first) for voter in voters}),
            "hw": max(0, self.hw - first),
            "log": log,
            "disk": max(0, self.disk - first),
        }


def remembered(role: Role) -> Any:
    """Return the attributes of a Raft role that can change while the role lasts: what a follower has heard from its
    leader, a leader's positions of its followers, or the votes that a candidate has got."""
    if type(role) is RaftFollower:
        return (role.leader_responded, role.leader_high_watermark)
    if type(role) is RaftLeader:
        ends = []
        for key, position in role.positions.items():
            ends.append((key[0], position.end))
        return ends
    if isinstance(role, (Prospective, Candidate)):
        return tuple([key.id for key in role.poll.granted])
    return None


def fingerprint(raft: Raft, log: Any) -> tuple[Any, ...]:
    """Returns a cheap fingerprint that changes whenever a variable of the voter does. It begins with the role and the
    role's state."""
    role, ballot = raft.role, raft.ballot
    return (
        role,
        remembered(role),
        ballot.number,
        ballot.saved,
        raft.high_watermark,
        log.end,
        log.generation,
        log.durable,
    )


class Voter:
    """This class maps one node, across its restarts."""

    __slots__ = ("log", "part", "shown")

    def __init__(self) -> None:
        self.log = Copy()
        self.part = Part()
        self.shown: object = None
        """The result of `fingerprint` when the node was last mapped."""

    def look(
        self, raft: Raft, log: Any, disk: Disk, new: Sequence[Piece], committed: Batches, first: int
    ) -> Part | None:
        """Map a node after its step; None if nothing changed."""
        shown = fingerprint(raft, log)
        role, own, ballot = shown[0], shown[1], raft.ballot
        if not new and shown == self.shown:
            return None
        self.shown = shown
        self.log.look(log, disk, list(new), committed)
        batches = self.log.batches
        file = disk.files.get(ELECTION_FILE)
        self.part = Part(
            role=role.name.lower(),
            vote=stands(ballot.election),
            file=filed(bytes(file.platter or b"")) if file is not None else NOTHING,
            heard=boolean(isinstance(role, RaftFollower) and role.leader_responded),
            polled=frozenset(own) if isinstance(role, Candidate) else frozenset(),
            start=batches.at(role.start) if isinstance(role, RaftLeader) else 0,
            pos=tuple([(voter, batches.at(end)) for voter, end in own]) if isinstance(role, RaftLeader) else (),
            hw=batches.at(raft.high_watermark),
            log=tuple(batches.values[first:]),
            disk=batches.at(self.log.disk),
            left_out=first,
            leader_high_watermark=role.leader_high_watermark if isinstance(role, RaftFollower) else 0,
            granted=own if isinstance(role, Prospective) else (),
        )
        return self.part

    def dies(self, power: bool) -> None:
        """Record that the process has died. What survived is seen when the next process has read the files."""
        self.log.dies(power)
        self.shown = None
