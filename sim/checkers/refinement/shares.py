"""This module maps the share partitions of one group and one topic to the specification SharePartition.

The leader of a partition hands records to the members of a share group (KIP-932), and sends their delivery states to
the share coordinator, which stores them. Both report what they do as *labels*, which this module repeats as actions of
the specification. Its variables get their values as follows:

    views                       the `InFlightRecords` of each `SharePartition`, by the epoch of its leader
    stored                      the state of the share coordinator after the last committed record
    accepted                    the acknowledgements that responses have confirmed to members
    answers, over, sent, holds  not observable: only the actions change them
    letters                     likewise; with `emulate.kafka`, a dropped letter counts as written
    pauses                      likewise; a leader may pause a record more often than the specification requires

The specification has one state for all finished records, because a leader merges adjacent ones. So this module checks
how they ended: a run of finished records has the state of one of them, and a member gets the confirmation of an accept
only for a record that a leader has accepted, and not for one that it has archived.

Invariant: every change of a leader's in-flight records is compared, and so is every record of a share coordinator when
it is committed.
"""

from collections.abc import Iterable
from functools import lru_cache
from time import perf_counter_ns
from typing import Any, Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.names import SHARE_STATE_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.features.share_partitions.in_flight import InFlightRecords
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.partition import SharePartition
from odradek.core.features.share_partitions.service import Shares, StateWritten
from odradek.core.features.share_partitions.states import (
    ACKNOWLEDGED,
    ACQUIRED,
    ARCHIVED,
    AVAILABLE,
    FINISHED,
    StateRange,
    ranges_in,
)
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.refinement.labelled import LabelledWalk
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.sim.world import Violation, World
from odradek.sim.world.host import Host
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, boolean, function

BY_MEMBER: Final = ("Acquire", "Accept", "Reject", "Release")
"""The actions that have a member of the group among their arguments."""
ARCHIVING_ACTIONS: Final = ("Reject", "Release", "Skip", "Archive", "DropLetters")
"""The actions after which a record is archived, if it is finished."""


@lru_cache(maxsize=8)
def module(limit: int, letters: bool, backoff: bool, first_pause: int) -> Spec:
    """The specification for a delivery limit, with or without dead letters and pauses before retries."""
    constants = {"Limit": limit, "Letters": boolean(letters), "Backoff": boolean(backoff), "FirstPause": first_pause}
    return load_module("SharePartition", constants)


def _record(state: int, count: int, member: str = "") -> Value:
    """Returns a record as a value of the specification, in which all finished records are equal."""
    if state in FINISHED:
        return Fn(state=ACKNOWLEDGED, count=0, member="")
    return Fn(state=state, count=count, member=member if state == ACQUIRED else "")


def _stored(epoch: int, start: int, ranges: Iterable[StateRange]) -> Value:
    """Returns the stored state as a value of the specification, in which the group begins at offset 0."""
    records = {at: _record(state, n) for first, after, state, n in ranges for at in range(first, after)}
    return Fn(epoch=epoch, start=max(0, start), records=function(records))


def _view(in_flight: InFlightRecords) -> Value:
    """Return a leader's in-flight records as its entry of `views`, without those that were never delivered."""
    records = {
        at: _record(span.state, span.delivery_count, span.member)
        for span in in_flight.spans
        if span.delivery_count or span.state != AVAILABLE
        for at in range(span.first, span.after)
    }
    return Fn(start=in_flight.start, records=function(records))


def _action(epoch: int, name: str, first: int = 0, after: int = 0, member: str = "") -> Label:
    """Translate a label of the leader in `epoch` into an action on the offsets from `first` to just before `after`."""
    offsets = frozenset(range(first, after))
    if name in BY_MEMBER:
        return name, (epoch, member, offsets)
    return name, (epoch, offsets) if offsets else (epoch,)


def _send_action(epoch: int, ranges: list[StateRange]) -> Label:
    """Return the action in which a leader sends the states of these records to the share coordinator."""
    return "Send", (epoch, frozenset(at for first, after, _, _ in ranges for at in range(first, after)))


class LogPosition(NamedTuple):
    """The position of a share coordinator's record. `shard` is its partition of the share state topic."""

    shard: int
    leader_epoch: int
    offset: int


