"""This module maps a metadata quorum whose voters change to the specification KRaftReconfig.

    log            each leader's first record, and the records about voters; `Epochs` and `VoterHistory` locate them
    disk, high     how many of these records lie below `Log.durable`, and below `Raft.high_watermark`
    epoch, voted   the content of the vote file on the disk
    polled         the replicas whose vote files name this candidate or leader in its epoch
    leads          the class of `Raft.role`

Records that were deleted from a log, or that arrived in a snapshot, are committed, so the ghost variable `committed`
supplies them.

Invariant: actions of the specification explain every change of a node's view, and its rules hold in every state.
"""

from bisect import bisect_left
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple

from odradek import specs
from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.log.log import Log
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.raft import Raft
from odradek.core.raft.roles import Candidate
from odradek.sim.checkers.refinement.crowd import Replica, ReplicaViews, View, common
from odradek.sim.checkers.refinement.sent_states import LEADS, RUNS, THERE, SentStates
from odradek.sim.plans.plan import Plan
from odradek.sim.world import World
from odradek.sim.world.host import AMONG_NODES, Host
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, boolean

NOBODY: Final = "nobody"
ACTS: Final = frozenset({"add", "remove", "update", "lose", "crash", "hear"})


@lru_cache(maxsize=16)
def module(replicas: frozenset[str], first: frozenset[str]) -> Spec:
    """The specification for some replicas; its coverage counts over all runs of this process."""
    path = Path(specs.__path__[0]) / "KRaftReconfig.tla"
    given = {"Replicas": replicas, "None": NOBODY, "First": first, "Runners": replicas, "Acts": ACTS}
    return Spec.load(path, read_config(path.with_suffix(".cfg")), given)


@lru_cache(maxsize=4096)
def record(epoch: int, voters: frozenset[str]) -> Value:
    """Return the specification's value for a record. Equal records share one object."""
    return Fn({"epoch": epoch, "voters": voters})


class Records(NamedTuple):
    """This class holds the records of a log that the specification describes."""

    offsets: tuple[int, ...]
    """The offset of each record."""
    values: tuple[Value, ...]

    def below(self, offset: int) -> int:
        """Returns the number of records below the offset."""
        return bisect_left(self.offsets, offset)


