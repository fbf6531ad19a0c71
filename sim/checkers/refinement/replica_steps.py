"""This module turns the labels of one replica (`core/replica/labels.py`) into actions of PartitionReplication.

A label has offsets, and an action has numbers of batches. A label whose action would change nothing is skipped.

Two kinds of message connect the replicas. A fetch is checked with the follower as it was when it sent that position. A
response is checked with the leader as it last was in the follower's epoch: within an epoch the leader's log and high
watermark only grow, so that state has all that any of its responses had.

Invariant: every action is allowed in the state in which it is taken.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from odradek.core.base.machine import Label
from odradek.core.replica.labels import REMOVE, SEND_FETCH, LogOffsets
from odradek.core.wire.fetch import FetchPartition
from odradek.sim.checkers.refinement.copies import Batches, alike
from odradek.sim.checkers.refinement.labelled import LabelledWalk, Senders, View
from odradek.sim.checkers.refinement.replicas import (
    NO_LEADER,
    NO_ROLE,
    ObservedReplica,
    batches_below,
    end_offset,
    fetch_position,
    known_metadata,
)
from odradek.sim.world import Violation
from odradek.specs.checker.spec import State
from odradek.specs.tla.values import Value, with_value

LATEST: Final = 0
"""The step under which all messages are recorded, so that the latest one with the same content is found."""


class PartitionHistory:
    """What the actions of all replicas of a partition read, apart from the variables of the specification."""

    def __init__(self) -> None:
        self.omitted = 0
        """The number of batches that are left out at the start of the logs in the specification's state."""
        self.decided: Mapping[int, Value] = {}
        """By partition epoch, each state of the partition that the controller has decided."""
        self.isr_requests: dict[int, Value] = {}
        """The last AlterPartition request of each leader."""
        self.removed = Batches()
        """The batches that are uploaded, deleted or compacted (`removed.py`)."""
        self.local_starts: set[int] = set()
        """The offsets at which the local logs of leaders have begun."""
        self.may_wait_for_bucket = False
        """Whether the cluster has a bucket. Any topic may have uploads there that the metadata has forgotten."""
        self.protected_epoch: int | None = None
        """From this leader epoch on, no unclean election has given up committed records. It is None below the feature
        level at which the metadata says that."""


