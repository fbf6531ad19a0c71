"""This module lets the product's offline tools (`core/offline`) work on the simulated disk of a stopped node.

Invariant: as on a real disk, a replacement or a removal is durable when its call returns.
"""

import errno
from collections.abc import Iterable, Sequence

from odradek.core import effects as ef
from odradek.core.offline.ports import Row, StoppedNode
from odradek.core.offline.survey import Survey
from odradek.core.types import Buffer, FileName, NodeId, Now
from odradek.sim.world.disk import Disk
from odradek.sim.world.host import Host


class SimulatedFiles:
    """A simulated disk as a `WritableDisk`. Its methods take no simulated time."""

    def __init__(self, disk: Disk) -> None:
        self.disk = disk

    def read(self, file: FileName, at: int, size: int) -> bytes:
        data = self.disk.read(file, at, size)
        if data is None:
            raise OSError(errno.EIO, "Input/output error")
        return data

    def replace(self, file: FileName, chunks: Iterable[Buffer]) -> None:
        _require_space(self.disk.replace(file, b"".join(chunks)))

    def remove(self, file: FileName) -> None:
        self.disk.remove(file)
        self.disk.sync(file)

    def sync(self, file: FileName) -> None:
        self.disk.sync(file)

    def set_aside(self, files: Iterable[FileName], report: Sequence[Row], now: Now) -> str:
        """Keep nothing: no node reads the files that a repair has replaced."""
        return ""

    def perform(self, effect: ef.Effect) -> object:
        match effect:
            case ef.List():
                return self.disk.listing()
            case ef.Read(file, at, size):
                return self.read(file, at, size)
            case ef.Append(file, chunks):
                _require_space(self.disk.append(file, b"".join(chunks)))
            case ef.Truncate(file, size):
                self.disk.truncate(file, size)
            case ef.Sync(file):
                self.sync(file)
            case ef.Replace(file, data):
                self.replace(file, (data,))
            case ef.Remove(file):
                self.remove(file)
        return None


def _require_space(was_written: bool) -> None:
    if not was_written:
        raise OSError(errno.ENOSPC, "No space left on device")


def survey_of(host: Host) -> Survey:
    """Recover the disk of a stopped node in memory. Raises `Unusable` or OSError."""
    assert host.node is None, "the tools refuse a directory that is in use"
    rng = host.world.stream("offline", host.name, str(host.world.steps))
    boot_id = f"boot {host.boots + host.timed_disk.failed}"
    node = StoppedNode(host.name, NodeId(host.plan.node_id), host.identity, boot_id, host.now, rng)
    return Survey(node, SimulatedFiles(host.disk))
