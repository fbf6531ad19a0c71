"""This module maps a quorum of fixed voters to the specification KRaft. Positions count batches.

    role, vote   the class of `Raft.role`; `ElectionStore.election`
    file         the election state in the vote file on the disk
    heard        `RaftFollower.leader_responded`
    polled       the voters that voted for a `Candidate`
    start, pos   `RaftLeader.start`; `ReplicaProgress.end` of each voter
    log          the batches that the node has appended, or that its process found in the files
    disk, hw     `Log.durable`; `Raft.high_watermark`

The batches that a snapshot has replaced are committed, so the committed log supplies them.
"""

from functools import lru_cache
from typing import Any, Final

from odradek.core.raft.election_store import ElectionState
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.roles import Candidate, RaftFollower
from odradek.core.raft.voters import NO_NODE, ReplicaKey
from odradek.core.records.batch import scan
from odradek.core.types import Buffer, NodeId
from odradek.sim.checkers.refinement.copies import Batches
from odradek.sim.checkers.refinement.labelled import LabelledWalk, View
from odradek.sim.checkers.refinement.logs import held, piece
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.quorum.mapping import LogMapping
from odradek.sim.checkers.refinement.quorum.members import Member, Members
from odradek.sim.checkers.refinement.quorum.messages import diverges_at_log_start
from odradek.sim.world import Violation, World
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, apply, boolean, function

SHARED: Final = ("sent", "led", "committed", "count")

NEED_INTACT_DISKS: Final = ("HwMajority", "VotePersistedBeforeReply", "OneVotePerEpoch")
"""The invariants that a voter breaks by forgetting records or votes, even if the quorum loses nothing."""


@lru_cache(maxsize=16)
def module(voters: frozenset[int]) -> Spec:
    """The specification for some voters; its coverage counts over all runs of this process."""
    given = {"Voters": set(voters), "None": NO_NODE, "Runners": set(voters)}
    return load_module("KRaft", given)


@lru_cache(maxsize=64)
def vote_value(vote: ElectionState) -> Value:
    """Return the specification's value for an election state."""
    voted = vote.voted.id if vote.voted is not None else NO_NODE
    return Fn({"epoch": vote.epoch, "voted": voted, "leader": vote.leader})


