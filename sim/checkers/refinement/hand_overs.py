"""This module compares each hand-over of a leader (`core/replica/hand_over.py`) with the specification HandOver.

    acked        `Leader.early_acked_end`
    has          what the leader has counted for each follower; PartitionReplication checks that against the follower
    phase, open  are compared, after each step, with whether the leader pauses and whether it defers acknowledgements
    electable    the maximal ISR, and at the release also the eligible leader replicas that have not stopped in order
    pepoch       the partition epoch as far as the leader knows it; Controller checks the controller's steps

A walk ends with its leader. The election is an action only if it follows a request, a release or a report: a fencing
may replace a leader at any time, and the leader then reports only if something is missing.

Invariant: each label is checked in the step in which the leader reports it.
"""

from functools import lru_cache
from time import perf_counter_ns
from typing import Any

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.raft.ports import SnapshotId
from odradek.core.replica.hand_over import HAND_OVER, HandOverPhase
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import Violation, World
from odradek.sim.world.host import Host
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import apply


@lru_cache(maxsize=4)
def module(nodes: int) -> Spec:
    """The specification for the nodes 1..n."""
    return load_module("HandOver", {"Followers": set(range(1, nodes + 1))})


class HandOverTie(Tie):
    """This class checks the hand-overs of a cluster whose nodes have the ids 1..n."""

    modules = ("HandOver",)

    def __init__(self, world: World, nodes: int) -> None:
        self._world = world
        self._nodes = nodes
        self._walks: dict[str, dict[Leader, Walk]] = {}
        """By machine: the walk of each leader that has begun a hand-over in its epoch."""

    def began(self, host: Host) -> None:
        """Forget the leaders of the machine's last process."""
        self._walks[host.name] = {}

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: a hand-over ends with its process."""

    def ends(self) -> None:
        """Do nothing: no label is pending."""

    def restored(self, host: Host) -> None:
        """Go on: a hand-over stores nothing."""

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Go on: a recovery ends every leader epoch."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Take the labelled actions of a step, and compare the leaders with their walks."""
        walks = self._walks[host.name]
        if host.node is None or not (walks or host.node.labels):
            return
        began = perf_counter_ns()
        for label in host.node.labels or ():
            if label.subject != HAND_OVER:
                continue
            leader, acked_end, *witnesses = label.witnesses
            if label.action == "Begin" and leader not in walks:
                spec, name = module(self._nodes), f"{leader.name}-{leader.partition.partition} on {host.name}"
                walks[leader] = Walk(spec, name, spec.initial()[0], self._world.count)
            if leader in walks:
                _follow_acknowledgements(walks[leader], acked_end)
                _follow_copies(walks[leader], leader)
                walks[leader].take(_actions(walks[leader], leader, (label.action, *witnesses)), {})
        for leader, walk in list(walks.items()):
            if leader.failure is None:
                _compare(walk, leader)
            else:
                del walks[leader]
        self.spent_ns += perf_counter_ns() - began


def _follow_acknowledgements(walk: Walk, acked_end: int) -> None:
    if acked_end > walk["acked"]:
        walk.take([("Acknowledge", (acked_end,))], {})
    elif acked_end < walk["acked"]:
        walk.set_variables({"acked": acked_end})  # A full disk has undone appends, whose producers got an error.


def _follow_copies(walk: Walk, leader: Leader) -> None:
    assert leader.followers is not None
    for node, progress in leader.followers.by_node.items():
        end = max(progress.end, leader.high_watermark if node in (*leader.isr, *leader.elr) else 0)
        if end > apply(walk["has"], node):
            walk.take([("Copy", (node, end))], {})


def _maximal_isr(leader: Leader) -> frozenset[int]:
    """Return the followers that are in the ISR, or for which the leader has requested that."""
    assert leader.followers is not None
    return frozenset(filter(leader.followers.in_maximal_isr, leader.followers.by_node))


def _follow_admissions(walk: Walk, leader: Leader) -> None:
    if walk["phase"] == "released":
        for node in sorted(_maximal_isr(leader) - walk["electable"]):
            _follow_copies(walk, leader)
            walk.take([("Admit", (node,))], {})


def _actions(walk: Walk, leader: Leader, reported: tuple[Any, ...]) -> list[tuple[str, tuple[Any, ...]]]:
    """Return the actions of the specification that a label stands for."""
    match reported:
        case "Enter", HandOverPhase.RELEASED:
            eligible = [node for node in leader.elr if not leader.context.has_stopped_in_order(node)]
            return [("Release", (_maximal_isr(leader).union(eligible if leader.under_min_isr else ()),))]
        case "Enter", phase:
            return [("Enter", (phase.value,))]
        case "Request", successor, epoch:
            return [("Renew", (epoch,)), ("Request", (successor, epoch))]
        case "Learn", epoch:
            return [("Renew", (epoch,)), ("Learn", (epoch,))]
        case ("Force",):
            return [("Force", ())]
        case "Replaced", successor if (successor, walk["pepoch"]) in walk["sent"]:
            return [("Accept", (successor, walk["pepoch"]))]
        case "Replaced", successor if successor in leader.isr:
            is_harmless = apply(walk["has"], successor) >= walk["acked"] and successor not in walk["electable"]
            return [] if is_harmless else [("Elect", (successor,))]
    return []


def _compare(walk: Walk, leader: Leader) -> None:
    _follow_acknowledgements(walk, leader.early_acked_end)
    _follow_admissions(walk, leader)
    defers_acks = bool(walk["open"]) or walk["phase"] in ("draining", "released")
    if (leader.is_paused, leader.defers_acks) != (walk["phase"] == "paused", defers_acks):
        what = f"is_paused={leader.is_paused} and defers_acks={leader.defers_acks} in the phase {walk['phase']!r}"
        raise Violation("StepAllowed", f"{walk.name}: {what}, with {len(walk['open'])} open requests")
