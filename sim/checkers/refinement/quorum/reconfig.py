"""This module maps a quorum whose voters change to the specification KRaftReconfig.

    log            each leader's first record, and the records about voters; `Epochs` and `VoterHistory` locate them
    disk, high     how many of these records lie below `Log.durable`, and below `Raft.high_watermark`
    epoch, voted   the content of the vote file on the disk
    leads          the class of `Raft.role`
    polled         is not observed: a vote counts here as soon as it is on the voter's disk

The records that a snapshot has replaced are committed, so the committed log supplies them.
"""

from bisect import bisect_left
from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.core.raft.election_store import ElectionState
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.ports import SnapshotId
from odradek.sim.checkers.refinement.labelled import LabelledWalk, View
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.quorum.mapping import ROLE_ENDS, LogMapping
from odradek.sim.checkers.refinement.quorum.members import Member, Members
from odradek.sim.world import World
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, boolean

NOBODY: Final = "nobody"
ACTS: Final = frozenset({"add", "remove", "update", "lose", "crash", "hear"})


@lru_cache(maxsize=16)
def module(replicas: frozenset[str], first: frozenset[str], begins_fixed: bool = False) -> Spec:
    """The specification for some replicas; its coverage counts over all runs of this process."""
    acts = ACTS | {"convert"} if begins_fixed else ACTS
    given = {"Replicas": replicas, "None": NOBODY, "First": first, "Runners": replicas, "Acts": acts}
    return load_module("KRaftReconfig", given)


@lru_cache(maxsize=4096)
def record(epoch: int, voters: frozenset[str]) -> Value:
    """Return the specification's value for a record. Equal records share one object."""
    return Fn({"epoch": epoch, "voters": voters})


class Records(NamedTuple):
    """The records of a log that the specification describes."""

    offsets: tuple[int, ...]
    values: tuple[Value, ...]

    def below(self, offset: int) -> int:
        """Return the number of records below the offset."""
        return bisect_left(self.offsets, offset)


