"""This module maps metadata logs that begin with a snapshot to the specification KRaftSnapshot.

    log, start, disk   the epochs of the metadata log and their ends; `Log.start`, `Log.durable`
    snap, image        `Snapshots.latest`, `MetadataLog.applied`: what lies below is in the log, or is committed
    epoch              the epoch in the vote file on the disk
    leads              the class of `Raft.role`

KRaftReconfig checks the voter set and the votes. Here an election is checked with the votes that the winner has
received.

Invariant: actions of the specification explain every change of a node's view, and its rules hold in every state.
"""

from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

from odradek import specs
from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.metadata.metadata_log import MetadataLog
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.raft import Raft
from odradek.core.raft.roles import Candidate
from odradek.sim.checkers.refinement.crowd import Replica, ReplicaViews, View, common
from odradek.sim.checkers.refinement.sent_states import LEADS, RUNS, THERE, SentStates
from odradek.sim.plans.plan import Plan
from odradek.sim.world import Violation, World
from odradek.sim.world.host import AMONG_NODES, Host
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, boolean

ACTS: Final = frozenset({"elect", "crash", "power"})

Epochs = tuple[Value, ...]
"""A log as the specification represents it: each epoch with its end offset."""


@lru_cache(maxsize=16)
def module(replicas: frozenset[str]) -> Spec:
    """The specification for some replicas; its coverage counts over all runs of this process."""
    path = Path(specs.__path__[0]) / "KRaftSnapshot.tla"
    return Spec.load(
        path, read_config(path.with_suffix(".cfg")), {"Replicas": replicas, "Runners": replicas, "Acts": ACTS}
    )


@lru_cache(maxsize=4096)
def stretch(epoch: int, end: int) -> Value:
    """Return the specification's value for an epoch and its end offset. Equal pairs share one object."""
    return Fn({"epoch": epoch, "end": end})


def end_of(log: Sequence[Value]) -> int:
    """Returns the end offset of a log."""
    return int(log[-1]["end"]) if log else 0


def cut(log: Epochs, end: int) -> Epochs:
    """Returns the part of a log that lies below the offset `end`."""
    whole = sum(1 for entry in log if entry["end"] <= end)
    last = end_of(log[:whole])
    return log[:whole] if whole == len(log) or last == end else (*log[:whole], stretch(log[whole]["epoch"], end))


def same_end(first: Epochs, other: Epochs) -> int:
    """Returns the offset up to which two logs are equal."""
    same = common(first, other)
    if same < min(len(first), len(other)) and first[same]["epoch"] == other[same]["epoch"]:
        return int(min(first[same]["end"], other[same]["end"]))
    return end_of(first[:same])


