"""This module maps the confirmation of voters, which protects against restored disks, to the specification
RestoredVoter.

    end         the epoch of the last record and the end offset, as one number that orders logs as an election does
    confirmed   `VoterConfirmation.is_confirmed`
    leader      the winner of the newest epoch

Truncations, snapshots, and the loss of what was not durable change `end` without an action: the other specifications
check them. A deposed leader and its followers take their actions as if it still were `leader`.
"""

from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.core.types import MS, Instant
from odradek.sim.checkers.refinement.labelled import LabelledWalk, View
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.past import Past
from odradek.sim.checkers.refinement.quorum.mapping import Mapping
from odradek.sim.checkers.refinement.quorum.members import Member, Members
from odradek.sim.world import World
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import FALSE, Value, boolean

EPOCH_FACTOR: Final = 10**15
"""A position is its epoch times this number, plus its offset."""

WAIT_TIMEOUTS: Final = 5
"""For how many election timeouts a candidate must wait for the consent of all voters."""

DRIFT_PERCENT: Final = 1
"""A node's clock runs faster than true time by less than this."""

LOST_VOTER: Final[View] = {"end": 0, "confirmed": FALSE}
"""The view of a voter whose disk was replaced."""


def nobody_among(replicas: frozenset[Value]) -> Value:
    """Return the specification's None, which has the type of the replicas' names."""
    return "nobody" if any(isinstance(name, str) for name in replicas) else -1


@lru_cache(maxsize=16)
def module(replicas: frozenset[Value]) -> Spec:
    """The specification for some replicas; its coverage counts over all runs of this process."""
    given = {"Voters": replicas, "None": nobody_among(replicas)}
    return load_module("RestoredVoter", given)


def position(member: Member, end: int) -> int:
    """Return the specification's number for the part of a member's log below the offset `end`."""
    snapshot = member.metadata.snapshots.latest
    if end > member.log.start:
        return member.log.epochs.at(end - 1) * EPOCH_FACTOR + end
    return snapshot.epoch * EPOCH_FACTOR + end if snapshot is not None and end else 0


class Campaign(NamedTuple):
    """The outcome of the pre-vote with which a candidate began its election."""

    pre_votes: dict[Value, View]
    """The other voters that granted it, each with its view at that time."""
    needs_confirmation: bool
    """False if any majority may elect the candidate, because it has waited long enough or has an empty log."""