class ReconfigMapping(LogMapping):
    """This class compares all replicas with KRaftReconfig. `first_voters` are those with which the quorum began.
    With `begins_fixed`, they are in no log until they are converted."""

    module = "KRaftReconfig"
    promises = ("LeaderCompleteness", "ElectionSafety", "CommittedIsKept")

    def __init__(
        self, members: Members, world: World, first_voters: frozenset[str], begins_fixed: bool = False
    ) -> None:
        spec = module(members.names, first_voters, begins_fixed)
        super().__init__(members, LabelledWalk(spec, "voters", world.count, ("led", "committed"), ("leads", "lost")))
        self._world = world
        self._first_voters = first_voters
        self._begins_fixed = begins_fixed
        self._committed = Records((), ())
        self._winners: dict[Value, frozenset[Value]] = {}
        """The replicas that have won an election and not yet written their first record, each with its voters."""
        self._last_read: dict[Value, tuple[object, Records]] = {}
        """By replica: a cache of `_records`, with all that it depends on."""

    def observe(self, member: Member) -> View:
        records, vote = self._records(member), self.members.observed_vote(member)
        return {
            "log": records.values,
            "disk": self.durable_length(member, records.below(member.log.durable)),
            "high": records.below(member.raft.high_watermark),
            "epoch": vote.epoch,
            "voted": self._voted(vote),
            "leads": boolean(isinstance(member.raft.role, RaftLeader)),
        }

    def _voted(self, vote: ElectionState) -> Value:
        return NOBODY if vote.voted is None else self.members.name_of(vote.voted)

    def _records(self, member: Member) -> Records:
        log = member.log
        inputs = (log, log.start, log.end, log.generation, log.epochs.latest, member.raft.history.entries[0])
        cached = self._last_read.get(member.name)
        if cached is None or cached[0] != inputs:
            cached = self._last_read[member.name] = inputs, self._read_records(member)
        return cached[1]

    def _read_records(self, member: Member) -> Records:
        """Return the first record of each leader, and the voter sets. The very first voter set counts as part of its
        leader's first record, unless a conversion has written it."""
        log = member.log
        (superseded_at, _), *voter_sets = member.raft.history.entries
        begins = max(log.start, superseded_at + 1)  # The log may still have records that a snapshot covers.
        replaced = self._committed.below(begins)
        offsets, values = self._committed.offsets[:replaced], self._committed.values[:replaced]
        last_epoch = values[-1]["epoch"] if values else 0
        by_offset = {
            offset: record(epoch, frozenset())
            for epoch, offset in zip(log.epochs.epochs, log.epochs.starts, strict=True)
            if begins <= offset < log.end and epoch != last_epoch
        }
        written = [(offset, self.members.names_in(voters)) for offset, voters in voter_sets if offset >= begins]
        if written and not values and not self._begins_fixed:
            first_set_at, first_set = written.pop(0)
            leader_at = max([offset for offset in by_offset if offset < first_set_at])
            by_offset[leader_at] = record(by_offset[leader_at]["epoch"], first_set)
        by_offset |= {offset: record(log.epochs.at(offset), voters) for offset, voters in written}
        in_log = sorted(by_offset)
        return Records((*offsets, *in_log), (*values, *[by_offset[offset] for offset in in_log]))

    def apply(self, member: Member, label: str, witnesses: tuple[Any, ...]) -> None:
        below = self._records(member).below
        length = len(self.entry(member, "log"))
        match label, witnesses:
            case "Start", (is_reset,):
                self._restart(member, is_reset)
            case "Flush", (offset,):
                self.flush(member, below(offset))
            case "BecomeLeader", (granting, _):
                self._winners[member.name] = self.members.names_of(granting)
            case "Propose", _ if member.name in self._winners:
                self.perform(member, "Elect", self._winners.pop(member.name))
            case "Add" | "Remove", (key,):
                self.perform(member, label, self.members.name_of(key))
            case "Update" | "Convert", ():
                self.perform(member, label)
            case "AdvanceHw", (offset, _) if below(offset) > self.entry(member, "high"):
                self._commit(member, below(offset))
            case "HearHw", (offset,):
                self._learn_commit(member, below(offset))
            case "Answer", (_, end) if below(end) > length:
                leader, senders = self.sender_of(member, member.message)
                self.perform(member, "Fetch", leader, below(end), senders=senders)
            case "Diverge", (end,) if below(end) < length:
                leader, senders = self.sender_of(member, member.message)
                self.truncate(member, "Diverge", leader, below(end), senders=senders)
            case "Undo", (end,) if below(end) < length:
                self.truncate(member, "Undo", below(end))
            case "Install", (snapshot,):
                self.perform(member, "Install", below(snapshot.end))
                self._learn_commit(member, below(snapshot.end))
            case _ if label in ROLE_ENDS:
                self._winners.pop(member.name, None)
                if self.entry(member, "polled"):
                    self.perform(member, "Resign")

    def persist(self, member: Member, vote: ElectionState) -> None:
        candidate = self._voted(vote)
        if (vote.epoch, candidate) == (self.entry(member, "epoch"), self.entry(member, "voted")):
            return
        campaign = ("the campaign", vote.epoch)
        if candidate == member.name:
            self.perform(member, "Run", vote.epoch)
            self.walk.record_message(member.name, campaign, self._world.steps)
        elif candidate == NOBODY:
            self.perform(member, "Hear", vote.epoch)
        elif self._is_campaigning(candidate, vote.epoch):
            self.perform(member, "Vote", candidate)
        else:
            view = self.recalled(candidate, campaign, self._world.steps)
            self.perform(member, "Vote", candidate, senders={candidate: view})

    def _is_campaigning(self, candidate: Value, epoch: int) -> bool:
        view = self.walk.view(candidate)
        return bool(view["epoch"] == epoch and view["polled"] and not view["leads"])

    def _commit(self, leader: Member, count: int) -> None:
        self.perform(leader, "Commit", count, senders=self.as_counted(leader, {"epoch": 0}))
        records = self._records(leader)
        if count > len(self._committed.offsets):
            self._committed = Records(records.offsets[:count], records.values[:count])

    def _learn_commit(self, member: Member, count: int) -> None:
        if count > self.entry(member, "high"):
            self.perform(member, "Know", count)

    # Crashes and faults of disks -------------------------------------------------------------------------------------

    def _restart(self, member: Member, is_reset: bool) -> None:
        records = self._records(member)
        self._winners.pop(member.name, None)
        if is_reset:
            self.perform(member, "Crash", self.entry(member, "disk"), 0)
            self.perform(member, "Install", len(records.values))
        else:
            self.undo_truncation(member, records.values)
            self.perform(member, "Crash", self.common_length(self.entry(member, "log"), records.values), 0)
        self._learn_commit(member, records.below(member.raft.high_watermark))

    def adopt(self, member: Member, is_new_process: bool) -> None:
        self.walk.assume(member.name, disk=0, polled=frozenset())
        super().adopt(member, is_new_process)

    def survives_loss(self, member: Member, is_whole_disk: bool) -> bool:
        """Return False: the specification has no action by which a replica loses what was durable, and remains."""
        return False

    def replace(self, lost: Value, member: Member) -> None:
        """Take the action Lose for the replica `lost`, and add the member under its new name."""
        self.walk.perform(lost, "Lose", (lost,))
        self.walk.add_node(module(self.members.names, self._first_voters, self._begins_fixed), member.name)

    def recover_quorum(self, survivor: Member, snapshot: SnapshotId) -> None:
        """Take the action RecoverQuorum. The snapshot counts as one record, which has the new voter set."""
        self.perform(survivor, "RecoverQuorum", snapshot.epoch)
        self._committed = Records((snapshot.end - 1,), self.walk["committed"])
