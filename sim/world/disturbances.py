"""The record of the faults on each simulated machine and link, and of when each of them begins and ends.

A machine here is the host of one node; a fault of a machine with several nodes is recorded for each of them.

Checkers take every excuse from this record, in which load never appears. A node that is late
or does nothing is excused because a fault has struck it, and never because it reports a problem itself. Each world
has one record, `World.disturbances`.

A *disturbance* is a fault, or an act of the operator, on one `Part` of a machine or on one link. The record keeps the
spans of the latest disturbances of each kind. The end of a span lies in the future while the disturbance lasts. It
includes what the world itself still delays afterwards, such as a retransmission. It does not include the time that a
node needs to recover: that belongs to the deadline of an obligation, or to the bound of an excuse.

Invariant: only the simulated machines, disks, network, bucket and operator write here, at the point where they apply a
fault. They record the end of a process too, but never what a node says about its own state.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from enum import Enum
from itertools import permutations, takewhile
from typing import Final

from odradek.core.types import Instant
from odradek.sim.world.spans import Span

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
REFUSING: Final = "refuse"
"""The address of a machine refuses new connections, although its process may run."""
MOVED_AWAY: Final = "former address"
"""A node has tried to connect to an address that its peer has given up."""
RESOLVER: Final = "resolver"
"""The look-ups of a machine are slow or fail. That breaks no link, because a node remembers its peers' addresses."""

SPANS_MAX: Final = 1000
"""The most spans of one kind on one machine or link. Beyond it the two oldest are joined, so no fault is forgotten."""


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
        self._spans: dict[Part, dict[tuple[str, str], dict[str, deque[Span]]]] = {part: {} for part in Part}
        """By part, pair of machines and name of the fault: the disturbances, in order and without overlaps. The pair is
        the two ends of a link. For the other parts its second machine is `EVERY_MACHINE`."""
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
        now = self._now()
        spans = self._spans[part].setdefault(pair, {}).setdefault(fault, deque())
        if not spans or spans[-1].until < now:
            spans.append(Span(now, max(until, now), fault))
        elif until > spans[-1].until:
            spans[-1] = spans[-1]._replace(until=until)
        if len(spans) > SPANS_MAX:
            oldest = spans.popleft()
            spans[0] = spans[0]._replace(began=oldest.began)

    def end(self, machine: str, part: Part, fault: str = "") -> None:
        """End a disturbance of a machine now. Without `fault`, end all of that part, except what is `DELAYED`. Of
        its links, this concerns those that were recorded with it as their first machine."""
        now = self._now()
        for pair, faults in self._spans[part].items():
            if machine not in (pair[0], EVERY_MACHINE):
                continue
            for name, spans in faults.items():
                if spans[-1].until > now and (name == fault if fault else name != DELAYED):
                    spans[-1] = spans[-1]._replace(until=now)

    def process_ended(self, machine: str) -> None:
        """Record that a machine has no process from now on."""
        self.end(machine, Part.PROCESS)
        self.end(machine, Part.DISK_CONTENTS, DAMAGE_SENT)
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
            for (first, second), faults in self._spans[part].items():
                if (first == EVERY_MACHINE or first in machines) and (second == EVERY_MACHINE or second in machines):
                    since = max(since, *[spans[-1].until for spans in faults.values()])
        return since

    def steady_since(self, machines: Collection[str], parts: Iterable[Part] = ALL_PARTS) -> Instant:
        """Return the same as `left_alone_since`, except that a machine that is gone for good counts as undisturbed
        from the time of its retirement. The others must cope without it."""
        remaining = [machine for machine in machines if machine not in self._gone_since]
        retirements = [since for machine, since in self._gone_since.items() if machine in machines]
        return max([self.left_alone_since(remaining, parts), *retirements])

    def disturbed_until(self, machine: str, parts: Iterable[Part], fault: str = "") -> Instant:
        """Return when the latest disturbance of these parts of one machine ends, or only the latest one with the name
        `fault`. For `Part.NETWORK`, each link that was recorded with its name counts, also one to a client."""
        until = NEVER_DISTURBED
        for part in parts:
            for pair, faults in self._spans[part].items():
                if machine in pair or pair == (EVERY_MACHINE, EVERY_MACHINE):
                    until = max([until, *(spans[-1].until for name, spans in faults.items() if fault in ("", name))])
        return until

    def last_end(self, machine: str, part: Part, fault: str) -> Instant:
        """Return when the latest such fault ends that `record` has noted for this machine. It takes one look-up."""
        spans = self._spans[part].get((machine, EVERY_MACHINE), {}).get(fault)
        return spans[-1].until if spans else NEVER_DISTURBED

    def spans(self, machine: str, parts: Iterable[Part], since: Instant) -> list[Span]:
        """Return the disturbances of these parts of one machine that end at `since` or later."""
        pairs = [(machine, EVERY_MACHINE), (EVERY_MACHINE, EVERY_MACHINE)]
        return [span for part in parts for span in self._recent(part, pairs, since)]

    def link_spans(self, first: str, second: str, since: Instant) -> list[Span]:
        """Return the disturbances of the link between two machines that end at `since` or later."""
        if first == second:
            return []
        pairs = [*permutations((first, second, EVERY_MACHINE), 2), (EVERY_MACHINE, EVERY_MACHINE)]
        return [span for span in self._recent(Part.NETWORK, pairs, since) if span.fault != RESOLVER]

    def link_disturbed_until(self, first: str, second: str) -> Instant:
        """Return when the latest disturbance of the link between two machines ends."""
        return max((span.until for span in self.link_spans(first, second, 0)), default=NEVER_DISTURBED)

    def _recent(self, part: Part, pairs: Iterable[tuple[str, str]], since: Instant) -> Iterator[Span]:
        by_pair = self._spans[part]
        for pair in pairs:
            for spans in by_pair.get(pair, {}).values():
                yield from takewhile(lambda span: span.until >= since, reversed(spans))

    def was_down_since(self, machine: str, time: Instant) -> bool:
        """Return whether a machine has had no process from this time until now."""
        return self._down_since.get(machine, UNTIL_ENDED) <= time
