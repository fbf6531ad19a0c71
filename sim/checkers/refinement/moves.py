"""This module explains a step of one replica by actions of the specification PartitionReplication.

An action that a message causes is taken with the state that the sender had when it sent the message (see `past.py`).
Only the receiver's part of the result is kept.

Invariant: each action is allowed in the state in which it is taken, and the last action leads to the replica's new
state.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from operator import itemgetter
from typing import Any, Final

from odradek.core.types import made
from odradek.sim.checkers.refinement.copies import alike
from odradek.sim.checkers.refinement.replicas import NO_ONE, UNHEARD, Part, seen
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec, State
from odradek.specs.tla.values import Fn, Value, show, with_value

TOO_MANY: Final = 1000
"""A value for the specification's counter of crashes that lost records. It is above the counter's limit, so the action
Crash then allows no loss."""

OWN: Final = tuple([name for name in Part._fields if name != "reg"])
"""The variables in which only a replica changes its own entry. `reg` belongs to the controller."""

Parts = Mapping[int, Part]
"""The state of each replica, by node id. Ids start at 1."""


class Layout:
    """This class converts between a state of the specification and each replica's own values of the variables (its
    `Part`). A TLA+ function on the nodes 1..n is represented by a tuple."""

    def __init__(self, spec: Spec) -> None:
        self.columns: Callable[[State], State] = itemgetter(*[spec.index[name] for name in Part._fields])
        indexes = spec.index | {name: at for at, name in enumerate(["ask", *Part._fields], len(spec.variables))}
        self._pick: Callable[[State], State] = itemgetter(*indexes.values())

    def state(self, base: State, parts: Sequence[Part], isr_request: Value) -> State:
        """Return the state `base` with these parts of the replicas, and with this AlterPartition request."""
        return self._pick((*base, isr_request, *zip(*parts)))  # noqa: B905


layout = lru_cache(maxsize=16)(Layout)


class Moves:
    """This class takes the actions of one step of the replica on node `here`."""

    def __init__(self, walk: Walk, here: int, parts: list[Part], message: Parts, isr_request: Value) -> None:
        self.walk = walk
        self.here = here
        self.parts = parts
        """The states of all replicas before the step."""
        self.part = parts[here - 1]
        """The state of this replica after the actions so far."""
        self.layout = layout(walk.spec)
        self.message = message
        """The sender of the step's message, with its state at the time of sending."""
        self.isr_request = isr_request
        """This node's last AlterPartition request."""

    @property
    def leads(self) -> bool:
        return bool(self.part.phase == "up" and self.part.seen["leader"] == self.here)

    # Taking an action ------------------------------------------------------------------------------------------------

    def take(self, action: str, *witnesses: Any, others: Parts | None = None, **known: Value) -> State:
        """Take an action, and return the state after it. `others` gives replicas with earlier states, and `known`
        variables with other values."""
        after = self.walk.after(self.here, OWN, action, witnesses, self._where(others, known))
        self.part = made(Part, map(itemgetter(self.here - 1), self.layout.columns(after)))
        return after

    def _where(self, others: Parts | None = None, known: dict[str, Value] | None = None) -> State:
        parts = self.parts[:]
        for node, part in others.items() if others else ():
            parts[node - 1] = part
        parts[self.here - 1] = self.part
        state = self.layout.state(self.walk.state, parts, self.isr_request)
        return self.walk.spec.state(state, **known) if known else state

    # Restarts --------------------------------------------------------------------------------------------------------

    def dies(self, left: int, may_lose: bool) -> None:
        """Explain a crash after which the replica has `left` records.

        With `may_lose`, acknowledged records may be lost too, if the durability allows it.  The specification allows no
        loss at all with a MinIsr of 1; `PartitionWalk` judges losses itself.
        """
        allowed = -1 if self.walk.spec.config.constants["MinIsr"] == 1 else 0
        losses = allowed if may_lose else TOO_MANY
        self.take("Crash", self.here, left, count=Fn({**self.walk["count"], "losses": losses}))

    def is_wiped(self) -> None:
        """Explain that the replica's disk was replaced. `PartitionWalk` judges whether the partition can bear that."""
        self.take("Wipe", self.here, count=Fn({**self.walk["count"], "losses": -1}))

    def is_damaged(self, epoch: Value) -> None:
        """Explain that the log is quarantined, in the process with this broker epoch."""
        if self.part.phase != "damaged":
            self.take("Damage", self.here)
        self.part = self.part._replace(reg=epoch)

    def registers(self, epoch: Value) -> None:
        """Explain that the replica's broker has registered, which is a step of the controller. The broker epoch must be
        a new one."""
        if epoch <= self.part.reg:
            raise self._wrong(f"{self.here} acts as the process of epoch {epoch}, after that of {self.part.reg}")
        self.part = self.part._replace(phase="up", reg=epoch)

    def recalls(self, known: Sequence[Value], high_watermark: int) -> None:
        """Explain the high watermark of a new process, as far as one of the logs in `known` allows. Earlier processes
        knew these as committed."""
        count = min(high_watermark, max([alike([batches, self.part.log]) for batches in known], default=0))
        if count > self.part.hw:
            self.take("Recall", self.here, self.part.log[:count])

    def learns(self, ctl: Value, high_watermark: int) -> None:
        """Take the specification's actions by which the replica learns `ctl`, the controller's new state of the
        partition. Its high watermark is first lowered to `high_watermark` if necessary, because a new role may begin
        with a lower one."""
        if high_watermark < self.part.hw:
            self.take("Doubt", self.here, high_watermark)
        self.take("LearnLeader" if ctl["leader"] == self.here else "LearnFollower", self.here, ctl=ctl)

    def relies_on_bucket(self, uploaded: Value, goal: Part) -> None:
        """Explain that the replica's local log begins after the batches `uploaded`, which are in the bucket."""
        if self.part.log[: len(uploaded)] != uploaded:
            if self.leads and goal.seen["epoch"] > self.part.seen["epoch"]:
                self.learns(seen(NO_ONE, goal.seen["epoch"]), self.part.hw)  # The log is emptied between two roles.
            self.take("SkipUploaded", self.here, len(uploaded), told=uploaded)
        elif self.part.hw < len(uploaded):
            self.take("TrustUploaded", self.here, len(uploaded), told=uploaded)

    # Leading ---------------------------------------------------------------------------------------------------------

    def produces(self, log: Value) -> None:
        """Explains the appends by which the leader's log has grown to `log`."""
        for record in log[len(self.part.log) :]:
            self.take("Produce", self.here, record["id"])

    def hears(self, pos: Value) -> None:
        """Explains the fetches by which the leader has learned the positions `pos` of its followers."""
        if pos == self.part.pos:
            return
        for node, heard in enumerate(pos, 1):
            known = self.part.pos[node - 1]
            if heard == UNHEARD != known:
                # It was not a replica for a while.  The module does not describe reassignments.
                self.part = self.part._replace(pos=with_value(self.part.pos, node, UNHEARD))
            elif heard != known:
                self._hears(node)

    def _hears(self, node: int) -> None:
        if node not in self.message:
            raise self._wrong(f"{self.here} counts a fetch of {node} that it did not get")
        if self.message[node].phase == "damaged":
            self.take("ReportDamage", node, self.here, others=self.message)
            return
        if self.message[node] == self.parts[node - 1]:
            self.take("Fetch", node, self.here)
            return
        delayed = self.take("Delay", node, self.here, others=self.message)
        self.take("FetchLate", late=delayed[self.walk.spec.index["late"]])

    def commits(self, high_watermark: int) -> None:
        """Advance the high watermark to `high_watermark`, if it is lower."""
        if high_watermark > self.part.hw:
            self.take("AdvanceHw", self.here, high_watermark)

    def may_commit(self, high_watermark: int) -> None:
        """Advance the high watermark to `high_watermark` only if the specification allows that at this point."""
        if high_watermark > self.part.hw and self.walk.spec.successors(
            self._where(), "AdvanceHw", (self.here, high_watermark)
        ):
            self.commits(high_watermark)

    def is_refused(self, pend: Value) -> None:
        """Take the action that rejects the leader's pending AlterPartition request, if the specification has one and it
        differs from `pend`, the ISR that the real leader now has pending."""
        if self.part.pend and pend != self.part.pend:
            self.take("RefuseAlter")

    def proposes_isr(self, pend: Value) -> None:
        """Explains that the leader has requested the ISR `pend`."""
        if pend != self.part.pend:
            self.isr_request = self.take("ProposeIsr", self.here, pend)[self.walk.spec.index["ask"]]

    # Following -------------------------------------------------------------------------------------------------------

    def follows(self, goal: Part, leader_start: int) -> None:
        """Explains how a fetch response has changed the follower. `leader_start` is the offset at which the local log
        of the response's sender begins."""
        part = self.part
        if goal.hw <= part.hw and goal.log == part.log:
            return
        leader, end = part.seen["leader"], len(part.log)
        same = end if goal.log[:end] == part.log else alike([part.log, goal.log])
        if same < end and not self.message:
            self.take("GiveUp", self.here, same)
            return
        if leader == NO_ONE or leader not in self.message:
            raise self._wrong(f"{self.here} uses an answer of {leader} that it did not get")
        if same < end:
            self.take("Diverge", self.here, leader, others=self.message)
            if same != len(self.part.log) and same in cuts(part.log, self.message[leader].log, leader_start):
                self.part = self.part._replace(log=part.log[:same], disk=min(part.disk, same), hw=min(part.hw, same))
        else:
            last = part.log[-1]["epoch"] if end else 0
            self.take("Answer", self.here, leader, end, last, len(goal.log) - end, others=self.message)

    # Both ------------------------------------------------------------------------------------------------------------

    def flushes(self, disk: int) -> None:
        """Explain that the first `disk` batches are now as durable as the topic requires."""
        if disk > self.part.disk:
            self.take("Flush", self.here, disk)

    def ends(self, goal: Part) -> None:
        """Raises Violation unless the actions have led to the state `goal`."""
        if goal == self.part:
            return
        for name, wanted, found in zip(Part._fields, goal, self.part, strict=True):
            if wanted != found:
                raise self._wrong(f"{name}[{self.here}] is {show(wanted)}, the specification says {show(found)}")

    def _wrong(self, what: str) -> Violation:
        return Violation("StepAllowed", f"{self.walk.name}: {what}")


def cuts(own: Value, theirs: Value, leader_start: int = 0) -> set[int]:
    """Returns the numbers of batches that a follower may keep in one round of KIP-279. It keeps at least the batches
    that both logs have, and truncates at the end of an epoch of either log.

    The specification counts batches, and has no epoch without records. A node counts offsets, and may request the end
    of such an epoch. So the two can differ in the rounds before the last. A leader also knows no epoch before
    `leader_start`, the first offset of its local log, and reports that offset as the end of all earlier epochs.
    """
    ends = [end for log in (own, theirs) for end in {batch["epoch"]: _end(batch) for batch in log}.values()]
    if leader_start:
        ends.append(leader_start)
    agreed = alike([own, theirs])
    return {kept for end in ends if (kept := sum(_end(batch) <= end for batch in own)) >= agreed}


def _end(batch: Value) -> int:
    return int(batch["id"].partition(" ")[0].partition("-")[2])
