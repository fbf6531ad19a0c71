"""The record of the faults on each simulated machine and link, and of when each of them ends.

A machine here is the host of one node; a fault of a machine with several nodes is recorded for each of them.

Checkers take every excuse from this record, in which load never appears. A node that is late
or does nothing is excused because a fault has struck it, and never because it reports a problem itself. Each world
has one record, `World.disturbances`.

A *disturbance* is a fault, or an act of the operator, on one `Part` of a machine or on one link. The record keeps the
time at which the latest disturbance of each kind ends. That time lies in the future while the disturbance lasts. It
includes what the world itself still delays afterwards, such as a retransmission. It does not include the time that a
node needs to recover: that belongs to the deadline of an obligation.

Invariant: only the simulated machines, disks, network, bucket and operator write here, at the point where they apply a
fault. They record the end of a process too, but never what a node says about its own state.
"""

from collections.abc import Callable, Collection, Iterable
from enum import Enum
from typing import Final

from odradek.core.types import Instant

UNTIL_ENDED: Final = 1 << 60
"""The end of a disturbance that lasts until `Disturbances.end` is called for it."""
NEVER_DISTURBED: Final = -(1 << 60)
"""This stands for the end of the last disturbance if there was none. It is earlier than every simulated time."""
EVERY_MACHINE: Final = "*"
"""The name that stands for all machines, also as one end of a link."""

DOWN: Final = "down"
"""The disturbance of a machine without a process. It ends when the next process starts."""
STOPPING: Final = "stopping"
"""The disturbance of a process that was requested to shut down."""
PAUSED: Final = "pause"
DAMAGE_SENT: Final = "damaged bytes sent"
"""A machine has sent bytes that a fault had changed on its disk. That explains a wrong CRC at their receiver."""
DELAYED: Final = "delayed"
"""A message, an attempt to connect or a disk effect that a fault has delayed. It may outlast that fault."""


class Part(Enum):
    """What a disturbance strikes."""

    PROCESS = "process"
    """The process is down, paused, or was requested to stop."""
    DISK_SPEED = "disk speed"
    """The disk is slow, hangs, or fails operations."""
    DISK_SPACE = "disk space"
    """The disk is full."""
    DISK_CONTENTS = "disk contents"
    """Stored bytes were lost or changed. The names of these disturbances are those of `disk.py`, such as `DAMAGE`."""
    WORKER = "worker"
    """A compaction worker was killed, or is frozen."""
    CLOCK = "clock"
    """The wall clock was moved. `Host.now` has its present error."""
    NETWORK = "network"
    """A link lost, delayed or refused something, or answered a request with an injected error."""
    BUCKET = "bucket"
    """The object store failed or delayed the requests of the machine."""
    OPERATOR = "operator"
    """The operator has acted, for example by a repair or an unclean election. Routine work is not recorded."""


ALL_PARTS: Final = tuple(Part)
DISK: Final = (Part.DISK_SPEED, Part.DISK_SPACE, Part.DISK_CONTENTS)


class Disturbances:
    """What the world has done to its machines and links. All times are the true time of the simulation."""

    def __init__(self, now: Callable[[], Instant]) -> None:
        self._now = now
        self._ends: dict[Part, dict[tuple[str, str], dict[str, Instant]]] = {part: {} for part in Part}
        """By part, pair of machines and name of the fault: when the latest such disturbance ends. The pair is the two
        ends of a link. For the other parts its second machine is `EVERY_MACHINE`."""
        self._down_since: dict[str, Instant] = {}
        """For each machine without a process, when its last process ended."""
        self._gone_since: dict[str, Instant] = {}
        """The machines that will never run again, each with the time at which that was decided."""

    # Recording ---------------------------------------------------------------------------------------------------

    def record(self, machine: str, part: Part, fault: str, until: Instant = 0) -> None:
        """Record a disturbance of a machine, or with `Part.NETWORK` of all its links. It lasts `until` that time, and
        by default only for this instant."""
        self._extend(part, (machine, EVERY_MACHINE), fault, until)

    def record_link(self, path: tuple[str, str], fault: str, until: Instant = 0) -> None:
        """Record a disturbance of the link between two machines, in either direction."""
        self._extend(Part.NETWORK, path, fault, until)

    def _extend(self, part: Part, pair: tuple[str, str], fault: str, until: Instant) -> None:
        ends = self._ends[part].setdefault(pair, {})
        ends[fault] = max(ends.get(fault, 0), until, self._now())

    def end(self, machine: str, part: Part, fault: str = "") -> None:
        """End a disturbance of a machine now. Without `fault`, end all of that part, except what is `DELAYED`. Of
        its links, this concerns those that were recorded with it as their first machine."""
        now = self._now()
        for pair, ends in self._ends[part].items():
            if machine not in (pair[0], EVERY_MACHINE):
                continue
            for name, until in ends.items():
                if until > now and (name == fault if fault else name != DELAYED):
                    ends[name] = now

    def process_ended(self, machine: str) -> None:
        """Record that a machine has no process from now on."""
        self.end(machine, Part.PROCESS)
        self.record(machine, Part.PROCESS, DOWN, UNTIL_ENDED)
        self._down_since.setdefault(machine, self._now())

    def process_started(self, machine: str) -> None:
        """Record that a process starts on a machine. Its first start counts as a disturbance too."""
        self.end(machine, Part.PROCESS)
        self.record(machine, Part.PROCESS, DOWN)
        self._down_since.pop(machine, None)
        self._gone_since.pop(machine, None)

    def retire(self, machine: str) -> None:
        """Record that a machine is gone for good."""
        self._gone_since[machine] = self._now()

    # Reading -----------------------------------------------------------------------------------------------------

    def left_alone_since(self, machines: Collection[str], parts: Iterable[Part] = ALL_PARTS) -> Instant:
        """Return since when the world has left these parts of all these machines alone, and the links among them. The
        time is in the future while a disturbance lasts, and `NEVER_DISTURBED` if there was none."""
        since = NEVER_DISTURBED
        for part in parts:
            for (first, second), ends in self._ends[part].items():
                if (first == EVERY_MACHINE or first in machines) and (second == EVERY_MACHINE or second in machines):
                    since = max(since, *ends.values())
        return since

    def steady_since(self, machines: Collection[str], parts: Iterable[Part] = ALL_PARTS) -> Instant:
        """Return the same as `left_alone_since`, except that a machine that is gone for good counts as undisturbed
        from the time of its retirement. The others must cope without it."""
        remaining = [machine for machine in machines if machine not in self._gone_since]
        retirements = [since for machine, since in self._gone_since.items() if machine in machines]
        return max([self.left_alone_since(remaining, parts), *retirements])

    def disturbed_until(self, machine: str, parts: Iterable[Part], fault: str = "") -> Instant:
        """Return when the latest disturbance of these parts of one machine ends, or only the latest one with the name
        `fault`. For `Part.NETWORK`, each link of the machine counts, also one to a client."""
        until = NEVER_DISTURBED
        for part in parts:
            for pair, ends in self._ends[part].items():
                if machine in pair or EVERY_MACHINE in (pair if part is Part.NETWORK else pair[:1]):
                    until = max(until, ends.get(fault, until) if fault else max(ends.values()))
        return until

    def was_down_since(self, machine: str, time: Instant) -> bool:
        """Return whether a machine has had no process from this time until now."""
        return self._down_since.get(machine, UNTIL_ENDED) <= time
