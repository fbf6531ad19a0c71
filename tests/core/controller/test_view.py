"""The labels of decisions.  Among brokers that crash and learn of changes late, every decision of the controller is
allowed by its specifications under its name."""

from random import Random
from typing import Any

import pytest

from odradek.core.controller.partitions.partitions import ElectionSettings
from odradek.sim.checkers.refinement.controllers import Decided
from odradek.sim.checkers.refinement.decisions import Case, End, Known, Start
from odradek.sim.checkers.refinement.eligible import Eligible
from tests.core.controller.controller_world import MAY_REST, Replica, World, walk

LIVES, STEPS = 12, 150


class Judged(World):
    """A simulated cluster whose decisions are checked.  Each decision is committed, and known to all running nodes."""

    def __init__(self, durability: str, without: list[str]) -> None:
        self.cases: tuple[Case, ...] = ()
        self.decisions: dict[str, int] = {}
        self.lives: dict[int, int] = {}
        """The run of its process in which each broker knows itself."""
        super().__init__(durability, without)
        image = self.cluster.image
        terms = ElectionSettings(chosen_min_isr=2, unclean=False, synced=durability == "sync")
        self.lives = {replica.node: replica.epoch for replica in self.replicas}
        known = {node: Known(epoch, len(self.cluster.log)) for node, epoch in self.lives.items()}
        start = Start("t-0", terms, len(self.cluster.log), image, self.part(0), known)
        self.cases = (Decided(start, self.count), Eligible(start, self.count))
        self.controller.labels = []

    def count(self, what: str) -> None:
        self.decisions[what] = self.decisions.get(what, 0) + 1

    def decide(self, what: str, deed: Any, *args: Any) -> Any:
        upto = len(self.cluster.log)
        for replica in self.replicas:
            follows = (
                not replica.stopped or what == "stop"
            )  # Here no broker stops before all have applied the metadata.
            if follows:
                self.lives[replica.node] = replica.epoch
            self.tell("learned", replica.node, Known(self.lives[replica.node], upto if follows else 0), upto)
        done = super().decide(what, deed, *args)
        if self.cases and len(self.cluster.log) > upto:
            assert self.controller.labels
            (label,) = self.controller.labels
            self.tell("decided", label, len(self.cluster.log), self.cluster.image, self.part(0))
        return done

    def tell(self, what: str, *facts: Any) -> None:
        for case in self.cases:
            getattr(case, what)(*facts)

    def start(self, one: Replica) -> None:
        self.tell("restarted", one.node)
        self.lives[one.node] = 0
        super().start(one)

    def stop(self, one: Replica) -> None:
        super().stop(one)
        self.tell("ended", one.node, End.STOPPED)

    def die(self, one: Replica, lost: int) -> None:
        super().die(one, lost)
        self.tell("ended", one.node, End.DARK if lost else End.KILLED)


@pytest.mark.parametrize("durability", ["replicated", "sync"])
def test_the_specifications_allow_whatever_is_decided(durability: str) -> None:
    rng = Random(1)
    decisions: dict[str, int] = {}
    for _ in range(LIVES):
        world = Judged(durability, [kind for kind in MAY_REST if rng.random() < 0.5])
        walk(world, [rng.randrange(2**30) for _ in range(STEPS)])
        decisions |= world.decisions

    taken = ("Register", "Fence", "Unfence", "Leave", "Go", "AlterIsr", "Elect", "Reassign", "Cancel")
    assert [decision for decision in taken if f"spec Controller.{decision}" not in decisions] == []
