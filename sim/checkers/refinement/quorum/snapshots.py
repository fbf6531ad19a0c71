"""This module maps metadata logs that may begin with a snapshot to the specification KRaftSnapshot.

    log, start, disk   the epochs of the metadata log and their ends; `Log.start`, `Log.durable`
    snap, image        `Snapshots.latest`, `MetadataLog.applied`: what lies below is in the log, or is committed
    epoch              the epoch in the vote file on the disk
    leads              the class of `Raft.role`

KRaft or KRaftReconfig checks the votes. Here an election is checked with the votes that the winner has counted.
"""

from functools import lru_cache
from typing import Any, Final

from odradek.core.raft.election_store import ElectionState
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.ports import SnapshotId
from odradek.sim.checkers.refinement.labelled import LabelledWalk, Senders, View
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.quorum.mapping import ROLE_ENDS, LogMapping
from odradek.sim.checkers.refinement.quorum.members import Member, Members
from odradek.sim.world import Violation, World
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, apply, boolean

ACTS: Final = frozenset({"elect", "crash", "power"})

Epochs = tuple[Value, ...]
"""A log as the specification represents it: each epoch with its end offset."""


@lru_cache(maxsize=16)
def module(replicas: frozenset[Value]) -> Spec:
    """The specification for some replicas; its coverage counts over all runs of this process."""
    given = {"Replicas": replicas, "Runners": replicas, "Acts": ACTS}
    return load_module("KRaftSnapshot", given)


@lru_cache(maxsize=4096)
def epoch_end(epoch: int, end: int) -> Value:
    """Return the specification's value for an epoch and its end offset. Equal pairs share one object."""
    return Fn({"epoch": epoch, "end": end})


def end_of(log: Epochs) -> int:
    """Return the end offset of a log."""
    return int(log[-1]["end"]) if log else 0


def cut(log: Epochs, end: int) -> Epochs:
    """Return the part of a log that lies below the offset `end`."""
    whole = sum(1 for entry in log if entry["end"] <= end)
    if whole == len(log) or end_of(log[:whole]) == end:
        return log[:whole]
    return (*log[:whole], epoch_end(log[whole]["epoch"], end))


