"""This module checks a partition with replicas on several nodes against the specification PartitionReplication, step by
step.

`replicas.py` maps each replica, `moves.py` takes the actions, and `replication.py` observes the nodes.

    ctl, reserve, reg, fenced   the newest committed image that any node has applied; `reserve.last` stays empty
    ask     the leader's last AlterPartition, if the partition has not changed since
    told    the records below the highest offset that a client received, from the first replica that committed them

Only the action properties check the controller's steps here. The specification does not describe reassignments: a node
without a replica has an empty log.

With durability `replicated`, a replica may lose records in a power cut. The partition must not lose them, as long as
one electable replica has kept its power since it had all records. Otherwise the invariants about loss are suspended
until the replicas agree on what has survived. From then on, those records must not be lost.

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
from odradek.sim.checkers.model import Kept
from odradek.sim.checkers.refinement.copies import BATCHES_KEPT, BATCHES_MAX, Batches, alike
from odradek.sim.checkers.refinement.moves import Moves, layout
from odradek.sim.checkers.refinement.past import Past
from odradek.sim.checkers.refinement.replicas import ABSENT, NO_ONE, NO_REQUEST, NOTHING, Part, Role, Shown, seen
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
"""The invariants that are suspended while `unclean`."""

COUNTS: Final = {one: Fn({"made": 0, "crashes": 0, "losses": 0, "unclean": boolean(one)}) for one in (False, True)}


class PartitionWalk:
    """This class checks one partition on all nodes, whose ids are 1..n."""

    def __init__(
        self, name: str, nodes: Collection[int], terms: Terms, kept: Kept, count: Callable[[str], None]
    ) -> None:
        spec = module(frozenset(nodes), terms.sync, terms.min_isr)
        self.terms = terms
        self.count = count
        self.walk = Walk(spec, name, spec.initial()[0], count)
        self.roles = {node: Role() for node in sorted(nodes)}
        self.nodes = tuple(self.roles)
        self.past: Past[Shown] = Past()
        self.kept = kept
        self.begun = False
        self.first = 0
        """The number of batches that are left out at the start of the logs."""
        self.told = 0
        """The offset after the last record that a client has read, or has seen acknowledged."""
        self.counted = (0, 0)
        self.forgiven = 0
        """How often the clients' model has discarded its record of what they received."""
        self.committed = Batches()
        """The batches that some replica has had below its high watermark."""
        self.reached: deque[tuple[int, int, Shown]] = deque()
        """(Number of committed batches, the first node that showed it, its state), from what clients received on."""
        self.unclean = False
        """Whether records may be lost: too many machines lost power with durability `replicated`, or an election was
        unclean."""
        self.lost: dict[int, Value] = {}
        """Replicas that may lack records after a power cut or a disk failure, with their broker epochs at that time.
        They stay here until they have everything that clients received."""
        self.eligible: frozenset[int] = frozenset(nodes)
        self.asks: dict[int, Value] = {}
        """The last AlterPartition of each leader."""
        self.controls: dict[int, Value] = {}
        """What the controller decided, by partition epoch."""
        self.decided: tuple[Committed | None, Value] = None, ()
        """The metadata that was mapped last, and its `reserve`."""

    def mapped(self, now: Committed) -> Seen:
        """The variables, as the nodes are now."""
        ask: Value = self.asks.get(now.ctl["leader"], NO_REQUEST)
        if now is not self.decided[0]:
            reserve = Fn({"elr": now.eligible - now.ctl["isr"], "last": frozenset()})
            self.decided = now, reserve
        phase, known, start, pos, pend, high, log, disk, _ = zip(*self._parts(self.first))  # noqa: B905
        return {
            "phase": phase, "seen": known, "start": start, "pos": pos, "pend": pend,
            "hw": high, "log": log, "disk": disk,
            "ctl": now.ctl, "reserve": self.decided[1], "reg": now.reg, "fenced": now.fenced,
            "ask": ask if ask and ask["pepoch"] == now.ctl["pepoch"] else NO_REQUEST,
            "told": tuple(self.committed.values[self.first : self._told_batches()]),
            "count": COUNTS[self.unclean],
        }  # fmt: skip

    def _parts(self, first: int) -> list[Part]:
        return [role.shown.part(first, self.nodes) for role in self.roles.values()]

    def go(self, now: Committed) -> None:
        """Something changed: judge the new state, and the pair of states."""
        self._weigh_losses(now)
        self._commit()
        told = self._hear()
        lengths = sorted([role.shown.length for role in self.roles.values() if role.shown is not ABSENT]) or [0]
        if lengths[0] < self.first:
            self._begin_at(0, now)
        if self.begun:
            if told and not self.unclean:
                self._tell()
            self.walk.show(self.mapped(now))
        else:
            self.begun = True
            self.walk.stand(self.mapped(now))
        if lengths[-1] - self.first > BATCHES_MAX:
            logs = [role.shown for role in self.roles.values() if role.shown is not ABSENT]
            same = alike([shown.batches[: shown.length] for shown in logs])
            self._begin_at(max(0, min(self._told_batches(), same) - BATCHES_KEPT), now)

    # Loss ------------------------------------------------------------------------------------------------------------

    def may_lack(self, node: int) -> None:
        """A machine lost power, or its disk failed.  Where the topic asks for no more than the page cache, its replica
        may have lost any record."""
        if not self.terms.sync and self.roles[node].shown is not ABSENT:
            self.lost[node] = apply(self.walk["reg"], node)
            self.unclean |= self._is_excused(self.walk["reg"])

    def _weigh_losses(self, now: Committed) -> None:
        for node in list(self.lost):
            role, told = self.roles[node], self.committed.values[: self._told_batches()]
            if not role.deaths and role.shown.batches[: min(role.shown.firm, len(told))] == told:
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
        """Where the replicas agree on what the leader has committed, clients can count on that from now on."""
        role = self.roles.get(now.ctl["leader"])
        if role is None or role.deaths or role.shown.seen["epoch"] != now.ctl["epoch"]:
            return
        before = self.committed, self.told, self.first
        living = [one.shown for one in self.roles.values() if not one.deaths]
        if any(alike([one.batches, role.shown.batches]) < one.high for one in living):
            return  # A replica has not heard of the loss, and still serves the lost records.
        ended = [(one, one.shown) for one in self.roles.values() if one.deaths and one.shown.high]
        for other, shown in ended:
            other.shown = shown.dead()
        self.committed, self.first, self.unclean = Batches(), 0, False
        self.committed.extend(role.log.batches, role.shown.high)
        self.told = self.committed.ends[-1] if self.committed.ends else 0
        if self.walk.would_hold(LOSS, self.mapped(now)):
            self.reached = deque([(role.shown.high, now.ctl["leader"], role.shown)])
            self.walk.stand(self.mapped(now))
            self.count("spec partitions judged anew after a loss")
        else:
            self.committed, self.told, self.first = before
            for other, shown in ended:
                other.shown = shown  # Otherwise a dead leader would seem to take its high watermark back.
            self.unclean = True

    # By which actions ------------------------------------------------------------------------------------------------

    def moved(self, here: int, before: Shown, ctl: Value, sender: int = NO_ONE, views: Sequence[Shown] = ()) -> None:
        """A replica changed: allowed actions must explain it.  `ctl`: what its node knows of the partition; `views`:
        the states that the sender of its message had in the step of sending.  Any of them will do.
        """
        if not self.begun:
            return
        wrong: list[Violation] = []
        lines = self.walk.page.lines if self.walk.page is not None else []
        recorded = len(lines)
        for view in views or (None,):
            try:
                self.asks[here] = self._explained(here, before, ctl, sender, view)
            except Violation as violation:
                wrong.append(violation)
                del lines[recorded:]
            else:
                self._lives(self.roles[here])
                return
        raise wrong[0]

    def remember(self, name: str, step: int, before: Shown, now: Shown) -> None:
        """Keep the states in which a replica can have sent messages during this step.  A leader may have sent new
        records before it committed more.  If its role changed, it may have flushed and committed in the old role first,
        and may have fetched from each leader that it passed."""
        if before.phase == "up" and before.length < now.length and before.high < now.high:
            self.past.keep(name, step, now.still(before, before.high))
        if before.phase == "up" and before.seen != now.seen and (before.firm < now.firm or before.high < now.high):
            self.past.keep(name, step, now.still(before, max(before.high, now.high)))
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
        """Records that the crashes of a replica have been explained."""
        if any(role.deaths):
            role.stale = []
        role.deaths = []

    def _explained(self, here: int, before: Shown, ctl: Value, sender: int, view: Shown | None) -> Value:
        """Does the work of `moved` for one view of the sender. Returns the last AlterPartition of this node."""
        role, nodes = self.roles[here], self.nodes
        first = self.first if role.shown.length >= self.first else 0
        parts = self._parts(first)
        goal, parts[here - 1] = parts[here - 1], before.part(first, nodes)
        senders = {sender: view.part(first, nodes)} if view is not None else {}
        moves = Moves(self.walk, here, parts, senders, self.asks.get(here, NO_REQUEST))
        if role.deaths:
            self._dies(moves, role, before, first, goal)
        if moves.part.phase != "up":
            moves.is_let_in(goal.reg)
        if moves.leads:
            moves.produces(goal.log)
            if goal.seen["epoch"] == moves.part.seen["epoch"]:
                moves.hears(goal.pos)
        elif goal.seen == moves.part.seen:
            moves.follows(goal)
        moves.flushes(goal.disk)
        if goal.seen != moves.part.seen:
            self._learns(moves, goal, ctl)
        if moves.leads:
            moves.is_refused(goal.pend)
            moves.commits(goal.hw)
            moves.asks(goal.pend)
        moves.ends(goal)
        return moves.ask

    @staticmethod
    def _dies(moves: Moves, role: Role, before: Shown, first: int, goal: Part) -> None:
        """Explain what a crash left.  That may be more than the replica showed, or records that were truncated."""
        power, left = any(role.deaths), len(goal.log)
        again = before.uncut if left > len(moves.part.log) else []
        if power and alike([moves.part.log, goal.log]) < left:
            again = next((old_log for old_log in role.stale if tuple(old_log[first : first + left]) == goal.log), again)
        if again:
            moves.part = moves.part._replace(log=tuple(again[first:]))
        moves.produces((*moves.part.log, *before.batches[before.length : role.shown.length]))
        moves.dies(left, power)

    def _learns(self, moves: Moves, goal: Part, ctl: Value) -> None:
        """It learns decisions.  A leader learns every change, perhaps several in one step, and may commit before and
        after each.  The response to its AlterPartition may arrive before the metadata does.
        """
        known, news = moves.part.seen, goal.seen
        if not moves.leads:
            self._leads_in_passing(moves, goal, ctl)
            moves.learns(ctl, goal.hw)
            return
        if news["epoch"] == known["epoch"]:
            ctl = self.controls[news["pepoch"]]
        for epoch in range(known["pepoch"] + 1, ctl["pepoch"]):
            moves.may_commit(goal.hw)
            if self.controls[epoch]["epoch"] == known["epoch"]:
                moves.learns(self.controls[epoch], goal.hw)
        moves.may_commit(goal.hw)
        self._leads_in_passing(moves, goal, ctl)
        moves.learns(ctl, goal.hw)
        moves.may_commit(goal.hw)

    def _leads_in_passing(self, moves: Moves, goal: Part, ctl: Value) -> None:
        """One step may bring the metadata that elects a replica, and that which deposes it.  In between it commits
        what it has, if it is the whole ISR."""
        if goal.hw <= moves.part.hw or ctl["leader"] == moves.here or moves.part.seen == NOTHING:
            return
        after = moves.part.seen["epoch"]
        for _, state in sorted(self.controls.items()):
            if state["leader"] == moves.here and after < state["epoch"] < ctl["epoch"]:
                moves.learns(state, goal.hw)
                moves.may_commit(goal.hw)

    # Long logs -------------------------------------------------------------------------------------------------------

    def _begin_at(self, first: int, now: Committed) -> None:
        """Change how many batches are left out.  This is not a step."""
        if first != self.first:
            self.first = first
            self.walk.stand(self.mapped(now))

    def _told_batches(self) -> int:
        """Returns the number of batches that clients have received. They may have received only a part of the last
        batch."""
        ends = self.committed.ends
        return min(bisect_left(ends, self.told) + 1, len(ends)) if self.told else 0

    def _commit(self) -> None:
        for node, role in self.roles.items():
            if role.shown.high > len(self.committed.ends):
                self.committed.extend(role.log.batches, role.shown.high)
                self.reached.append((role.shown.high, node, role.shown))

    def _tell(self) -> None:
        """Clients received more, from an unknown replica.  Tell must be allowed for the first that committed it."""
        told = self._told_batches()
        while self.reached[0][0] < told:
            self.reached.popleft()
        _, node, shown = self.reached[0]
        walk = self.walk
        if told - self.first > len(walk["told"]):
            parts = self._parts(self.first)
            parts[node - 1] = shown.part(self.first, self.nodes)
            then = layout(walk.spec).state(walk.state, parts, walk["ask"])
            walk.after(node, (), "Tell", (node, told - self.first), then)

    def _hear(self) -> bool:
        """Updates `told` from the offsets that were acknowledged with acks=all, or read, since the last call. Returns
        whether it has grown."""
        kept = self.kept
        if kept.forgiven != self.forgiven:
            self.forgiven, self.counted = kept.forgiven, (0, 0)
        counts = (len(kept.acked), len(kept.seen))
        if counts == self.counted:
            return False
        before_told = self.told
        for known, before in zip((kept.acked, kept.seen), self.counted, strict=True):
            for offset in islice(reversed(known), max(0, len(known) - before)):
                self.told = max(self.told, offset + 1)
        self.counted = counts
        high = self.committed.ends[-1] if self.committed.ends else 0
        if self.told > high and not self.unclean:
            message = f"clients were told of what lies below {self.told}, {high} is committed"
            raise Violation("StepAllowed", f"{self.walk.name}: {message}")
        return self.told > before_told
