"""This module runs the checks that compare the nodes of a cluster.

Invariant: a check is skipped only after a step that changed nothing that it reads (see `changes`), and after a loss
of metadata that the node cannot detect (see `amnesia`).
"""

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.sim.checkers.account.risks import LogSet
from odradek.sim.checkers.agreement import COMPARED_EVERY, Agreement
from odradek.sim.checkers.amnesia import Amnesia
from odradek.sim.checkers.in_sync import InSync
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.quorum import Quorum
from odradek.sim.checkers.readiness import Readiness
from odradek.sim.checkers.standstill import Standstill
from odradek.sim.checkers.superset import Superset
from odradek.sim.world import World
from odradek.sim.world.host import Host


class ClusterChecks:
    """This watcher passes the steps of all nodes to the cluster checks. `marks` has the observations of each node's
    current process."""

    def __init__(self, world: World, marks: dict[str, Marks], at_risk: LogSet) -> None:
        self.world = world
        self.marks = marks
        self.amnesia = Amnesia()
        self.steps: dict[str, int] = {}
        self.agreement = Agreement(world, marks)
        self.superset = Superset(marks)
        self.at_risk = self.superset.at_risk = self.agreement.at_risk = at_risk
        """The logs of which a replica may be elected that lacks committed records."""
        self.quorum = Quorum(world)
        self.standstill = Standstill()
        self.in_sync = InSync()
        self.readiness = Readiness(world)

    def repaired(self, host: Host, log: str) -> None:
        """Accept that a repaired replica differs from the others."""
        self.at_risk.names.add(log)
        self.agreement.forget(log)

    def began(self, host: Host) -> None:
        """Notify each checker that a process has started."""
        self.steps.setdefault(host.name, 0)
        self.amnesia.began(host)
        self.agreement.began(host)
        self.quorum.began(host)
        self.standstill.began(host)
        self.readiness.began(host)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Run the checks after a step of a node. They end once a node has lost metadata without noticing."""
        node, name = host.node, host.name
        assert node is not None
        if self.amnesia.happened:
            return
        if name in self.amnesia.recovering:
            self.amnesia.stepped(host)
            self.at_risk.names |= self.amnesia.shortened
            if self.amnesia.happened:
                self.world.count("losses that a node could not notice")
                return
        marks = self.marks[name]
        changes = marks.changes
        if changes.node_changed or (changes.replicas and self.agreement.under_min_isr.get(name)):
            self.agreement.stepped(host, event, effects)
        self.steps[name] = steps = self.steps[name] + 1
        if steps % COMPARED_EVERY == 0:
            self.agreement.compare(host, node)
        if changes.node_changed or marks.moved:
            self.superset.stepped(host, event, effects)
        self.quorum.stepped(host, event, effects)
        if node.broker.ready and (changes.node_changed or changes.replicas or marks.last_note_step == marks.steps):
            self.standstill.check(name, node, changes.replicas, effects)
        if changes.node_changed:
            self.in_sync.stepped(host, event, effects)
            self.readiness.check(name, node)

    def dies(self, host: Host, power: bool) -> None:
        """Notify the checkers that a process is about to die."""
        self.amnesia.dies(host)
        if not self.amnesia.happened:
            self.agreement.dies(host, power)
