"""This module lets the product's offline tools (`core/offline`) work on the simulated disk of a stopped node.

Invariant: as on a real disk, a replacement or a removal is durable when its call returns.
"""

import errno
from collections.abc import Iterable, Sequence

from odradek.core.offline.other_replicas import OtherReplica
from odradek.core.offline.ports import Row, StoppedNode, WritableDisk
from odradek.core.offline.survey import Survey
from odradek.core.types import Buffer, FileName, NodeId, Now
from odradek.sim.world.disk import Disk
from odradek.sim.world.host import Host


class SimulatedFiles(WritableDisk):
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

    def set_tail_aside(self, file: FileName, position: int, folder: str) -> None:
        """Keep nothing, as `set_aside` does."""

    def listing(self) -> tuple[tuple[FileName, int], ...]:
        return self.disk.listing()

    def append(self, file: FileName, chunks: Iterable[Buffer]) -> None:
        _require_space(self.disk.append(file, b"".join(chunks)))

    def truncate(self, file: FileName, size: int) -> None:
        self.disk.truncate(file, size)


def _require_space(was_written: bool) -> None:
    if not was_written:
        raise OSError(errno.ENOSPC, "No space left on device")


def replicas_on(hosts: Iterable[Host]) -> tuple[OtherReplica, ...]:
    """Open the disks of these machines as `odradek log repair --from` does."""
    return tuple(OtherReplica(NodeId(host.plan.node_id), SimulatedFiles(host.disk)) for host in hosts)


def survey_of(host: Host) -> Survey:
    """Recover the disk of a stopped node in memory. Raises `Unusable` or OSError."""
    assert host.node is None, "the tools refuse a directory that is in use"
    rng = host.world.stream("offline", host.name, str(host.world.steps))
    boot_id = f"boot {host.boots + host.timed_disk.failed}"
    node = StoppedNode(host.name, NodeId(host.plan.node_id), host.identity, boot_id, host.now, rng)
    return Survey(node, SimulatedFiles(host.disk))
