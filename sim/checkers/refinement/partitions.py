"""This module checks a partition with replicas on several nodes against the specification PartitionReplication, step by
step.

`replicas.py` maps each replica, `moves.py` takes the actions, and `replication.py` observes the nodes.

    ctl, reserve, reg, fenced   the newest committed image that any node has applied; `reserve.last` stays empty
    ask     the leader's last AlterPartition, if the partition has not changed since
    observed   the records below the highest offset that a client received, from the first replica that committed them

Only the action properties check the controller's steps here. The specification does not describe reassignments: a node
without a replica has an empty log.

A replica may lose records with its disk, or in a power cut if the durability is `replicated`. The partition must not
lose them, nor those of a quarantined log. The invariants about loss are suspended for a partition only if:

* every electable replica has lost its disk or its power, and the controller does not know that yet;
* a leader was elected that was not eligible;
* damage has shortened the log of an electable replica, and recovery could not notice it;
* the quorum was recovered from metadata that lacks a change of this partition.

Steps are still compared then. When the replicas agree on what has survived, those records must not be lost any more.

A long prefix that all replicas have, and that clients received, is left out. This changes the result of no rule.

Invariant: allowed actions explain every change of a replica. Every state satisfies the invariants, and every pair of
states satisfies the action properties.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Collection, Sequence
from functools import lru_cache
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from odradek import specs
from odradek.core.quorum.image import PartitionImage
from odradek.sim.checkers.model import PartitionKnowledge
from odradek.sim.checkers.refinement.copies import BATCHES_KEPT, BATCHES_MAX, Batches, alike
from odradek.sim.checkers.refinement.moves import Moves, layout
from odradek.sim.checkers.refinement.past import Past
from odradek.sim.checkers.refinement.replicas import ABSENT, NO_ONE, NO_REQUEST, NOTHING, Loss, Part, Role, Shown, seen
from odradek.sim.checkers.refinement.uploaded import Uploaded
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.world import Violation
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, apply, boolean


@lru_cache(maxsize=16)
def module(replicas: frozenset[int], sync: bool, min_isr: int) -> Spec:
    """The specification for partitions of one kind; its coverage counts over all runs of this process."""
    given = {"Replicas": set(replicas), "None": NO_ONE, "Sync": sync, "MinIsr": min_isr}
    path = Path(specs.__path__[0]) / "PartitionReplication.tla"
    config = read_config(path.with_suffix(".cfg"))
    config.properties.remove("UncleanHasCause")  # Here `unclean` also follows power cuts.  Elr judges the elections.
    return Spec.load(path, config, given)


def control(state: PartitionImage) -> Value:
    return seen(state.leader, state.leader_epoch, state.isr, state.partition_epoch)


class Terms(NamedTuple):
    """These are the topic's settings that the specification needs: whether records must be synced to the disk, and
    `min.insync.replicas`."""

    sync: bool
    min_isr: int


class Committed(NamedTuple):
    """This is the newest committed metadata of the partition and of all brokers."""

    ctl: Value
    reg: Value
    fenced: Value
    eligible: frozenset[int]
    """The replicas that may be elected, whether they are in the ISR or not."""
    guessed: bool = False
    """Whether the leader was elected although it may lack records."""


LOSS: Final = ("CandidateCompleteness", "ToldInLeader", "NoLossBelowMinIsrFailures", "ConsistentRead")
"""The specification's invariants that forbid the loss of records. They are not checked while a loss is permitted
(`PartitionWalk.unclean`)."""

COUNTS: Final = {one: Fn({"made": 0, "crashes": 0, "losses": 0, "unclean": boolean(one)}) for one in (False, True)}


class PartitionWalk:
    """This class checks one partition on all nodes, whose ids are 1..n."""

    def __init__(
        self, name: str, nodes: Collection[int], terms: Terms, kept: PartitionKnowledge, count: Callable[[str], None]
    ) -> None:
        spec = module(frozenset(nodes), terms.sync, terms.min_isr)
        self.terms = terms
        self.count = count
        self.walk = Walk(spec, name, spec.initial()[0], count)
        self.roles = {node: Role() for node in sorted(nodes)}
        self.nodes = tuple(self.roles)
        self.past: Past[Shown] = Past()
        self.kept = kept
        self.has_begun = False
        self.first = 0
        """The number of batches that are left out at the start of the logs."""
        self.received_end = 0
        """The offset after the last record that a client has read, or has seen acknowledged."""
        self.counted = (0, 0)
        self.forgiven = 0
        """The number of power cuts that were allowed to lose acknowledged records, as this checker last read it from
        the clients' model. At each of them, the model forgets what clients had received."""
        self.committed = Batches()
        """The batches that some replica has had below its high watermark."""
        self.uploaded = Uploaded()
        self.reached: deque[tuple[int, int, Shown]] = deque()
        """For each advance of the committed prefix: the number of committed batches, the first node that showed it, and
        that node's state. Entries below what clients have received are dropped."""
        self.unclean = False
        """Whether the faults allow the partition to lose records. The head of this file lists the cases."""
        self.recovered_end = -1
        """The metadata offset at which the quorum was last recovered. A process whose registration was lost then
        registers again."""
        self.lost_end = 0
        """The highest offset that was committed before such a loss. Responses with lost records may still arrive."""
        self.lost: dict[int, Value] = {}
        """Replicas that may lack records after a power cut or a disk failure, with their broker epochs at that time.
        They stay here until they have everything that clients received."""
        self.eligible: frozenset[int] = frozenset(nodes)
        self.isr_requests: dict[int, Value] = {}
        """The last AlterPartition of each leader."""
        self.controls: dict[int, Value] = {}
        """By partition epoch, the state of the partition that the controller decided."""
        self.decided: tuple[Committed | None, Value] = None, ()
        """A cache: the committed metadata that was mapped last, and the resulting value of the specification's variable
        `reserve`."""

    def mapped(self, now: Committed) -> Seen:
        """Return the values of the specification's variables for the current state of the nodes."""
        isr_request: Value = self.isr_requests.get(now.ctl["leader"], NO_REQUEST)
        if now is not self.decided[0]:
            reserve = Fn({"elr": now.eligible - now.ctl["isr"], "last": frozenset()})
            self.decided = now, reserve
        phase, known, start, pos, pend, high_watermark, log, disk, _ = zip(*self._parts(self.first))  # noqa: B905
        return {
            "phase": phase, "seen": known, "start": start, "pos": pos, "pend": pend,
            "hw": high_watermark, "log": log, "disk": disk,
            "ctl": now.ctl, "reserve": self.decided[1], "reg": now.reg, "fenced": now.fenced,
            "ask": isr_request if isr_request and isr_request["pepoch"] == now.ctl["pepoch"] else NO_REQUEST,
            "told": tuple(self.committed.values[self.first : self._received_batches()]),
            "count": COUNTS[self.unclean],
        }  # fmt: skip

    def _parts(self, first: int) -> list[Part]:
        return [role.shown.part(first, self.nodes) for role in self.roles.values()]

    def go(self, now: Committed) -> None:
        """Check the partition after a change: the invariants on the new state, and the action properties on the pair of
        states."""
        self._weigh_losses(now)
        self._commit()
        received = self._update_received()
        lengths = sorted([role.shown.length for role in self.roles.values() if role.shown is not ABSENT]) or [0]
        if lengths[0] < self.first:
            self._begin_at(0, now)
        if self.has_begun:
            if received and not self.unclean:
                self._check_received()
            self.walk.show(self.mapped(now))
        else:
            self.has_begun = True
            self.walk.stand(self.mapped(now))
        if lengths[-1] - self.first > BATCHES_MAX:
            logs = [role.shown for role in self.roles.values() if role.shown is not ABSENT]
            same = alike([shown.batches[: shown.length] for shown in logs])
            self._begin_at(max(0, min(self._received_batches(), same) - BATCHES_KEPT), now)

    # Loss ------------------------------------------------------------------------------------------------------------

    def may_lack(self, node: int) -> None:
        """Record that a node has lost power or its disk has failed. If the topic's durability does not require a sync,
        its replica may have lost any record."""
        if not self.terms.sync:
            self._lacks(node)

    def wiped(self, node: int) -> None:
        """Record that the disk of a node was replaced."""
        self.roles[node].wiped()
        self._lacks(node)

    def _lacks(self, node: int) -> None:
        if self.roles[node].shown is not ABSENT:
            self.lost[node] = apply(self.walk["reg"], node)
            self.unclean |= self._is_excused(self.walk["reg"])

    def _weigh_losses(self, now: Committed) -> None:
        for node in list(self.lost):
            role, received = self.roles[node], self.committed.values[: self._received_batches()]
            if not role.deaths and role.shown.batches[: min(role.shown.durable, len(received))] == received:
                del self.lost[node]
        self.eligible = now.eligible
        if now.guessed or self._is_excused(now.reg):
            self.unclean = True
        elif self.unclean:
            self._begin_anew(now)

    def _is_excused(self, reg: Value) -> bool:
        """Whether every electable replica may lack records without the controller knowing it. The controller finds out
        when the replica's next process registers."""
        if not self.lost:
            return not self.eligible
        return self.eligible.issubset([node for node, epoch in self.lost.items() if apply(reg, node) == epoch])

    def _begin_anew(self, now: Committed) -> None:
        """Resume checking for losses, if the replicas agree on what the leader has committed. Clients can count on
        those records from now on."""
        role = self.roles.get(now.ctl["leader"])
        if role is None or role.deaths or role.shown.seen["epoch"] != now.ctl["epoch"]:
            return
        before = self.committed, self.received_end, self.first
        living = [replica.shown for replica in self.roles.values() if not replica.deaths]
        if any(alike([replica.batches, role.shown.batches]) < replica.high_watermark for replica in living):
            return  # A replica has not heard of the loss, and still serves the lost records.
        if any(0 < replica.seen["epoch"] < now.ctl["epoch"] and replica.seen["isr"] for replica in living):
            return  # A former leader may still commit records with its own followers.
        if any(self.roles[node].shown is ABSENT for node in now.eligible):
            return  # Recovered metadata relies on a replica that was removed since, and that will come back empty.
        self.lost_end = max([self.lost_end, *self.committed.ends[-1:]])
        ended = [
            (replica, replica.shown)
            for replica in self.roles.values()
            if replica.deaths and replica.shown.high_watermark
        ]
        for other, shown in ended:
            other.shown = shown.dead()
        self.committed, self.first, self.unclean = Batches(), 0, False
        self.committed.extend(role.log.batches, role.shown.high_watermark)
        self.received_end = self.committed.ends[-1] if self.committed.ends else 0
        if self.walk.would_hold(LOSS, self.mapped(now)):
            self.reached = deque([(role.shown.high_watermark, now.ctl["leader"], role.shown)])
            self.walk.stand(self.mapped(now))
            self.count("spec partitions judged anew after a loss")
        else:
            self.committed, self.received_end, self.first = before
            for other, shown in ended:
                other.shown = shown  # Otherwise a dead leader would seem to take its high watermark back.
            self.unclean = True

    # By which actions ------------------------------------------------------------------------------------------------

    def moved(self, here: int, before: Shown, ctl: Value, sender: int = NO_ONE, views: Sequence[Shown] = ()) -> None:
        """Check that allowed actions explain a change of the replica on node `here`.

        `ctl` is what its node knows of the partition.  `views` are the states that the sender of its message had in the
        step of sending; any of them may explain the change.
        """
        if not self.has_begun:
            return
        wrong: list[Violation] = []
        lines = self.walk.page.lines if self.walk.page is not None else []
        recorded = len(lines)
        for view in views or (None,):
            try:
                self.isr_requests[here] = self._explained(here, before, ctl, sender, view)
            except Violation as violation:
                wrong.append(violation)
                del lines[recorded:]
            else:
                self._lives(self.roles[here])
                return
        raise wrong[0]

    def remember(self, name: str, step: int, before: Shown, now: Shown) -> None:
        """Store the intermediate states in which a replica can have sent messages during this step, so that their
        receivers can be checked later. A leader may have sent new records before it committed more. A replica whose
        role changed may have flushed and committed in the old role first, and may have fetched from the leader of each
        epoch in between."""
        if before.phase == "up" and before.length < now.length and before.high_watermark < now.high_watermark:
            self.past.keep(name, step, now.still(before, before.high_watermark))
        if (
            before.phase == "up"
            and before.seen != now.seen
            and (before.durable < now.durable or before.high_watermark < now.high_watermark)
        ):
            self.past.keep(name, step, now.still(before, max(before.high_watermark, now.high_watermark)))
        after, until = before.seen["epoch"], now.seen["epoch"]
        if until > after + 1:
            passed = {
                state["epoch"]: state["leader"] for state in self.controls.values() if after < state["epoch"] < until
            }
            for epoch, leader in passed.items():
                self.past.keep(name, step, now.following(leader, epoch))
        self.past.keep(name, step, now)

    @staticmethod
    def _lives(role: Role) -> None:
        """Clear a replica's list of crashes, after the specification's actions for them have been taken."""
        if any(role.deaths):
            role.stale = []
        role.loss = Loss.NONE
        role.deaths = []

    def _explained(self, here: int, before: Shown, ctl: Value, sender: int, view: Shown | None) -> Value:
        """Take the specification's actions that lead the replica on node `here` from `before` to its current state,
        assuming that `sender` was in the state `view` when it sent its message. Return this node's last AlterPartition
        request."""
        role, nodes = self.roles[here], self.nodes
        first = self.first if role.shown.length >= self.first else 0
        parts = self._parts(first)
        goal, parts[here - 1] = parts[here - 1], before.part(first, nodes)
        senders = {sender: view.part(first, nodes)} if view is not None else {}
        moves = Moves(self.walk, here, parts, senders, self.isr_requests.get(here, NO_REQUEST))
        if goal.phase == "damaged":
            moves.is_damaged(goal.reg)
            moves.ends(goal)
            return NO_REQUEST
        if role.deaths and role.loss is not Loss.QUARANTINE:
            self._dies(moves, role, before, first, goal)
        elif role.deaths or before.phase == "damaged":
            moves.is_damaged(goal.reg)
            moves.take("Recopy", here)
        if moves.part.phase != "up" or moves.part.reg < self.recovered_end <= goal.reg:
            moves.registers(goal.reg)
        if role.shown.local_start:
            moves.relies_on_bucket(self._only_in_bucket(role, first), goal)
        if role.deaths:
            moves.recalls([tuple(batches[first:]) for batches in role.known], goal.hw)
        if moves.leads:
            moves.produces(goal.log)
            if goal.seen["epoch"] == moves.part.seen["epoch"]:
                moves.hears(goal.pos)
        elif goal.seen == moves.part.seen:
            moves.follows(goal, view.local_start if view is not None else 0)
        moves.flushes(goal.disk)
        if goal.seen != moves.part.seen:
            self._learns(moves, goal, ctl)
        if moves.leads:
            moves.is_refused(goal.pend)
            moves.commits(goal.hw)
            moves.proposes_isr(goal.pend)
        moves.ends(goal)
        return moves.isr_request

    def _only_in_bucket(self, role: Role, first: int) -> Value:
        """Return the batches before the start of a replica's local log, without the first `first` of them."""
        uploaded = self.uploaded.batches
        return tuple(uploaded.values[first : uploaded.at(role.shown.local_start)])

    def _dies(self, moves: Moves, role: Role, before: Shown, first: int, goal: Part) -> None:
        """Take the actions that explain the log that survived a crash. It may have more records than the replica last
        showed, or records that had been truncated."""
        if role.loss is Loss.WIPE:
            moves.is_wiped()
            return
        power, left = any(role.deaths), len(goal.log)
        if goal.log == self._only_in_bucket(role, first) != moves.part.log[:left]:
            moves.dies(moves.part.disk, power)  # The new process has emptied its log, so what survived is not visible.
            return
        again = before.uncut if left > len(moves.part.log) else []
        if (power or role.loss is Loss.DAMAGE) and alike([moves.part.log, goal.log]) < left:
            again = next((old_log for old_log in role.stale if tuple(old_log[first : first + left]) == goal.log), again)
        if again:
            moves.part = moves.part._replace(log=tuple(again[first:]))
        unwritten = before.batches[before.length : role.shown.length]
        if before.phase == "damaged":
            moves.part = moves.part._replace(log=(*moves.part.log, *unwritten))
        else:
            moves.produces((*moves.part.log, *unwritten))
        if role.loss is Loss.DAMAGE and left < moves.part.disk:
            moves.take("Shorten", moves.here, left)
            self.unclean |= moves.here in self.eligible
        else:
            moves.dies(left, power)

    def _learns(self, moves: Moves, goal: Part, ctl: Value) -> None:
        """Explain that the replica has learned decisions of the controller.

        A leader learns every change, perhaps several in one step, and may commit before and after each.  The response
        to its AlterPartition may arrive before the metadata does.
        """
        known, news = moves.part.seen, goal.seen
        if not moves.leads:
            self._leads_in_passing(moves, goal, ctl)
            moves.learns(ctl, goal.hw)
            return
        if news["epoch"] == known["epoch"]:
            ctl = self.controls[news["pepoch"]]
        for epoch in sorted(epoch for epoch in self.controls if known["pepoch"] < epoch < ctl["pepoch"]):
            moves.may_commit(goal.hw)
            if self.controls[epoch]["epoch"] == known["epoch"]:
                moves.learns(self.controls[epoch], goal.hw)
        moves.may_commit(goal.hw)
        self._leads_in_passing(moves, goal, ctl)
        moves.learns(ctl, goal.hw)
        moves.may_commit(goal.hw)

    def _leads_in_passing(self, moves: Moves, goal: Part, ctl: Value) -> None:
        """Explain a step that brings both the metadata that elects a replica and that which deposes it. In between, the
        replica commits what it has if it is the whole ISR."""
        if goal.hw <= moves.part.hw or ctl["leader"] == moves.here or moves.part.seen == NOTHING:
            return
        after = moves.part.seen["epoch"]
        for _, state in sorted(self.controls.items()):
            if state["leader"] == moves.here and after < state["epoch"] < ctl["epoch"]:
                moves.learns(state, goal.hw)
                moves.may_commit(goal.hw)

    # Long logs -------------------------------------------------------------------------------------------------------

    def _begin_at(self, first: int, now: Committed) -> None:
        """Set the number of leading batches that are dropped from the state of the specification. This is not an action
        of the specification."""
        if first != self.first:
            self.first = first
            self.walk.stand(self.mapped(now))

    def _received_batches(self) -> int:
        """Returns the number of batches that clients have received. They may have received only a part of the last
        batch."""
        ends = self.committed.ends
        return min(bisect_left(ends, self.received_end) + 1, len(ends)) if self.received_end else 0

    def _commit(self) -> None:
        for node, role in self.roles.items():
            if role.shown.high_watermark > len(self.committed.ends):
                self.committed.extend(role.log.batches, role.shown.high_watermark)
                self.reached.append((role.shown.high_watermark, node, role.shown))

    def _check_received(self) -> None:
        """Check that the specification allows clients to have received the records that they newly did. The replica
        that served them is unknown, so the action Tell, which gives records to clients, is checked for the first
        replica that committed them."""
        received = self._received_batches()
        while self.reached[0][0] < received:
            self.reached.popleft()
        _, node, shown = self.reached[0]
        walk = self.walk
        if received - self.first > len(walk["told"]):
            parts = self._parts(self.first)
            parts[node - 1] = shown.part(self.first, self.nodes)
            then = layout(walk.spec).state(walk.state, parts, walk["ask"])
            walk.after(node, (), "Tell", (node, received - self.first), then)

    def _update_received(self) -> bool:
        """Update `received_end` from the offsets that were acknowledged with acks=all, or read, since the last call.
        Returns whether it has grown."""
        kept = self.kept
        if kept.forgiven != self.forgiven:
            self.forgiven, self.counted = kept.forgiven, (0, 0)
        counts = (len(kept.acked), len(kept.seen))
        if counts == self.counted:
            return False
        before_received = self.received_end
        for known, before in zip((kept.acked, kept.seen), self.counted, strict=True):
            for offset in islice(reversed(known), max(0, len(known) - before)):
                self.received_end = max(self.received_end, offset + 1)
        self.counted = counts
        high_watermark = self.committed.ends[-1] if self.committed.ends else 0
        if self.received_end > max(high_watermark, self.lost_end) and not self.unclean:
            message = f"clients were told of what lies below {self.received_end}, {high_watermark} is committed"
            raise Violation("StepAllowed", f"{self.walk.name}: {message}")
        return self.received_end > before_received