class SharePartitions(Tie):
    """This class checks the share partitions of one group against the TLA+ specification SharePartition."""

    modules = ("SharePartition",)

    def __init__(
        self,
        world: World,
        group: str,
        limit: int,
        letters: bool,
        has_own_backoff: bool = False,
        *,
        emulates_kafka: bool = False,
    ) -> None:
        self.world = world
        self.emulates_kafka = emulates_kafka
        """Whether an acknowledgement of a record before the stored start offset succeeds, however the record ended."""
        self.group = group
        self.spec = module(limit, letters, has_own_backoff or not emulates_kafka, 1 if has_own_backoff else 2)
        self.walks: dict[int, LabelledWalk] = {}
        """The state of the specification for each partition of the topic, by its index."""
        self.epochs: dict[int, int] = {}
        """For each partition, the leader epoch in the coordinator's committed state."""
        self.loaded_partitions: dict[str, dict[SharePartition, InFlightRecords]] = {}
        """For each node, the share partitions that it has loaded."""
        self.uncommitted: dict[LogPosition, StateWritten] = {}
        """The uncommitted records of share coordinators, by their partition, leader epoch and offset."""
        self.committed: dict[int, int] = {}
        """For each partition of the share state topic, the offset up to which commits have been processed."""
        self.outcomes: dict[int, set[tuple[int, int]]] = {}
        """For each partition, the offsets that some leader has finished, each with ACKNOWLEDGED or ARCHIVED."""

    def live_walks(self) -> list[LabelledWalk]:
        """Return the walk of each share partition."""
        return list(self.walks.values())

    def began(self, host: Host) -> None: ...

    def ends(self) -> None: ...

    def dies(self, host: Host, power: bool) -> None:
        for partition in self.loaded_partitions.pop(host.name, {}):
            self._walk(partition.key.partition).take([("Resign", (partition.leader.epoch,))], {})

    def accepted(self, index: int, offsets: list[int]) -> None:
        """A member has received the confirmation that it has accepted these records."""
        if self.stopped:
            return
        self._walk(index).take([("Answer", (self.epochs[index], frozenset(offsets)))], {})
        for offset in offsets:
            if not self.emulates_kafka or offset >= self._walk(index)["stored"]["start"]:
                self._check_outcome(index, range(offset, offset + 1), ACKNOWLEDGED, "a response")

    def _check_outcome(self, index: int, offsets: range, state: int, where: str) -> None:
        """Check that an action has given this state to one of these finished records."""
        if self.outcomes.get(index, set()).isdisjoint([(offset, state) for offset in offsets]):
            outcome = "accepted" if state == ACKNOWLEDGED else "archived"
            what = f"{where} has offsets {offsets[0]} to {offsets[-1]} as {outcome}, which none of them was"
            raise Violation("StepAllowed", f"share partition {index}: {what}")

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check a step of a node, first as a share coordinator and then as a leader. A label in `shares.labels` is
        either a record that a coordinator has written, or a newly loaded share partition with its in-flight records."""
        assert host.node is not None
        if SHARE_STATE_TOPIC not in host.node.broker.coordinators:
            return
        began, shares = perf_counter_ns(), SHARE_PARTITIONS.of(host.node.broker)
        labels, shares.labels = shares.labels or [], []
        loaded_partitions = self.loaded_partitions.setdefault(host.name, {})
        self._follow_commits(
            shares, [label for label in labels if isinstance(label, StateWritten) and label.key.group == self.group]
        )
        loaded_partitions |= {
            label[0]: label[1]
            for label in labels
            if not isinstance(label, StateWritten) and label[0].key.group == self.group
        }
        for partition, in_flight in list(loaded_partitions.items()):
            if in_flight.labels or partition.failure is not None:
                self._check_leader(partition, in_flight)
            if partition.failure is not None:
                del loaded_partitions[partition]
        self.spent_ns += perf_counter_ns() - began

    def _walk(self, index: int) -> LabelledWalk:
        if index not in self.walks:
            shared = set(self.spec.variables) - {"views"}  # Each leader epoch counts as a node.
            self.walks[index] = LabelledWalk(self.spec, f"share partition {index}", self.world.count, shared)
        return self.walks[index]

    def _check_leader(self, partition: SharePartition, in_flight: InFlightRecords) -> None:
        """Take the actions that a leader has reported, and compare the result with its in-flight records."""
        walk, epoch = self._walk(partition.key.partition), partition.leader.epoch
        labels, in_flight.labels = in_flight.labels or [], []
        if epoch in walk["over"]:
            labels.insert(0, ("Return",))
        walk.take([action for label in labels for action in self._actions(epoch, label)], {})
        walk.compare(epoch, {"views": _view(in_flight)})
        self._follow_outcomes(partition.key.partition, labels, in_flight)
        if partition.failure is not None:
            walk.take([("Evict" if partition.failure is ErrorCode.FENCED_STATE_EPOCH else "Resign", (epoch,))], {})

    def _actions(self, epoch: int, label: tuple[Any, ...]) -> list[Label]:
        """Return the actions for which a label of the leader in `epoch` stands."""
        name, *arguments = label
        if name == "Send":
            return [_send_action(epoch, arguments[0])]
        if name == "Archive" or (name == "DropLetters" and self.emulates_kafka):
            return [_action(epoch, "WriteLetters", *arguments), _action(epoch, "Archive", *arguments)]
        return [_action(epoch, "Archive" if name == "DropLetters" else name, *arguments)]

    def _follow_outcomes(self, index: int, labels: list[tuple[Any, ...]], in_flight: InFlightRecords) -> None:
        """Record how the labelled actions have finished records, and check the finished spans that they touch."""
        outcomes = self.outcomes.setdefault(index, set())
        ending = [label for label in labels if label[0] == "Accept" or label[0] in ARCHIVING_ACTIONS]
        for action, first, after, _ in ending:
            unfinished = [span for span in in_flight.within(first, after) if span.state not in FINISHED]
            finished = set(range(first, after)).difference(*[range(span.first, span.after) for span in unfinished])
            outcomes.update([(offset, ACKNOWLEDGED if action == "Accept" else ARCHIVED) for offset in finished])
        for _, first, after, _ in ending:
            for span in in_flight.within(first, after):
                if span.state in FINISHED:
                    self._check_outcome(index, range(span.first, span.after), span.state, "the leader")

    def _follow_commits(self, shares: Shares, new: list[StateWritten]) -> None:
        """Remember the `new` records of this node's coordinators, and check those that are committed now. A record is
        skipped if one of another leader epoch has taken its offset."""
        for written in new:
            position = LogPosition(written.leader.partition.partition, written.leader.epoch, written.offset)
            self.uncommitted[position] = written
        if not self.uncommitted:
            return
        for shard, host in shares.shards.hosts.items():
            leader: Leader = host.leader
            positions = [position for position in self.uncommitted if position.shard == shard]
            for position in sorted(positions, key=lambda position: position.offset):
                if position.leader_epoch == leader.epoch and position.offset >= leader.log.end:
                    del self.uncommitted[position]  # The append was undone.
                elif position.offset < leader.high_watermark:
                    written = self.uncommitted.pop(position)
                    is_new = position.offset >= self.committed.get(shard, 0)
                    if is_new and leader.log.epochs.around(position.offset)[0] == position.leader_epoch:
                        self._check_stored(written)
            self.committed[shard] = max(leader.high_watermark, self.committed.get(shard, 0))

    def _check_stored(self, written: StateWritten) -> None:
        """Take the action for a committed record, and compare the result with the coordinator's state. Store is a
        leader's write of states, and Read is its first read, which fences earlier leaders."""
        entry: Any = written.entry
        index, stored = written.key.partition, written.stored
        assert stored is not None, "no state of this group is deleted"
        labels: list[Label] = []
        if hasattr(entry, "state_batches"):
            labels.append(("Store", (_stored(entry.leader_epoch, entry.start_offset, ranges_in(entry.state_batches)),)))
        elif hasattr(entry, "leader_epoch"):
            labels.append(("Read", (entry.leader_epoch,)))
        self.epochs[index] = stored.leader_epoch
        ranges = [*stored.ranges, *(state_range for page in stored.pages for state_range in page.ranges)]
        self._walk(index).take(labels, {"stored": _stored(stored.leader_epoch, stored.start, ranges)})