class Reconfig:
    """This class checks the quorum of one run whose voters change."""

    def __init__(self, world: World, plan: Plan) -> None:
        self.sent_states = SentStates(world, plan)
        self.first_voters = frozenset(plan.voters)
        spec = module(self.sent_states.replicas, self.first_voters)
        self.crowd = ReplicaViews(spec, "voters", ("leads", "lost"), ("led", "committed"), world.count)
        self.changed_logs: dict[str, object] = {}
        """For each node, a fingerprint that changes whenever the node's values of the specification's variables may
        have changed."""
        self.committed = Records((), ())

    def wiped(self, host: Host) -> None:
        """Take the action Lose for the replica of a node that has lost its disk."""
        before, lost = self.crowd.walk.state, self.sent_states.wiped(host)
        self.crowd.does(lost, "Lose", (lost,))
        self.crowd.settle(lost, {}, before)
        self.crowd.add_replica(self.sent_states.here[host.name], module(self.sent_states.replicas, self.first_voters))

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Take the action RecoverQuorum. The snapshot counts as one record, which has the new voter set."""
        self.crowd.all_do("RecoverQuorum", self.sent_states.here[host.name], snapshot.epoch)
        self.committed = Records((snapshot.end - 1,), self.crowd.ghost("committed"))

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check a step of a node against the specification."""
        node = host.node
        raft = node.broker.metadata.raft if node is not None and node.stage in AMONG_NODES else None
        if node is None or raft is None:
            return
        self.sent_states.hears(host, event, raft, bool(self.crowd.views[self.sent_states.here[host.name]]["leads"]))
        log, ballot = node.broker.metadata.log, raft.ballot
        starts = log.epochs.starts
        fingerprint = (
            host.lives, type(raft.role), ballot.number, ballot.saved, raft.high_watermark,
            log.durable, log.epochs.latest,
            len(starts), bool(starts) and starts[-1] < log.end, raft.history.current_at,
        )  # fmt: skip
        if fingerprint != self.changed_logs.get(host.name):
            self.changed_logs[host.name] = fingerprint
            self._moves(host, raft, log, isinstance(event, ev.Failed))

    def _moves(self, host: Host, raft: Raft, log: Log, failed: bool) -> None:
        """If a node's values of the specification's variables have changed, take the specification's actions that lead
        to the new values."""
        me, crowd, sent_states = self.sent_states.here[host.name], self.crowd, self.sent_states
        records = self._records(raft, log)
        shows = self._view(host, raft, log, records)
        restarted = sent_states.lives.get(me, host.lives) != host.lives
        sent_states.lives[me] = host.lives
        if shows == crowd.views[me] and not restarted:
            return
        before = crowd.walk.state
        Steps(self, me, shows, records, failed).explain(restarted)
        crowd.settle(me, shows, before)
        sent_states.keeps(host, crowd.views[me], LEADS if shows["leads"] else RUNS if shows["polled"] else THERE)

    # What a node shows -------------------------------------------------------------------------------------------

    def _view(self, host: Host, raft: Raft, log: Log, records: Records) -> View:
        me, election = self.sent_states.here[host.name], self.sent_states.vote_of(host)
        runs = isinstance(raft.role, Candidate | RaftLeader) and election.epoch == raft.epoch
        before = self.crowd.views[me]
        same = common(before["log"], records.values)
        return {
            "log": records.values,
            "disk": max(records.below(log.durable), min(before["disk"], same)),
            "epoch": election.epoch,
            "voted": self.sent_states.named(election.voted) if election.voted is not None else NOBODY,
            "polled": self.sent_states.votes.get((me, election.epoch), frozenset([me])) if runs else frozenset(),
            "leads": boolean(isinstance(raft.role, RaftLeader)),
            "high": records.below(raft.high_watermark),
            "lost": boolean(False),
        }

    def _records(self, raft: Raft, log: Log) -> Records:
        """Return the records of the log that the specification models: the first record of each leader, and the voter
        sets. The very first voter set counts as part of its leader's first record."""
        before, *sets = raft.history.entries
        begins = max(log.start, before[0] + 1)  # The log may still have records that a snapshot covers.
        known = self.committed.below(begins)
        offsets, values = self.committed.offsets[:known], self.committed.values[:known]
        last = values[-1]["epoch"] if values else 0
        epochs = zip(log.epochs.epochs, log.epochs.starts, strict=True)
        by_offset = {at: record(epoch, frozenset()) for epoch, at in epochs if begins <= at < log.end and epoch != last}
        written = [(at, self.sent_states.voters(voters)) for at, voters in sets if at >= begins]
        if written and not values:
            at, voters = written.pop(0)
            first = max([offset for offset in by_offset if offset < at])
            by_offset[first] = record(by_offset[first]["epoch"], voters)
        by_offset |= {at: record(log.epochs.at(at), voters) for at, voters in written}
        return Records(offsets + tuple(sorted(by_offset)), values + tuple([by_offset[at] for at in sorted(by_offset)]))

    # What all of them know ---------------------------------------------------------------------------------------

    def votes(self, voter: str, candidate: str, epoch: int) -> None:
        """Records a vote, even if the candidate has changed its role in the meantime."""
        given = self.sent_states.voted(voter, candidate, epoch)
        view = self.crowd.views[candidate]
        if view["epoch"] == epoch and view["polled"]:
            self.crowd.views[candidate] = view | {"polled": given}

    def leader(self, epoch: int) -> str:
        """The leader of an epoch; NOBODY if none is known."""
        return next((replica for when, replica in self.crowd.ghost("led") if when == epoch), NOBODY)

    def commits(self, records: Records, count: int) -> None:
        """Records that a leader has committed the first `count` of its records."""
        if count > len(self.committed.offsets):
            self.committed = Records(records.offsets[:count], records.values[:count])