class KRaftMapping(LogMapping):
    """This class compares the voters with KRaft. That specification has no observers."""

    module = "KRaft"
    promises = ("LeaderCompleteness", "ElectionSafety")

    def __init__(self, members: Members, world: World) -> None:
        self.voters = frozenset([member.name for member in members if member.host.plan.is_controller])
        super().__init__(members, LabelledWalk(module(self.voters), "quorum", world.count, SHARED))
        self._world = world
        self._batches = {voter: Batches() for voter in self.voters}
        """The batches of each voter's log."""
        self._committed = Batches()
        self._pre_votes: dict[Value, dict[Value, View]] = {}
        """By prospective voter: the voters that have granted it a pre-vote, each with its view at that time."""

    def describes(self, member: Member) -> bool:
        return member.name in self.voters

    def observe(self, member: Member) -> View:
        raft, batches = member.raft, self._batches[member.name]
        role = raft.role
        end = batches.ends[-1] if batches.ends else 0
        if end != member.log.end:
            raise Violation("StepAllowed", f"quorum: the log of {member.name} ends at {member.log.end}, not at {end}")
        positions = dict.fromkeys(self.voters, 0)
        if isinstance(role, RaftLeader):
            positions = {voter: batches.at(_counted_end(role, voter)) for voter in self.voters}
        return {
            "role": role.name.lower(),
            "vote": vote_value(raft.election_store.election),
            "file": vote_value(self.members.observed_vote(member)),
            "heard": boolean(isinstance(role, RaftFollower) and role.leader_responded),
            "polled": self.members.names_of(role.tally.granted if isinstance(role, Candidate) else ()),
            "start": batches.at(role.start) if isinstance(role, RaftLeader) else 0,
            "pos": function(positions),
            "hw": batches.at(raft.high_watermark),
            "log": tuple(batches.values),
            "disk": self.durable_length(member, batches.at(member.log.durable)),
        }

    def apply(self, member: Member, label: str, witnesses: tuple[Any, ...]) -> None:
        batches = self._batches[member.name]
        match label, witnesses:
            case "Start", (is_reset,):
                self._restart(member, is_reset)
            case "Flush", (offset,):
                self.flush(member, batches.at(offset))
            case "Propose", (batch, _):
                self._append(member, batch)
                self.perform(member, "Propose", batches.values[-1]["id"])
            case "Fetch" | "FetchEmpty", (key,):
                self._count_fetch(member, key)
            case "AdvanceHw", (offset, _):
                self.perform(member, "AdvanceHw", batches.at(offset))
                self._committed.extend(batches, batches.at(offset))
            case "HearLeader", () if not self.entry(member, "heard"):
                self._follow(member, "Answer", 0)
            case "Answer", (fetched, _):
                self._follow(member, "Answer", self._append(member, fetched))
            case "HearHw", (offset,):
                self._follow(member, "HearHw", batches.at(offset))
            case "Diverge", (end,):
                self._diverge(member, end)
            case "Undo", (end,):
                batches.cut(end)
                self.truncate(member, "Undo", len(batches.ends))
            case "Install", (snapshot,):
                self._batches[member.name] = self._committed_below(snapshot.end)
                self.perform(member, "LoadSnapshot", self._committed.at(snapshot.end))
            case _:
                self._apply_to_election(member, label, witnesses)

    # Elections -------------------------------------------------------------------------------------------------------

    def _apply_to_election(self, member: Member, label: str, witnesses: tuple[Any, ...]) -> None:
        match label, witnesses:
            case "Timeout", ():
                self._pre_votes[member.name] = {}
                self.perform(member, "Timeout")
            case "ReceivePreVote", _:
                self._pre_votes[member.name] |= self.sender_of(member, member.message)[1]
            case "Campaign", _:
                pre_votes = self._pre_votes.get(member.name, {})
                self.perform(member, "Campaign", frozenset([member.name, *pre_votes]), senders=pre_votes)
            case "ReceiveVote", (key,) if key.id not in self.entry(member, "polled"):
                self._count_vote(member, key.id)
            case "Grant" | "Learn" | "Attend", ():
                sender, senders = self.sender_of(member, member.message)
                self.perform(member, label, sender, senders=senders)
            case "BecomeLeader" | "Leave", _:
                self.perform(member, label)
            case "Miss", () if self.entry(member, "heard"):
                self.perform(member, "Miss")
            # The action Undo includes the change of role that follows from it.
            case "GiveUp", () if self.entry(member, "role") != "unattached":
                self.perform(member, "GiveUp")
            case "Resign", () if self.entry(member, "role") != "resigned":
                self.perform(member, "Resign")

    def persist(self, member: Member, vote: ElectionState) -> None:
        value = vote_value(vote)
        self.perform(member, "Persist", senders={member.name: {"vote": value}})
        self._record_file(member)

    def _record_file(self, member: Member) -> None:
        file = self.entry(member, "file")
        self.walk.record_message(member.name, ("the durable vote", file["epoch"], file["voted"]), self._world.steps)

    def _count_vote(self, candidate: Member, voter: Value) -> None:
        """Take the actions by which a vote is sent and received. It must have been durable when it was sent."""
        epoch = self.entry(candidate, "vote")["epoch"]
        vote = Fn({"voter": voter, "to": candidate.name, "epoch": epoch})
        if vote not in self.walk["sent"]:
            sent_in = self._world.steps
            if candidate.message is not None and voter != candidate.name:
                sent_in = candidate.message.step
            view = self.recalled(voter, ("the durable vote", epoch, candidate.name), sent_in)
            self.walk.perform(voter, "SendVote", (voter,), {voter: {"file": view["file"]}})
        self.perform(candidate, "ReceiveVote", vote)

    # The log ---------------------------------------------------------------------------------------------------------

    def _append(self, member: Member, data: Buffer) -> int:
        """Add the batches in `data` to the member's, and return their number."""
        pieces = [piece(header, 0, 0) for _, header in scan(data)]
        self._batches[member.name].add(pieces)
        return len(pieces)

    def _follow(self, follower: Member, action: str, *witnesses: Any) -> None:
        leader, senders = self.sender_of(follower, follower.leader_response)
        self.perform(follower, action, leader, *witnesses, senders=senders)

    def _count_fetch(self, leader: Member, key: ReplicaKey) -> None:
        role = leader.raft.role
        if key.id not in self.voters:
            return
        if isinstance(role, RaftLeader) and role.progress_of(ReplicaKey(key.id)) is not role.replica_progress.get(key):
            return  # The fetch comes from a lost disk, and the leader already counts the new one.
        follower, senders = self.sender_of(leader, leader.message)
        if len(senders[follower]["log"]) != apply(self.entry(leader, "pos"), follower):
            self.walk.perform(leader.name, "Fetch", (follower, leader.name), senders)

    def _diverge(self, follower: Member, end: int) -> None:
        batches = self._batches[follower.name]
        batches.cut(end)
        leader, senders = self.sender_of(follower, follower.message)
        if follower.message is not None and diverges_at_log_start(follower.message.body):
            self.truncate(follower, "DivergeAtStart", leader, len(batches.ends), senders=senders)
        else:
            self.truncate(follower, "Diverge", leader, senders=senders)

    # Crashes and faults of disks -------------------------------------------------------------------------------------

    def _committed_below(self, offset: int) -> Batches:
        batches = Batches()
        batches.extend(self._committed, self._committed.at(offset))
        return batches

    def _read_files(self, member: Member) -> Batches:
        """Read the log that a new process has found."""
        log = member.log
        pieces = [batch for batch in held(log, member.host.disk, 0, log.end) if batch.next > log.start]
        batches = self._batches[member.name] = self._committed_below(pieces[0].base if pieces else log.start)
        batches.add(pieces)
        return batches

    def has_lost_durable_records(self, member: Member) -> bool:
        return bool(len(self._read_files(member).ends) < self.entry(member, "disk"))

    def _restart(self, member: Member, is_reset: bool) -> None:
        batches = self._read_files(member)
        if is_reset:
            self.perform(member, "Crash", self.entry(member, "disk"))
        else:
            if self.undo_truncation(member, tuple(batches.values)):
                self.walk.assume(member.name, hw=0)  # It referred to the other log, and is lost in the same crash.
            self.perform(member, "Crash", len(batches.ends))
        snapshot = member.metadata.snapshots.latest
        if snapshot is not None and snapshot.end:
            self.perform(member, "LoadSnapshot", batches.at(snapshot.end))

    def adopt(self, member: Member, is_new_process: bool) -> None:
        self._read_files(member)
        self.walk.assume(member.name, disk=0)
        super().adopt(member, is_new_process)
        self._record_file(member)

    def survives_loss(self, member: Member, is_whole_disk: bool) -> bool:
        """Take the action Wipe or Shorten for a voter that has lost its disk or durable records. Returns False if their
        guards do not hold, so that the quorum may lose what it has committed."""
        if not self.describes(member):
            return True
        action = ("Wipe", ()) if is_whole_disk else ("Shorten", (len(self._batches[member.name].ends),))
        if not self.walk.is_enabled(action[0], (member.name, *action[1])):
            self.walk.suspend(NEED_INTACT_DISKS)
            return False
        self.perform(member, action[0], *action[1])
        return True

    def resume(self) -> None:
        """Check all invariants again, because each voter that had forgotten something has caught up."""
        self.walk.set_variables({"sent": frozenset()})
        self.walk.suspend(())


def _counted_end(leader: RaftLeader, voter: int) -> int:
    """Return the offset up to which a leader counts on a voter."""
    progress = leader.progress_of(ReplicaKey(NodeId(voter)))
    return 0 if progress is None else progress.end
