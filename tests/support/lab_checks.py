"""This module checks the simulator's invariants of logs and replicas after the steps of a `Lab`.

A test that goes beyond the fault budget says so at that line, through `Excuses`.
"""

from contextlib import contextmanager

from odradek.core import effects as ef
from odradek.core.node import Node
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.evictions import Evictions
from odradek.sim.checkers.invariants import Losses, Marks, check_step

REPLICAS_PER_STEP = 32
"""A check looks at every replica. So a node with twice as many as this is checked at every second step, and so on."""


class Excuses:
    """The reasons for which the followers of a test may truncate committed records."""

    def __init__(self) -> None:
        self.losses = Losses()
        self.unsynced_ends: dict[str, int] = {}

    def allow_unclean_elections(self) -> None:
        """Say that the test elects uncleanly. That excuses only the partitions whose metadata shows it."""
        self.losses = self.losses._replace(unclean_elections=True)

    def disk_damaged(self) -> None:
        """Say that the test has removed or changed committed records on a disk."""
        self.losses = self.losses._replace(beyond=True)


class LabChecks:
    """The checks of one process."""

    is_measuring = False
    """Whether all labs leave out their checks (see `measuring`)."""

    def __init__(self, excuses: Excuses | None = None) -> None:
        self.excuses = excuses or Excuses()
        self._marks = Marks(self.excuses.unsynced_ends)
        self._evictions = Evictions()
        self._unchecked_steps = 0

    def stepped(self, node: Node, effects: list[ef.Effect]) -> None:
        """Raise `Violation` if the last step has broken an invariant."""
        if self.is_measuring:
            return
        marks = self._marks
        notes = [effect for effect in effects if type(effect) is ef.Note]
        if notes:
            self._evictions.stepped(node, effects)
            for note in notes:
                marks.noted(note)
        if not node.broker.ready:
            return
        self._unchecked_steps += 1
        if self._unchecked_steps < len(node.broker.replicas.by_log) // REPLICAS_PER_STEP:
            return
        self._unchecked_steps = 0
        marks.changes.look(node, [])
        check_step(node, marks, effects, self.excuses.losses)
        marks.lags.made_sync.clear()  # A lab's disk takes no time, unless the test holds it.
        if marks.changes.node_changed:  # Some tests count the logs that a node has not freed.
            marks.logs = {name: mark for name, mark in marks.logs.items() if node.store.logs.get(name) is mark.log}

    def lower_high_watermark(self, leader: Leader, offset: int) -> None:
        """Move a high watermark back by hand. Later steps are compared with the new one."""
        leader.high_watermark = offset
        self._marks.logs.pop(leader.log.name, None)


@contextmanager
def measuring():
    """Leave out the checks of all labs, while a test or a benchmark measures the time or the memory of a node."""
    LabChecks.is_measuring = True
    try:
        yield
    finally:
        LabChecks.is_measuring = False