class SnapshotMapping(LogMapping):
    """This class compares all replicas with KRaftSnapshot."""

    module = "KRaftSnapshot"
    promises = ("LeaderCompleteness",)

    def __init__(self, members: Members, world: World) -> None:
        walk = LabelledWalk(module(members.names), "metadata logs", world.count, ("committed",), ("leads",))
        super().__init__(members, walk)
        self._world = world
        self._winners: dict[Value, tuple[frozenset[Value], frozenset[Value]]] = {}
        """The replicas that have won an election and not yet written their first record, each with the voters that
        elected it, and all voters."""
        self._downloads: dict[tuple[Value, SnapshotId], tuple[Value, Senders]] = {}
        """By follower and snapshot: the leader that offered it, and the views of both at that time."""

    def observe(self, member: Member) -> View:
        log, latest = member.log, member.metadata.snapshots.latest
        committed = self.walk["committed"]
        epochs = cut(committed, log.start)
        for epoch, end in zip(log.epochs.epochs, (*log.epochs.starts[1:], log.end), strict=False):
            if end > end_of(epochs):
                is_continued = epochs and epochs[-1]["epoch"] == epoch
                epochs = (*(epochs[:-1] if is_continued else epochs), epoch_end(epoch, end))
        snapshot: Epochs = ()
        if latest is not None and latest.end:
            snapshot = (*cut(committed, latest.end)[:-1], epoch_end(latest.epoch, latest.end))
        return {
            "log": epochs,
            "start": log.start,
            "disk": self.durable_length(member, log.durable),
            "snap": snapshot,
            "image": cut(epochs, member.metadata.applied),
            "epoch": self.members.observed_vote(member).epoch,
            "leads": boolean(isinstance(member.raft.role, RaftLeader)),
        }

    def common_length(self, first: Value, other: Value) -> int:
        """Return the offset up to which two logs are equal."""
        same = super().common_length(first, other)
        if same < min(len(first), len(other)) and first[same]["epoch"] == other[same]["epoch"]:
            return int(min(first[same]["end"], other[same]["end"]))
        return end_of(first[:same])

    def apply(self, member: Member, label: str, witnesses: tuple[Any, ...]) -> None:
        match label, witnesses:
            case "Start", (is_reset,):
                self._restart(member, is_reset)
            case "Flush", (offset,):
                self.flush(member, offset)
            case "BecomeLeader", (granting, voters):
                self._winners[member.name] = self.members.names_of(granting), self.members.names_in(voters)
            case "Propose", (_, end):
                self._write(member, end)
            case "AdvanceHw", (offset, voters):
                senders = self.as_counted(member, {"epoch": 0})
                self.perform(member, "Commit", offset, self.members.names_in(voters), senders=senders)
            case "Answer", (_, end):
                leader, senders = self.sender_of(member, member.message)
                self.perform(member, "Fetch", leader, end, 0, senders=senders)
            case "HearHw", (offset,):
                leader, senders = self.sender_of(member, member.leader_response)
                self.perform(member, "Apply", leader, offset, senders=senders)
            case "Diverge", (end,):
                leader, senders = self.sender_of(member, member.message)
                self.truncate(member, "Diverge", leader, end, senders=senders)
            case "Undo", (end,):
                self.truncate(member, "Undo", end)
            case "BeginDownload", (snapshot,):
                leader, senders = self.sender_of(member, member.message)
                views = {**senders, member.name: self.walk.view(member.name)}
                self._downloads[member.name, snapshot] = leader, views
            case "Download", (snapshot,) if self._is_newer(member, snapshot):
                self._download(member, snapshot)
            case "Take", (snapshot,) if self._is_newer(member, snapshot):
                self.perform(member, "Take", snapshot.end)
            case "Install" | "Clean", _:
                self.perform(member, label)
            case _ if label in ROLE_ENDS:
                self._winners.pop(member.name, None)
                if self.entry(member, "leads"):
                    self.perform(member, "Hear", self.entry(member, "epoch"))

    def persist(self, member: Member, vote: ElectionState) -> None:
        if vote.epoch > self.entry(member, "epoch"):
            self.perform(member, "Hear", vote.epoch)
        if vote.voted is not None and vote.leader < 0:
            self.walk.record_message(member.name, ("the vote", vote.epoch), self._world.steps)

    def _write(self, leader: Member, end: int) -> None:
        """Take the actions for an append of the leader. Its first record is part of Elect, which reads the voters as
        they were just before they entered the epoch."""
        if leader.name in self._winners:
            granting, voters = self._winners.pop(leader.name)
            epoch = self.entry(leader, "epoch")
            senders = {
                voter: self.recalled(voter, ("the vote", epoch), self._world.steps) | {"epoch": epoch - 1}
                for voter in granting - {leader.name}
            }
            self.perform(leader, "Elect", epoch, granting, voters, senders=senders)
        if end > end_of(self.entry(leader, "log")):
            self.perform(leader, "Write", end)

    def _is_newer(self, member: Member, snapshot: SnapshotId) -> bool:
        return snapshot.end > end_of(self.entry(member, "snap"))

    def _download(self, follower: Member, snapshot: SnapshotId) -> None:
        """Take the action Download for a snapshot that has become durable. The follower may have another leader by now,
        so the action reads both nodes as they were when the download began."""
        if (follower.name, snapshot) not in self._downloads:
            raise Violation("StepAllowed", f"{self.walk.name}: no leader has offered {snapshot} to {follower.name}")
        leader, views = self._downloads[follower.name, snapshot]
        after = self.walk.perform(follower.name, "Download", (follower.name, leader, snapshot.end), views)
        self.walk.assume(follower.name, snap=apply(after[self.walk.index["snap"]], follower.name))

    # Crashes and faults of disks -------------------------------------------------------------------------------------

    def _restart(self, member: Member, is_reset: bool) -> None:
        """Take the actions for a crash. A snapshot may have become durable just before it."""
        self._winners.pop(member.name, None)
        snapshot = member.metadata.snapshots.latest
        if snapshot is not None:
            is_own = snapshot.end <= end_of(self.entry(member, "image"))
            self.apply(member, "Take" if is_own else "Download", (snapshot,))
        found = self.observe(member)
        end = self.entry(member, "disk")
        if not is_reset:  # Otherwise the snapshot has replaced what survived.
            self.undo_truncation(member, found["log"])
            end = max(end, self.common_length(self.entry(member, "log"), found["log"]))
        self.perform(member, "Crash", end, min(found["start"], self.entry(member, "start")))

    def adopt(self, member: Member, is_new_process: bool) -> None:
        self.walk.assume(member.name, disk=0)
        super().adopt(member, is_new_process)

    def replace(self, lost: Value, member: Member) -> None:
        """Add the member under its new name. The replica `lost` keeps its last values, but stops leading."""
        if self.walk.entry(lost, "leads"):
            self.walk.perform(lost, "Hear", (lost, self.walk.entry(lost, "epoch")))
        self.walk.add_node(module(self.members.names), member.name)

    def recover_quorum(self, survivor: Member, snapshot: SnapshotId) -> None:
        self.perform(survivor, "RecoverQuorum", snapshot.epoch, snapshot.end)
