"""This module compares one partition with replicas on several nodes with the specification PartitionReplication.

The labels of a replica's step become actions (`replica_steps.py`, and `replica_restarts.py` for a crash). Their result
must equal what `replicas.py` reads from the node. The other variables belong to no replica:

    ctl, reserve, reg, fenced   the newest committed image that any node has applied; `reserve.last` stays empty
    told            the records below the highest offset that a client received, as the first replica committed them;
                    all committed records where the clients report nothing, as in internal topics
    count.unclean   whether the faults allow the partition to lose records (`losses.py`)

Only the action properties check the controller's steps here. The specification does not describe reassignments: a node
without a replica has an empty log. A long prefix that all replicas have, and that clients received, is left out. This
changes the result of no rule.

Invariant: allowed actions explain every change of a replica. Every state satisfies the invariants, and every action the
action properties.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Collection, Sequence
from functools import lru_cache, partial
from itertools import islice
from typing import Final, NamedTuple

from odradek.core.base.machine import Label
from odradek.core.replica.labels import LogOffsets
from odradek.sim.checkers.model import PartitionKnowledge
from odradek.sim.checkers.refinement import replica_restarts
from odradek.sim.checkers.refinement.copies import BATCHES_KEPT, BATCHES_MAX, Batches, alike
from odradek.sim.checkers.refinement.labelled import LabelledWalk, View
from odradek.sim.checkers.refinement.losses import Losses
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.replica_steps import PartitionHistory, ReplicaStep
from odradek.sim.checkers.refinement.replicas import ABSENT, NO_LEADER, DiskFault, ObservedReplica, ReplicaState
from odradek.sim.checkers.refinement.walk import Seen
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, apply, boolean

SHARED: Final = ("ctl", "reserve", "reg", "fenced", "ask", "late", "told", "count")
"""The variables of the specification that belong to no replica."""

LOSS_INVARIANTS: Final = ("CandidateCompleteness", "ToldInLeader", "NoLossBelowMinIsrFailures", "ConsistentRead")

NO_FAULTS: Final = {"crashes": 0, "excused": 0, **dict.fromkeys(("crashed", "lossy", "resigned"), frozenset[int]())}
COUNTERS: Final = {unclean: Fn({"made": 0, **NO_FAULTS, "unclean": boolean(unclean)}) for unclean in (False, True)}
"""The variable `count`, by whether losses are allowed. Its other fields only bound the small models."""


@lru_cache(maxsize=16)
def module(replicas: frozenset[int], sync: bool, min_isr: int) -> Spec:
    """The specification for partitions of one kind; its coverage counts over all runs of this process."""
    given = {"Replicas": set(replicas), "None": NO_LEADER, "Sync": sync, "MinIsr": min_isr}
    return load_module("PartitionReplication", given)


class Metadata(NamedTuple):
    """The newest committed metadata of a partition and of all brokers, as values of the specification."""

    ctl: Value
    reg: Value
    fenced: Value
    eligible: frozenset[int]
    """The replicas that may be elected, whether they are in the ISR or not."""
    is_unclean: bool = False
    """Whether the leader was elected although it may lack records."""


class PartitionWalk:
    """This class checks one partition on all nodes, whose ids are 1..n. `knowledge` is what its clients received.
    Without it, they count as having received all that is committed."""

    def __init__(
        self,
        name: str,
        spec: Spec,
        metadata: Metadata,
        knowledge: PartitionKnowledge | None,
        count: Callable[[str], None],
    ) -> None:
        self.walk = LabelledWalk(spec, name, count, SHARED)
        self.nodes = range(1, len(self.walk["log"]) + 1)
        self.replicas = {node: ObservedReplica() for node in self.nodes}
        self.metadata = metadata
        self.history = PartitionHistory()
        self.losses = Losses(self.replicas)
        self.committed = Batches()
        """The batches that some replica has had below its high watermark."""
        self.recovered_end = -1
        """The metadata offset at which the quorum was last recovered. A running process may then register again."""
        self._commits: deque[tuple[int, ReplicaState]] = deque()
        """For each advance of `committed`, the first node that showed it, and its state. Entries below what clients
        have received are dropped."""
        self._knowledge = knowledge
        self._knowledge_read = (0, 0, 0)
        """The numbers of forgiven power cuts, acknowledged records and read records that `knowledge` last had."""
        self._received_end = 0
        """The offset after the last record that a client has read, or has seen acknowledged."""
        self._lost_end = 0
        """The highest offset that was committed before a loss. Responses with lost records may still arrive."""
        self.walk.set_variables(self._variables())

    # The steps of replicas -------------------------------------------------------------------------------------------

    def step(self, node: int, labels: Sequence[Label], state: ReplicaState, offsets: LogOffsets) -> None:
        """Check a step of a replica: its labels must lead to the observed `state`, in which its log has `offsets`."""
        replica, history = self.replicas[node], self.history
        before = replica.state
        is_new_process = bool(replica.crashes) or before is ABSENT
        if state.length < history.omitted or (is_new_process and replica.disk_fault is not DiskFault.NONE):
            self._omit(0)
        epochs = {state.broker_epoch} if is_new_process else {before.broker_epoch, state.broker_epoch}
        step = ReplicaStep(self.walk, history, node, replica, sorted(epochs))
        if is_new_process:
            self._start(step, labels, state)
        elif state.broker_epoch != before.broker_epoch:
            if not before.broker_epoch < self.recovered_end <= state.broker_epoch:
                raise step.violation(f"its process has changed its broker epoch to {state.broker_epoch}")
            step.repeat_fetch()
        for label in labels:
            step.take(label)
        if state.phase == "damaged":
            # The content of a quarantined log cannot be observed.
            length, durable = history.omitted + len(step.own("log")), history.omitted + step.own("disk")
            state = state._replace(length=length, durable=durable)
        elif step.own("phase") == "up":
            step.follow_log(offsets)
        replica.state = state
        self.walk.compare(node, state.view(history.omitted, self.nodes))
        self.observe(self.metadata)

    def _start(self, step: ReplicaStep, labels: Sequence[Label], state: ReplicaState) -> None:
        """Take the actions that precede the first label of a process, or of a new replica."""
        node, replica = step.node, step.replica
        is_damaged = state.phase == "damaged" or replica.disk_fault is DiskFault.QUARANTINE
        if is_damaged and replica.disk_fault is not DiskFault.WIPE:
            if step.own("phase") != "damaged":
                step.perform("Damage")
        else:
            if replica.crashes:
                survived = replica_restarts.surviving_log(step, state, labels)
                self.losses.replica_returned(node, state)
                is_shortened = replica_restarts.is_shortened(step, survived)
                self.losses.are_allowed |= is_shortened and node in self.metadata.eligible
                self.walk.set_variables({"count": COUNTERS[self.losses.are_allowed]})
                replica_restarts.crash(step, survived)
            if state.broker_epoch <= replica.state.broker_epoch:
                raise step.violation(f"a new process has a role in the old broker epoch {state.broker_epoch}")
            self.walk.assume(node, phase="up")  # The controller's action Register does that.
            if is_damaged:
                step.perform("Damage")
        replica.crashes = []
        replica.disk_fault = DiskFault.NONE

    def remove(self, node: int, labels: Sequence[Label], broker_epoch: int) -> ObservedReplica:
        """Take the last labels of a replica that has left its node, and return that replica."""
        replica = self.replicas[node]
        if labels and not replica.crashes:
            if replica.state is ABSENT:
                self._omit(0)
                self.walk.assume(node, phase="up")
            epochs = sorted({replica.state.broker_epoch, broker_epoch})
            step = ReplicaStep(self.walk, self.history, node, replica, epochs)
            for label in labels:
                step.take(label)
        self.put(node, replica.successor())
        return replica

    def put(self, node: int, replica: ObservedReplica) -> None:
        """Give a node another replica, in the state that this replica last had. That is no action."""
        self.replicas[node] = replica
        if replica.state is not ABSENT:
            self._omit(0)
        self.walk.assume(node, **replica.state.view(self.history.omitted, self.nodes))

    # The controller and the clients ----------------------------------------------------------------------------------

    def observe(self, metadata: Metadata, absent: Callable[[], Collection[int]] = tuple) -> None:
        """Check the partition with this metadata, and with what its clients have received by now. `absent` returns the
        nodes that faults have kept from an election at this time."""
        is_election = metadata.ctl["epoch"] != self.metadata.ctl["epoch"]
        self.metadata = metadata
        if is_election and metadata.ctl["leader"] in self.losses.restored:
            self._excuse_restored_leader(metadata.ctl["leader"], absent())
        self._update_losses()
        for node, replica in self.replicas.items():
            if replica.state.high_watermark > len(self.committed.ends):
                self.committed.extend(replica.copy.batches, replica.state.high_watermark)
                self._commits.append((node, replica.state))
        if self._read_knowledge() and not self.losses.are_allowed:
            self._check_received()
        self.walk.step_to(self._shared_variables())
        states = [replica.state for replica in self.replicas.values() if replica.state is not ABSENT]
        if any(state.length - self.history.omitted > BATCHES_MAX for state in states):
            common = alike([state.batches[: state.length] for state in states])
            self._omit(max(0, min(self._received_batches(), common) - BATCHES_KEPT))

    def _shared_variables(self) -> Seen:
        metadata = self.metadata
        return {
            "ctl": metadata.ctl,
            "reserve": _reserve(metadata.eligible - metadata.ctl["isr"] - self.losses.restored),
            "reg": metadata.reg,
            "fenced": metadata.fenced,
            "told": tuple(self.committed.values[self.history.omitted : self._received_batches()]),
            "count": COUNTERS[self.losses.are_allowed],
        }

    def _variables(self) -> Seen:
        views = [replica.state.view(self.history.omitted, self.nodes) for replica in self.replicas.values()]
        return {name: tuple([view[name] for view in views]) for name in views[0]} | self._shared_variables()

    def _read_knowledge(self) -> bool:
        """Update `_received_end` from the offsets that were acknowledged with acks=all, or read, since the last call.
        Returns whether it has grown."""
        knowledge, before = self._knowledge, self._received_end
        high_watermark = self.committed.ends[-1] if self.committed.ends else 0
        if knowledge is None:
            self._received_end = high_watermark
            return high_watermark > before
        forgiven, *counts = self._knowledge_read
        self._knowledge_read = (knowledge.forgiven, len(knowledge.acked), len(knowledge.seen))
        if knowledge.forgiven != forgiven:
            counts = [0, 0]  # The clients' model forgets all at a power cut that may lose records.
        for offsets, count in zip((knowledge.acked, knowledge.seen), counts, strict=True):
            if len(offsets) > count:
                self._received_end = max(self._received_end, 1 + max(islice(reversed(offsets), len(offsets) - count)))
        if self._received_end == before:
            return False
        if self._received_end > max(high_watermark, self._lost_end) and not self.losses.are_allowed:
            what = f"clients have received records below {self._received_end}, but {high_watermark} is committed"
            raise Violation("StepAllowed", f"{self.walk.name}: {what}")
        return True

    def _received_batches(self) -> int:
        """Return the number of batches that clients have received. They may have only a part of the last one."""
        ends = self.committed.ends
        return min(bisect_left(ends, self._received_end) + 1, len(ends)) if self._received_end else 0

    def _check_received(self) -> None:
        """Check that clients may have received their new records. It is unknown which replica has served them, so the
        action Tell is taken by the first one that has committed them."""
        received, omitted = self._received_batches(), self.history.omitted
        if received - omitted > len(self.walk["told"]):
            while self._commits[0][1].high_watermark < received:
                self._commits.popleft()
            node, state = self._commits[0]
            self.walk.perform(node, "Tell", (node, received - omitted), {node: state.view(omitted, self.nodes)})

    # Losses ----------------------------------------------------------------------------------------------------------

    def suspect(self, node: int) -> None:
        """Record that a fault may have taken records from the replica of a node that is down."""
        if self.replicas[node].state is not ABSENT:
            self.losses.suspects[node] = apply(self.metadata.reg, node)
            self.losses.are_allowed |= self.losses.are_unavoidable(self.metadata.eligible, self.metadata.reg)

    def disk_replaced(self, node: int, fault: DiskFault) -> None:
        """Record that the disk of a node was replaced by an empty one, or by a snapshot."""
        self.replicas[node].disk_replaced(fault)
        self.suspect(node)
        if fault is DiskFault.RESTORE and node in self.losses.suspects:
            self.losses.restored.add(node)

    def _excuse_restored_leader(self, leader: int, absent: Collection[int]) -> None:
        """Allow a loss if a restored replica was elected while every replica with more committed records was absent."""
        committed = self.committed.values
        held = {node: alike([replica.state.batches, committed]) for node, replica in self.replicas.items()}
        self.losses.are_allowed |= all(node in absent for node, count in held.items() if count > held[leader])

    def _update_losses(self) -> None:
        losses, metadata = self.losses, self.metadata
        if losses.suspects:
            losses.forget_recovered(self.committed.values, self._received_batches())
        leader = self.replicas.get(metadata.ctl["leader"])
        if metadata.is_unclean or losses.are_unavoidable(metadata.eligible, metadata.reg):
            losses.are_allowed = True
        elif losses.are_allowed and leader and losses.can_end(leader, metadata.ctl["epoch"], metadata.eligible):
            self._end_loss(metadata.ctl["leader"])

    def _end_loss(self, node: int) -> None:
        """Check for losses again, if the invariants hold for what the leader on `node` has committed. Clients can count
        on those records from now on."""
        leader = self.replicas[node]
        survived = Batches()
        survived.extend(leader.copy.batches, leader.state.high_watermark)
        # No client can read at a replica that is down.
        states = {
            replica: replica.state._replace(high_watermark=0) if replica.crashes else replica.state
            for replica in self.replicas.values()
        }
        views = [state.view(0, self.nodes) for state in states.values()]
        variables = {name: tuple([view[name] for view in views]) for name in views[0]} | self._shared_variables()
        variables |= {"told": tuple(survived.values), "count": COUNTERS[False]}
        if not self.walk.would_hold(LOSS_INVARIANTS, variables):
            return
        self._omit(0)
        for replica, state in states.items():
            replica.state = state
        self._lost_end = max([self._lost_end, *self.committed.ends[-1:]])
        self.committed = survived
        self._received_end = survived.ends[-1] if survived.ends else 0
        self._commits = deque([(node, leader.state)])
        self.losses.end(leader.state.batches[: leader.state.length])
        self.walk.set_variables(variables)
        self.walk.count("spec partitions judged anew after a loss")

    # Long logs -------------------------------------------------------------------------------------------------------

    def _omit(self, count: int) -> None:
        """Set the number of leading batches that the state of the specification leaves out. That is no action."""
        before = self.history.omitted
        if count == before:
            return
        self.history.omitted = count
        for node, replica in self.replicas.items():
            self.walk.assume(node, **replica.state.view(count, self.nodes))
        conversion = partial(_shifted, tuple(self.committed.values[count:before]), max(0, count - before))
        self.walk.convert((), conversion, **self._shared_variables())


@lru_cache(maxsize=64)
def _reserve(elr: frozenset[int]) -> Value:
    return Fn({"elr": elr, "last": frozenset()})


def _shifted(added: Value, dropped: int, view: View) -> View:
    """Return the view of a message's sender with other leading batches: those `added` again, or without `dropped`."""
    positions = {name: max(0, view[name] + len(added) - dropped) for name in ("hw", "disk")}
    return view | positions | {"log": added + view["log"][dropped:]}