class RestoredVoterMapping(Mapping):
    """This class compares all replicas with RestoredVoter."""

    module = "RestoredVoter"

    def __init__(self, members: Members, world: World) -> None:
        shared = ("leader", "committed", "restored")
        walk = LabelledWalk(module(members.names), "confirmed voters", world.count, shared, ("confirmed",))
        super().__init__(members, walk)
        self._world = world
        self._newest_epoch = 0
        self._pre_votes: dict[Value, dict[Value, View]] = {}
        """By prospective voter: the voters that have granted it a pre-vote, each with its view at that time."""
        self._campaigns: dict[Value, Campaign] = {}
        self._prospective_since: dict[Value, Instant] = {}
        """By replica: when it first became prospective, since it last started, led or caught up."""
        self._commits: Past[int] = Past()
        """By leader and high watermark of its responses: what it and earlier leaders had committed then."""

    def observe(self, member: Member) -> View:
        return {"end": position(member, member.log.end), "confirmed": boolean(member.raft.confirmation.is_confirmed)}

    def apply(self, member: Member, label: str, witnesses: tuple[Any, ...]) -> None:
        name, walk = member.name, self.walk
        match label, witnesses:
            case "Start", _:
                walk.assume(name, end=position(member, member.log.end))
                self._restart(member)
            case "Propose", (_, end):
                walk.perform(name, "Write", (position(member, end),), leader=name)
            case "Answer", (_, end):
                leader, senders = self.sender_of(member, member.message)
                walk.perform(name, "Fetch", (name, position(member, end)), senders, leader=leader)
            case "Diverge" | "Undo", (end,):
                walk.assume(name, end=position(member, end))
            case "Install", (snapshot,):
                walk.assume(name, end=position(member, snapshot.end))
            case "AdvanceHw", (offset, voters):
                self._commit(member, offset, self.members.names_in(voters))
            case "Confirm", ():
                self._confirm(member)
            case "Timeout", ():
                self._pre_votes[name] = {}
                self._prospective_since.setdefault(name, self._world.now)
            case "ReceivePreVote", _:
                self._pre_votes[name] |= self.sender_of(member, member.message)[1]
            case "Campaign", _:
                needs_confirmation = self.entry(member, "end") > 0 and not self._has_waited(member)
                self._campaigns[name] = Campaign(self._pre_votes.get(name, {}), needs_confirmation)
            case "BecomeLeader", (_, voters):
                self._elect(member, self.members.names_in(voters))

    def _has_waited(self, member: Member) -> bool:
        waited_ns = self._world.now - self._prospective_since.get(member.name, self._world.now)
        required_ns = WAIT_TIMEOUTS * member.raft.config.election_timeout_ms * MS
        return waited_ns * (100 + DRIFT_PERCENT) >= required_ns * 100

    def _elect(self, winner: Member, voters: frozenset[Value]) -> None:
        """Take the action for a won election. A voter whose disk is lost cannot object, so it counts as consenting."""
        name, epoch = winner.name, winner.raft.epoch
        pre_votes, needs_confirmation = self._campaigns[name]
        senders = dict.fromkeys(self.members.lost() & voters, LOST_VOTER) | pre_votes
        witnesses = (name, frozenset([name, *senders]), voters)
        is_by_rule = needs_confirmation or self.walk.is_enabled("Elect", witnesses, senders)
        action = "Elect" if is_by_rule else "ElectByMajority"
        # The specification promises nothing for a late winner, nor beyond its assumptions about restored disks.
        forgetful = sum(member.forgotten_epoch is not None for member in self.members)
        if epoch < self._newest_epoch:
            self.walk.perform(name, action, witnesses, senders, leader=name)
        elif forgetful > (1 if is_by_rule else 0):
            self.walk.set_variables({"leader": nobody_among(self.members.names)})
            self.walk.perform(name, action, witnesses, senders, leader=name)
        else:
            self.walk.perform(name, action, witnesses, senders)
        self._newest_epoch = max(self._newest_epoch, epoch)
        self._prospective_since.pop(name, None)
        inherited = min(self.walk["committed"], self.entry(winner, "end"))
        self._commits.keep((name, winner.raft.high_watermark), self._world.steps, inherited)

    def _commit(self, leader: Member, offset: int, voters: frozenset[Value]) -> None:
        committed = position(leader, offset)
        self._commits.keep((leader.name, offset), self._world.steps, committed)
        if committed > self.walk["committed"]:
            senders = self.as_counted(leader, {"end": 0})
            self.walk.perform(leader.name, "Commit", (committed, voters), senders, leader=leader.name)

    def _confirm(self, follower: Member) -> None:
        """Take the action Confirm, with what was committed when the leader built its response."""
        self._prospective_since.pop(follower.name, None)
        if self.entry(follower, "confirmed"):
            return
        leader, _ = self.sender_of(follower, follower.message)
        assert follower.message is not None
        high_watermark = follower.message.body.responses[0].partitions[0].high_watermark
        committed = self._commits.at((leader, high_watermark), follower.message.step)
        self.walk.perform(follower.name, "Confirm", (follower.name,), leader=leader, committed=committed)

    def _restart(self, member: Member) -> None:
        self._prospective_since.pop(member.name, None)
        found = position(member, member.log.end)
        self.walk.perform(member.name, "Restart", (member.name, found), restored=FALSE)

    def adopt(self, member: Member, is_new_process: bool) -> None:
        if not is_new_process:
            super().adopt(member, is_new_process)
            return
        self.walk.assume(member.name, end=max(self.entry(member, "end"), position(member, member.log.end)))
        self._restart(member)

    def replace(self, lost: Value, member: Member) -> None:
        """Add the member under its new name. The replica `lost` keeps its last values."""
        self.walk.add_node(module(self.members.names), member.name)
