"""This module defines a tie: a checker that compares the steps of the nodes with one or more specifications."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.raft.ports import SnapshotId
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world.host import Host

Compared = Mapping[str, Sequence[bool]]
"""By specification: for each log, partition, group or quorum that it describes, whether that is being compared."""


class Unspecified(Exception):
    """A tie raises this exception when faults have led to a state that no specification describes, such as two active
    quorums. All comparisons of the run then end, and the remaining time counts as not compared."""


class Tie(ABC):
    """This is the base class of the ties. `ties.py` calls its methods."""

    modules: tuple[str, ...] = ()
    """The names of the specifications, if `compared` is not overridden."""
    spent_ns = 0
    """The elapsed time spent in this checker. The processor clock is too slow to read in each step."""
    stopped = False
    """Whether the comparison has ended before the run. The tie then gets no further calls, except `compared` and
    `ends`."""

    @abstractmethod
    def began(self, host: Host) -> None:
        """Begin to observe a process that has started."""

    @abstractmethod
    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check a step of a node."""

    @abstractmethod
    def dies(self, host: Host, power: bool) -> None:
        """Record that a process is about to die, or that a machine without a running process loses power."""

    @abstractmethod
    def ends(self) -> None:
        """Finish the comparison when the run is over."""

    def compared(self) -> Compared:
        """Return what is being compared at this moment."""
        return dict.fromkeys(self.modules, (True,))

    def live_walks(self) -> Iterable[Walk]:
        """Return the walks whose states are up to date, if their modules declare obligations (see `fairness.py`)."""
        return ()

    def wiped(self, host: Host) -> None:  # noqa: B027
        """Handle the replacement of a disk. A tie that reads only leaders and committed records has nothing to do."""

    def restored(self, host: Host) -> None:
        """Handle a disk that has returned from a snapshot while its node was down. Like a new disk, it lacks durable
        records, and the other machines must make up for that."""
        self.wiped(host)

    def repaired(self, host: Host, log: str) -> None:  # noqa: B027
        """Handle an offline repair, which has rewritten a log while its node was down."""

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Handle the recovery of the quorum on `host`, which is down and will start from `snapshot`. Committed metadata
        may be lost by that, so a tie stops unless it overrides this method."""
        self.stopped = True
