"""This module has the faults with which a walkthrough strikes the files of a node."""

from odradek.core.types import MS
from odradek.sim.world.host import Host


def delay_file(host: Host, file: str, ms: int) -> None:
    """Let no further read or write of one file end within `ms`."""
    host.timed_disk.lanes[file].last_move = host.world.now + ms * MS


def delay_syncs(host: Host, ms: int) -> None:
    """Let no further sync of a file that the node has used end within `ms`. Reads and writes go on."""
    for lane in host.timed_disk.lanes.values():
        lane.last_sync = host.world.now + ms * MS


def make_unreadable(host: Host, ending: str) -> None:
    """Make every read fail in the files whose names end in this way. There must be such a file."""
    files = [(name, size) for name, size in host.disk.listing() if name.endswith(ending)]
    assert files, ending
    for name, size in files:
        host.disk.make_unreadable(name, 0, size)