class ReplicaStep:
    """This class takes the actions of one step of the replica on `node`. `broker_epochs` are those that its process
    has had in this step: two, if it has registered again."""

    def __init__(
        self,
        walk: LabelledWalk,
        history: PartitionHistory,
        node: int,
        replica: ObservedReplica,
        broker_epochs: Sequence[int],
    ) -> None:
        self.walk = walk
        self.history = history
        self.node = node
        self.replica = replica
        self.broker_epochs = broker_epochs

    def own(self, variable: str) -> Value:
        """Return this replica's entry of a variable, after the actions so far."""
        return self.walk.entry(self.node, variable)

    @property
    def leads(self) -> bool:
        """Whether the replica acts as the leader, after the actions so far."""
        return bool(self.own("seen")["leader"] == self.node)

    def perform(self, action: str, *witnesses: Any, senders: Senders | None = None, **given: Value) -> State:
        """Take an action whose first argument is this replica. The specification's counters stay as they are."""
        given.setdefault("count", self.walk["count"])
        after = self.walk.perform(self.node, action, (self.node, *witnesses), senders, **given)
        if action in ("LearnLeader", "Produce", "AdvanceHw"):
            self.walk.record_message(self.node, self.own("seen")["epoch"], LATEST)
        return after

    def take(self, label: Label) -> None:
        """Take the actions of the log that have happened before a label, and then the action of the label."""
        offsets: LogOffsets = label.witnesses[0]
        if label.action in ("LearnLeader", "LearnFollower"):
            self.replica.partition_epoch = label.witnesses[1]
        if self.own("phase") == "damaged":
            self._take_while_damaged(label)
            return
        self.follow_log(offsets)
        reported: tuple[Any, ...] = (label.action, *label.witnesses[1:])
        match reported:
            case "LearnLeader" | "LearnFollower", partition_epoch, high_watermark:
                self._learn(label.action, partition_epoch, high_watermark, offsets)
            case "Fetch", follower, broker_epoch, position:
                self._count_fetch(follower, broker_epoch, position)
            case "AdvanceHw", high_watermark:
                if (committed := batches_below(self.own("log"), high_watermark)) > self.own("hw"):
                    self.perform("AdvanceHw", committed)
            case "ProposeIsr", isr:
                after = self.perform("ProposeIsr", frozenset(isr), ask=self.walk["ask"])
                self.history.isr_requests[self.node] = after[self.walk.index["ask"]]
            case ("RefuseAlter",):
                self._abandon_isr_request()
            case "Answer", fetch_offset, high_watermark:
                self._apply_response(fetch_offset, offsets.end, high_watermark)
            case "Diverge", offset:
                self._truncate(offset, offsets.start)
            case "SkipUploaded", offset:
                self._empty_log(offset)
            case ("Damage",):
                self.perform("Damage")
            case action, position if action == SEND_FETCH:
                self._send_fetch(position)
            case action, *_ if action != REMOVE:
                raise self.violation(f"an intact replica cannot take the action {action}")

    def _take_while_damaged(self, label: Label) -> None:
        """A damaged replica has no role in the specification. It learns its role again when it has emptied its log."""
        if label.action == SEND_FETCH:
            self._send_fetch(label.witnesses[1])
        elif label.action == "Recopy":
            self.perform("Recopy")
            self._take_role("LearnFollower", self.replica.partition_epoch)

    def violation(self, what: str) -> Violation:
        """Return the Violation for a step that no action of this replica allows."""
        return Violation("StepAllowed", f"{self.walk.name}: node {self.node}: {what}")

    # The log ---------------------------------------------------------------------------------------------------------

    def follow_log(self, offsets: LogOffsets) -> None:
        """Take the actions by which the log has reached these offsets."""
        if self.leads:
            self.history.local_starts.add(offsets.start)
            self.produce(offsets.written)
        elif (kept := batches_below(self.own("log"), offsets.end)) < len(self.own("log")):
            self.perform("GiveUp", kept)
        if (durable := batches_below(self.own("log"), offsets.acked_end)) > self.own("disk"):
            self.perform("Flush", durable)

    def produce(self, offset: int) -> None:
        """Let the leader's log grow by the batches that it has appended below `offset`."""
        batches = self.replica.copy.batches
        for batch in batches.values[self.history.omitted + len(self.own("log")) : batches.at(offset)]:
            self.perform("Produce", batch["id"])

    # Roles -----------------------------------------------------------------------------------------------------------

    def _learn(self, action: str, partition_epoch: int, high_watermark: int, offsets: LogOffsets) -> None:
        """Learn a decision of the controller. In a new role, the replica begins with this high watermark."""
        known, decided = self.own("seen"), self._decided(partition_epoch)
        if action == "LearnLeader" and known == decided:
            self._abandon_isr_request()  # The controller has found the requested ISR in force.
            return
        if self.leads and known["epoch"] != decided["epoch"]:
            self.produce(offsets.end)
        committed = batches_below(self.own("log"), high_watermark)
        if not self.leads:
            self._trust_removed(offsets.start)
        if known == NO_ROLE:
            self._recall(committed)
        elif committed < self.own("hw"):
            self.perform("Doubt", committed)
        self._take_role(action, partition_epoch)

    def _take_role(self, action: str, partition_epoch: int) -> None:
        decided = self._decided(partition_epoch)
        if action == "LearnFollower" and decided["leader"] == self.node and self.history.may_wait_for_bucket:
            action = "AwaitBucket"
        self.perform(action, ctl=decided)

    def _decided(self, partition_epoch: int) -> Value:
        if partition_epoch not in self.history.decided:
            raise self.violation(f"no controller has decided partition epoch {partition_epoch}")
        return self.history.decided[partition_epoch]

    def _trust_removed(self, local_start: int) -> None:
        """Raise the high watermark to the start of the local log. It lies below that in a new process, and in an
        elected replica that has just deleted the records before the start offset of its tier."""
        removed = self._removed_below(local_start)
        if len(removed) > self.own("hw"):
            self.perform("TrustUploaded", len(removed), told=removed)

    def _recall(self, committed: int) -> None:
        """Give a new process its first high watermark, which an earlier process must have known as committed."""
        if committed > self.own("hw"):
            prefix, omitted = self.own("log")[:committed], self.history.omitted
            if all(tuple(known[omitted : omitted + committed]) != prefix for known in self.replica.committed_prefixes):
                raise self.violation(f"it begins with a high watermark of {committed} batches, which it never had")
            self.perform("Recall", prefix)

    # The leader ------------------------------------------------------------------------------------------------------

    def _count_fetch(self, follower: int, broker_epoch: int, position: FetchPartition) -> None:
        counted = fetch_position(batches_below(self.own("log"), position.fetch_offset), broker_epoch)
        if counted == self.own("pos")[follower - 1]:
            return
        sender = self.walk.sender_view(follower, (*_fields_of(position), broker_epoch), LATEST)
        if sender is None:
            what = f"offset {position.fetch_offset} in broker epoch {broker_epoch}"
            raise self.violation(f"it counts a fetch from {what}, which node {follower} has not sent")
        action = "ReportDamage" if sender["phase"] == "damaged" else "Fetch"
        registrations = with_value(self.walk["reg"], follower, broker_epoch)
        self.walk.perform(self.node, action, (follower, self.node), {follower: sender}, reg=registrations)

    def _abandon_isr_request(self) -> None:
        self.walk.perform(self.node, "RefuseAlter", (), ask=self.history.isr_requests.get(self.node, ()))

    # The follower ----------------------------------------------------------------------------------------------------

    def _send_fetch(self, position: FetchPartition) -> None:
        self.replica.last_fetch = _fields_of(position)
        self.repeat_fetch()

    def repeat_fetch(self) -> None:
        """Record that the replica sends its last position. A fetch session does that in a new broker epoch too."""
        for broker_epoch in self.broker_epochs:
            self.walk.record_message(self.node, (*self.replica.last_fetch, broker_epoch), LATEST)

    def _leader(self) -> tuple[int, View]:
        """Return the leader whose response the follower applies, and its last view in the follower's epoch."""
        known = self.own("seen")
        view = self.walk.sender_view(known["leader"], known["epoch"], LATEST)
        if view is None:
            raise self.violation(f"it applies a response of node {known['leader']}, which has not led its epoch")
        return known["leader"], view

    def _apply_response(self, fetch_offset: int, end: int, high_watermark: int) -> None:
        log = self.own("log")
        if fetch_offset == end and batches_below(log, high_watermark) <= self.own("hw"):
            return
        leader, view = self._leader()
        view["hw"] = min(view["hw"], batches_below(view["log"], high_watermark))
        fetched_from = batches_below(log, fetch_offset)
        last_epoch = log[-1]["epoch"] if log else 0
        received = batches_below(view["log"], end) - fetched_from
        self.perform("Answer", leader, fetched_from, last_epoch, received, senders={leader: view})

    def _truncate(self, offset: int, local_start: int) -> None:
        before = self.walk.view(self.node)
        log = before["log"]
        kept = batches_below(log, offset)
        if kept == len(log):
            return  # Only an epoch without records is removed.
        if kept < before["hw"]:
            self._check_given_up(log[before["hw"] - 1], local_start)
        leader, view = self._leader()
        self.perform("Diverge", leader, kept, senders={leader: view})
        if kept not in round_ends(log, view["log"], self.history.local_starts):
            raise self.violation(f"it truncates its log to the offset {offset}, at which no epoch ends")

    def _check_given_up(self, batch: Value, local_start: int) -> None:
        """Check the property KnownIsKept of RestoredReplica for a truncation that removes this committed batch."""
        epoch = self.history.protected_epoch
        if epoch is not None and batch["epoch"] >= epoch and end_offset(batch) > local_start:
            what = f"node {self.node} truncates the batch {batch['id']}, which it knows as committed"
            raise Violation("KnownIsKept", f"{self.walk.name}: {what}, and which no unclean election has given up")

    # Removed records -------------------------------------------------------------------------------------------------

    def _removed_below(self, offset: int) -> Value:
        removed = self.history.removed
        return tuple(removed.values[self.history.omitted : removed.at(offset)])

    def _empty_log(self, offset: int) -> None:
        """Take the action for a log that is emptied, and then begins at `offset`."""
        removed = self._removed_below(offset)
        if self.own("log") == removed and self.own("hw") == len(removed):
            return
        if self.leads:
            # The log is emptied between two roles, and the label of the next role follows.
            self.perform("LearnFollower", ctl=known_metadata(NO_LEADER, self.own("seen")["epoch"]))
        if self.own("log")[: len(removed)] == removed:
            self.perform("CopyAgain", len(removed))
        else:
            self.perform("SkipUploaded", len(removed), told=removed)


def _fields_of(position: FetchPartition) -> tuple[int, ...]:
    return position.current_leader_epoch, position.fetch_offset, position.last_fetched_epoch


def round_ends(log: Value, leader_log: Value, local_starts: Collection[int] = ()) -> set[int]:
    """Return the numbers of batches that a follower may keep in one round of KIP-279. It keeps at least the batches
    that both logs have, and truncates at the end of an epoch of either log.

    `Diverge` says exactly where the last round truncates. It allows an earlier round to truncate anywhere, because the
    specification counts batches, while a node counts offsets. This function adds what the offsets show. A leader knows
    no epoch before its local log, and reports the start of that log, which is one of `local_starts`, as the end of all
    earlier epochs.
    """
    ends = [end for some in (log, leader_log) for end in {batch["epoch"]: end_offset(batch) for batch in some}.values()]
    agreed = alike([log, leader_log])
    return {kept for end in (*ends, *local_starts) if (kept := batches_below(log, end)) >= agreed}