class SnapshotTie:
    """This class checks the metadata logs of all nodes against the TLA+ specification KRaftSnapshot, in a run whose
    voters change."""

    def __init__(self, world: World, plan: Plan) -> None:
        self.sent_states = SentStates(world, plan)
        self.crowd = ReplicaViews(
            module(self.sent_states.replicas), "metadata logs", ("leads",), ("committed",), world.count
        )
        self.changed_logs: dict[str, object] = {}
        """For each node, a fingerprint that changes whenever the node's values of the specification's variables may
        have changed."""
        self.entered: dict[tuple[str, int], View] = {}
        """By replica and epoch: the replica's values of the specification's variables just before it entered that
        epoch."""
        self.leaders: dict[int, str] = {}
        """The replica that was elected in each epoch."""

    def wiped(self, host: Host) -> None:
        """Handle a node that has lost its disk. In the specification's state, the replica on that disk keeps its last
        values, but stops leading."""
        lost = self.sent_states.wiped(host)
        if self.crowd.views[lost]["leads"]:
            before = self.crowd.walk.state
            self.crowd.does(lost, "Hear", (lost, self.crowd.views[lost]["epoch"]))
            self.crowd.settle(lost, {}, before)
        self.crowd.add_replica(self.sent_states.here[host.name], module(self.sent_states.replicas))

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Take the action RecoverQuorum."""
        self.crowd.all_do("RecoverQuorum", self.sent_states.here[host.name], snapshot.epoch, snapshot.end)

    def durable_end(self, host: Host) -> int:
        """Return the offset up to which the machine's metadata log was durable when it was last compared."""
        return int(self.crowd.views[self.sent_states.here[host.name]]["disk"])

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check a step of a node against the specification."""
        node = host.node
        raft = node.broker.metadata.raft if node is not None and node.stage in AMONG_NODES else None
        if node is None or raft is None:
            return
        self.sent_states.hears(host, event, raft, bool(self.crowd.views[self.sent_states.here[host.name]]["leads"]))
        metadata = node.broker.metadata
        log, ballot = metadata.log, raft.ballot
        fingerprint = (
            host.lives, type(raft.role), ballot.number, ballot.saved, log.start, log.end, log.generation, log.durable,
            metadata.snapshots.latest, metadata.applied,
        )  # fmt: skip
        if fingerprint != self.changed_logs.get(host.name):
            self.changed_logs[host.name] = fingerprint
            self._moves(host, raft, metadata, isinstance(event, ev.Failed))

    def _moves(self, host: Host, raft: Raft, metadata: MetadataLog, failed: bool) -> None:
        """If a node's values of the specification's variables have changed, take the specification's actions that lead
        to the new values."""
        me, crowd, sent_states = self.sent_states.here[host.name], self.crowd, self.sent_states
        election = self.sent_states.vote_of(host)
        if election.voted is not None:
            sent_states.voted(me, sent_states.named(election.voted), election.epoch)
        shows = self._view(me, election.epoch, raft, metadata)
        restarted = sent_states.lives.get(me, host.lives) != host.lives
        sent_states.lives[me] = host.lives
        if shows == crowd.views[me] and not restarted:
            return
        before = crowd.walk.state
        earlier, _ = raft.history.at(end_of(crowd.views[me]["log"]))
        Steps(self, me, shows, (sent_states.voters(earlier), sent_states.voters(raft.voters)), failed).explain(
            restarted
        )
        crowd.settle(me, shows, before)
        sent_states.keeps(host, shows, LEADS if shows["leads"] else RUNS if isinstance(raft.role, Candidate) else THERE)

    def _view(self, me: str, epoch: int, raft: Raft, metadata: MetadataLog) -> View:
        log, latest, before = metadata.log, metadata.snapshots.latest, self.crowd.views[me]
        committed = self.crowd.ghost("committed")
        whole = cut(committed, log.start)
        for number, at in enumerate(log.epochs.epochs):
            end = log.epochs.starts[number + 1] if number + 1 < len(log.epochs.starts) else log.end
            if end > end_of(whole):
                whole = (*(whole[:-1] if whole and whole[-1]["epoch"] == at else whole), stretch(at, end))
        snap = cut(committed, latest.end) if latest is not None else ()
        if latest is not None and snap and snap[-1]["epoch"] != latest.epoch:
            snap = (*snap[:-1], stretch(latest.epoch, latest.end))
        return {
            "log": whole,
            "start": log.start,
            "disk": max(log.durable, min(before["disk"], same_end(before["log"], whole))),
            "snap": snap,
            "image": cut(whole, metadata.applied),
            "epoch": epoch,
            "leads": boolean(isinstance(raft.role, RaftLeader)),
        }


class Steps:
    """This class finds and takes the specification's actions that lead one replica from its previous values of the
    variables to the observed values `shows`. `voters` holds the replica's voter set before and after the appends of
    this step."""

    def __init__(self, tie: SnapshotTie, me: str, shows: View, voters: tuple[Value, Value], failed: bool) -> None:
        self.tie = tie
        self.crowd = tie.crowd
        self.me = me
        self.replica = Replica(self.crowd, me)
        self.shows = shows
        self.earlier, self.voters = voters
        self.failed = failed
        """Whether the step handled a failed write."""

    def explain(self, restarted: bool) -> None:
        """Take the actions that lead to the view `shows`, in the order in which a node takes them. `restarted` means
        that a new process began."""
        shows = self.shows
        if restarted:
            self._crashes()
        if shows["epoch"] != self.replica.here["epoch"]:
            self.tie.entered[self.me, shows["epoch"]] = self.replica.here
            self.replica.does("Hear", shows["epoch"])
        if shows["leads"] and not self.replica.here["leads"]:
            self._wins(shows["epoch"])
        if end_of(shows["snap"]) > end_of(self.replica.here["image"]):
            self._downloads(end_of(shows["snap"]))
        self._writes(shows["log"])
        if shows["disk"] > self.replica.here["disk"]:
            self.replica.does("Flush", shows["disk"])
        if end_of(shows["image"]) > end_of(self.replica.here["image"]):
            self._applies(end_of(shows["image"]))
        if end_of(shows["snap"]) > end_of(self.replica.here["snap"]):
            self.replica.does("Take", end_of(shows["snap"]))
        if shows["start"] > self.replica.here["start"]:
            self.replica.does("Clean")
        if self.replica.here["leads"] and not shows["leads"]:
            self.replica.does("Hear", shows["epoch"])

    def _downloads(self, end: int) -> None:
        """Take the actions that explain a fetched snapshot. A node that is stopping stores the snapshot, but installs
        it only at its next start."""
        if end > end_of(self.replica.here["snap"]):
            self._follows("Download", end)
        if end <= end_of(self.shows["image"]):
            self.replica.does("Install")

    def _crashes(self) -> None:
        """Explain a crash.  A snapshot may have become durable just before it."""
        shows, here = self.shows, self.replica.here
        if end_of(shows["snap"]) > end_of(here["snap"]):
            if end_of(shows["snap"]) > end_of(here["image"]):
                self._follows("Download", end_of(shows["snap"]))
            else:
                self.replica.does("Take", end_of(shows["snap"]))
        self.replica.recovers(shows["log"], same_end)
        left = max(self.replica.here["disk"], same_end(self.replica.here["log"], shows["log"]))
        self.replica.does("Crash", left, min(shows["start"], self.replica.here["start"]))

    def _wins(self, epoch: int) -> None:
        """Take the specification's action by which the replica wins the election of `epoch`. Its voters are set back to
        the states that they had before they entered that epoch."""
        sent_states = self.tie.sent_states
        yes = sent_states.votes.get((self.me, epoch), frozenset([self.me]))
        before = {voter: self.tie.entered[voter, epoch] for voter in yes if voter != self.me}
        self.replica.does("Elect", epoch, yes, self.voters, others=before)
        self.tie.leaders[epoch] = self.me

    def _writes(self, log: Epochs) -> None:
        """Take the actions that explain the changes of the replica's log: its own appends while it leads, and otherwise
        what it fetched from its leader."""
        same = same_end(self.replica.here["log"], log)
        if same < end_of(self.replica.here["log"]):
            if self.failed:
                self.replica.does("Undo", same)
            else:
                self._follows("Diverge", same)
        if end_of(log) > end_of(self.replica.here["log"]):
            if self.replica.here["leads"]:
                self.replica.does("Write", end_of(log))
            else:
                self._follows("Fetch", end_of(log), 0)

    def _applies(self, end: int) -> None:
        if self.replica.here["leads"]:
            others = self.crowd.silent(self.me) | self.tie.sent_states.counted(self.me)
            try:
                self.replica.does("Commit", end, self.voters, others=others)
            except Violation:  # It may have committed first, and then changed the voters.
                self.replica.does("Commit", end, self.earlier, others=others)
        else:
            self._follows("Apply", end)

    def _follows(self, action: str, *witnesses: Any) -> None:
        """Take a follower's action of the specification, with the leader set back to the state in which it sent its
        last message to this follower."""
        epoch = self.replica.here["epoch"]
        leader = self.tie.leaders.get(epoch, self.me)
        view = self.tie.sent_states.leader(self.me, leader, epoch)
        self.replica.does(action, leader, *witnesses, others=None if view is None else {leader: view})
