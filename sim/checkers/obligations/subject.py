"""What the function of an obligation gets to look at: one node, and what the world knows about its surroundings."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.core.base.offset_ranges import OffsetInterval
from odradek.core.node import Node
from odradek.core.types import MS, Instant
from odradek.sim.checkers.clocks import ClockFaults
from odradek.sim.checkers.obligations.backlog import Backlog
from odradek.sim.world.disturbances import ALL_PARTS, Part
from odradek.sim.world.host import Host

DISK_WAITS: Final = 4
"""The greatest number of consecutive disk effects that one background task needs."""

CLUSTER_PARTS: Final = tuple(part for part in ALL_PARTS if part is not Part.WORKER)
"""The parts of a machine on which the work of other nodes depends."""


class PassedOver(NamedTuple):
    """How often a follower that lacks records has got none, while other followers of its node and its leader did."""

    end: int
    """The end offset of its log."""
    all_ends: int
    """The sum of the end offsets of all those followers at the last look."""
    looks: int


class Subject(NamedTuple):
    """One running node at the moment of a look."""

    host: Host
    node: Node
    hosts: Mapping[int, Host]
    """All machines of the cluster, by node id."""
    clocks: ClockFaults
    group_requests: Sequence[bytes]
    """The requests of members of groups that the node has read since the last look."""
    isr_requested_at: Mapping[tuple[str, int], Instant]
    """By topic and partition, when this process last requested another ISR, or got a refusal."""
    passed_over: dict[str, PassedOver]
    """The followers that lacked records at the last look, by the name of their log."""
    repair_gaps: Mapping[str, set[OffsetInterval]]
    """By log, the offsets at which the operator's repairs have left gaps on any machine."""
    backlog: Backlog
    """The background work that the whole cluster has left."""

    def steady_since(self, hosts: Iterable[Host]) -> Instant:
        """Return since when the world has left this node, these others, and the links among them alone."""
        return self.host.world.disturbances.steady_since({host.name for host in (self.host, *hosts)}, CLUSTER_PARTS)

    @property
    def must_expire(self) -> bool:
        """Whether the node has no reason to doubt its clock, and so must delete by age."""
        return self.clocks.doubted_until(self.host) < self.host.world.now

    @property
    def has_right_clock(self) -> bool:
        """Whether most running machines have about the time of this one."""
        return self.clocks.agrees_with_majority(self.host)

    @property
    def disk_ms(self) -> int:
        """The longest that the disk effects of one background task take without a fault."""
        return disk_ms(self.host)


def disk_ms(host: Host) -> int:
    """Return the longest that the disk effects of one background task take on this machine without a fault."""
    return DISK_WAITS * (host.timed_disk.slowest_without_faults + host.gather_ns) // MS + 1