class Steps:
    """This class finds and takes the specification's actions that lead one replica from its previous values of the
    variables to the observed values `shows`."""

    def __init__(self, quorum: Reconfig, me: str, shows: View, records: Records, failed: bool) -> None:
        self.quorum = quorum
        self.crowd = quorum.crowd
        self.me = me
        self.replica = Replica(self.crowd, me)
        self.shows = shows
        self.records = records
        self.failed = failed
        """Whether the step handled a failed write."""

    def explain(self, restarted: bool) -> None:
        """Take the actions that lead to the view `shows`, in the order in which a node takes them. `restarted` means
        that a new process began."""
        shows = self.shows
        if restarted:
            self.replica.recovers(shows["log"], common)
            before = self.replica.here
            self.replica.does("Crash", common(before["log"], shows["log"]), min(before["high"], shows["high"]))
        if (self.replica.here["epoch"], self.replica.here["voted"]) != (shows["epoch"], shows["voted"]):
            self._enters(shows["epoch"], shows["voted"])
        if shows["leads"] and not self.replica.here["leads"]:
            self.replica.does("Elect", self.replica.here["polled"])
        self._writes(shows["log"])
        self._secures()
        if self.replica.here["polled"] and not shows["polled"]:
            self.replica.does("Resign")

    def _enters(self, epoch: int, voted: str) -> None:
        """Explain that the replica's vote file has another epoch, or a vote."""
        if voted == self.me:
            self.replica.does("Run", epoch)
            self.quorum.sent_states.ran(self.me, self.replica.here)
        elif voted == NOBODY:
            self.replica.does("Hear", epoch)
        else:
            self.replica.does("Vote", voted, others={voted: self.quorum.sent_states.candidate(voted, epoch)})
            self.quorum.votes(self.me, voted, epoch)

    def _writes(self, log: Value) -> None:
        """Take the actions that explain the changes of the replica's log: its own appends while it leads, and otherwise
        what it fetched from its leader."""
        same = common(self.replica.here["log"], log)
        if same < len(self.replica.here["log"]):
            if self.failed:
                self.replica.does("Undo", same)
            else:
                self._follows("Diverge", same)
        if same < len(log) and not self.replica.here["leads"]:
            self._follows("Fetch", len(log))
        while len(self.replica.here["log"]) < len(log):
            self._secures()  # A request that waited for a commit is served in the step of that commit.
            self._changes(log[len(self.replica.here["log"])]["voters"])

    def _secures(self) -> None:
        """Take the actions that explain which records became durable and committed, among those that earlier actions
        have appended."""
        here = self.replica.here
        disk, high_watermark = (min(self.shows[name], len(here["log"])) for name in ("disk", "high"))
        if disk > here["disk"]:
            self.replica.does("Flush", disk)
        if high_watermark > here["high"]:
            self._commits(high_watermark)

    def _follows(self, action: str, upto: int) -> None:
        """Take a follower's action of the specification, with the leader set back to the state in which it sent its
        last message to this follower."""
        epoch = self.shows["epoch"]
        leader = self.quorum.leader(epoch)
        view = self.quorum.sent_states.leader(self.me, leader, epoch)
        self.replica.does(action, leader, upto, others=None if view is None else {leader: view})

    def _changes(self, voters: frozenset[str]) -> None:
        """Explain that the leader has written a record with the voter set `voters`."""
        log = self.replica.here["log"]
        now: frozenset[str] = next((entry["voters"] for entry in reversed(log) if entry["voters"]), frozenset())
        if voters - now:
            self.replica.does("Add", *(voters - now))
        elif now - voters:
            self.replica.does("Remove", *(now - voters))
        else:
            self.replica.does("Update")

    def _commits(self, high_watermark: int) -> None:
        if self.replica.here["leads"]:
            self.replica.does(
                "Commit", high_watermark, others=self.crowd.silent(self.me) | self.quorum.sent_states.counted(self.me)
            )
            self.quorum.commits(self.records, high_watermark)
        else:
            self.replica.does("Know", high_watermark)
