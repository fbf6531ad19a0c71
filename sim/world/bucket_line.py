"""The lines between the machines and the bucket, in a plan with the network option `bucket_bytes_per_s`.

Each machine has one line, which all transfers of its nodes share. A transfer passes its next slice to the line only
when the last one has arrived, so transfers take turns, as connections do on a link (`machines.py`). A slice then also
occupies the machine's link, where it competes with replication and with clients. Faults of that link do not hold it
up, because the bucket has faults of its own.

Invariant: a transfer always advances, so it never times out for its size (clause 11 of `core/effects.py`).
"""

from collections.abc import Callable
from typing import Final

from odradek.sim.world import World
from odradek.sim.world.disk_timing import TimedDisk
from odradek.sim.world.machines import Link, Machines, slice_bytes

OPTION: Final = "bucket_bytes_per_s"
CARRIED: Final = "bytes carried by the lines to the bucket"


class BucketLines:
    """The lines of all machines. Each carries `bytes_per_s` in each direction."""

    def __init__(self, world: World, machines: Machines, bytes_per_s: int) -> None:
        self._world = world
        self._machines = machines
        self.bytes_per_s = bytes_per_s
        self._lines: dict[str, Link] = {}

    def transfer(self, disk: TimedDisk, size: int, is_outgoing: bool, then: Callable[[], None]) -> None:
        """Carry `size` bytes for the process that uses this disk, and call `then` when the last one has arrived. The
        transfer is dropped if the process ends."""
        world, life = self._world, disk.life
        machine = self._machines.machine_of(disk.name)
        line = self._lines.setdefault(machine, Link(self.bytes_per_s))

        def carry(left: int) -> None:
            if disk.life != life:
                return
            if not left:
                then()
                return
            taken = min(left, slice_bytes(self.bytes_per_s))
            world.count(CARRIED, taken)
            world.at(line.carry(taken, is_outgoing, world.now), disk.name, lambda: cross_link(taken, left - taken))

        def cross_link(taken: int, left: int) -> None:
            world.at(self._machines.occupy(machine, taken, is_outgoing, world.now), disk.name, lambda: carry(left))

        carry(size)
