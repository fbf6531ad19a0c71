"""The machines of the simulated network: which nodes each one runs, and the bandwidth of its link.

A machine has one link, which all its nodes and connections share. The link carries its bandwidth in each direction.
Nodes of one machine reach each other without it, so neither its bandwidth nor its faults concern them. A client has a
link without a limit.

A connection sends a long message in *slices*, and passes the next slice to the links only when they have carried the
last one. So busy connections take turns, and a short message waits for one slice of each, as with fair queueing.

Invariant: no direction of a link carries two slices at the same time.
"""

from collections.abc import Iterable
from typing import Final

from odradek.core.types import MS, Instant
from odradek.sim.world.disturbances import EVERY_MACHINE

SLICE_MS: Final = 10
"""The time for which one slice occupies the slowest link of its path."""
PACKET_BYTES: Final = 1500
"""The smallest slice of a long message. It is too large for a path with a wrong MTU."""

Path = tuple[str, str]
"""The names of a sender and a receiver. A fault may name a node, a client or a machine, or "*" for any of them."""


def slice_bytes(bytes_per_s: int) -> int:
    """Return the size of a whole slice on a link of this bandwidth."""
    return max(PACKET_BYTES, bytes_per_s * SLICE_MS // 1000)


class Link:
    """The link of one machine."""

    def __init__(self, bytes_per_s: int) -> None:
        self.bytes_per_s = bytes_per_s
        """The bandwidth of each direction; 0 if it has no limit."""
        self._free_at: dict[bool, Instant] = {True: 0, False: 0}
        """When each direction has carried all its slices, by whether it is the outgoing one."""

    def carry(self, size: int, is_outgoing: bool, now: Instant) -> Instant:
        """Queue a slice of `size` bytes, and return the time at which it has passed."""
        self._free_at[is_outgoing] = max(now, self._free_at[is_outgoing]) + size * 1000 * MS // self.bytes_per_s
        return self._free_at[is_outgoing]


class Machines:
    """The machines of one network. Each gets a link of `bytes_per_s`, or without a limit if that is 0."""

    def __init__(self, bytes_per_s: int) -> None:
        self.bytes_per_s = bytes_per_s
        self.has_limits = bytes_per_s > 0
        """Whether any link has ever had a limit."""
        self._machine_of: dict[str, str] = {}
        self._links: dict[str, Link] = {}

    def add_node(self, node: str, machine: str) -> None:
        """Let a node run on a machine. A machine that has only one node may have the name of that node."""
        self._machine_of[node] = machine
        self._links.setdefault(machine, Link(self.bytes_per_s))

    def set_bandwidth(self, machine: str, bytes_per_s: int) -> None:
        """Give the link of one machine another bandwidth, until `reset_bandwidths`."""
        self._links[machine].bytes_per_s = bytes_per_s
        self.has_limits = True

    def reset_bandwidths(self) -> None:
        """Give every link the bandwidth `bytes_per_s`."""
        for link in self._links.values():
            link.bytes_per_s = self.bytes_per_s

    def machine_of(self, node: str) -> str:
        """Return the machine on which a node runs."""
        return self._machine_of[node]

    def nodes_of(self, name: str) -> list[str]:
        """Return the nodes of the machine with this name. Any other name stands for itself."""
        return [node for node, machine in self._machine_of.items() if machine == name] or [name]

    def count(self, nodes: Iterable[str]) -> int:
        """Return on how many different machines these nodes run."""
        return len({self._machine_of.get(node, node) for node in nodes})

    def covering(self, path: Path) -> list[Path]:
        """Return the paths by which a fault can name the one between two endpoints."""
        sources, targets = [path[0], EVERY_MACHINE], [path[1], EVERY_MACHINE]
        source_machine, target_machine = self._machines_on(path)
        if source_machine not in (target_machine, path[0]):
            sources.append(source_machine)
        if target_machine not in (source_machine, path[1]):
            targets.append(target_machine)
        return [(source, target) for source in sources for target in targets]

    def _machines_on(self, path: Path) -> Path:
        return self._machine_of.get(path[0], path[0]), self._machine_of.get(path[1], path[1])

    def carry_slice(self, path: Path, size: int, now: Instant) -> tuple[int, Instant]:
        """Queue the first slice of `size` bytes on the links of a path. Return its size, and when it has passed."""
        source, target = self._machines_on(path)
        directions = [(self._links.get(source), True), (self._links.get(target), False)]
        limited = [(link, is_outgoing) for link, is_outgoing in directions if link is not None and link.bytes_per_s]
        if source == target or not limited:
            return size, now
        size = min(size, slice_bytes(min([link.bytes_per_s for link, _ in limited])))
        return size, max([link.carry(size, is_outgoing, now) for link, is_outgoing in limited])

    def occupy(self, machine: str, size: int, is_outgoing: bool, now: Instant) -> Instant:
        """Queue `size` bytes on the link of a machine, and return when they have passed. They pass at once if the link
        has no limit, or if a fault has changed its bandwidth."""
        link = self._links[machine]
        return link.carry(size, is_outgoing, now) if 0 < link.bytes_per_s == self.bytes_per_s else now
