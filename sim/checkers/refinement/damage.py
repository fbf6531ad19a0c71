"""This module determines which logs the silent faults of disks may have affected, and what their files held before.

The specifications allow a replica to lose durable records only by actions of their own. A tie may take such an action
only for a log that this module names.

Invariant: it reads the simulated disks, never the state of a node.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from odradek.core.log.store import partition_of
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.types import FileName
from odradek.sim.world import World
from odradek.sim.world.disk import DAMAGE, MISREAD, POWER_CUT, File
from odradek.sim.world.disturbances import NEVER_DISTURBED, Part
from odradek.sim.world.faults import RESTORED
from odradek.sim.world.host import Host

JOURNAL: Final = "journal"
"""The folder of the commit journal. Damage there can affect every log of the disk."""


class Damage:
    """This class tracks the damage on each disk of one run."""

    def __init__(self, world: World, hosts: Iterable[Host] = ()) -> None:
        self._world = world
        self._folders: dict[str, set[str]] = {}
        """By machine: the folders that have had a damaged file. The folder of a log has the name of the log."""
        for host in hosts:
            host.disk.fault_observers.append(partial(self._around_fault, host))

    @contextmanager
    def _around_fault(self, host: Host, kind: str, file: FileName) -> Iterator[None]:
        """Record a faulty read, which leaves no trace in its file. Outside of the partitions, it concerns all logs."""
        if kind == MISREAD:
            folder = file.partition("/")[0]
            is_shared = folder == METADATA_LOG or partition_of(folder) is None
            self._folders.setdefault(host.name, set()).add(JOURNAL if is_shared else folder)
        yield

    def inspect(self, host: Host) -> set[str]:
        """Record the damage that a disk has now, before a recovery or a repair removes it. Returns all folders so
        far."""
        folders = self._folders.setdefault(host.name, set())
        corrupted = [name for name, file in host.disk.files.items() if file.corruptions]
        folders.update([name.partition("/")[0] for name in (*corrupted, *host.disk.unreadable)])
        return folders

    def began(self, host: Host) -> None:
        """Inspect the disk of a process that starts."""
        self.inspect(host)

    def repaired(self, host: Host, log: str) -> None:
        """Record that a log was repaired. Its damage may have come and gone while the node was down."""
        self.inspect(host).add(log)

    def wiped(self, host: Host) -> None:
        """Forget the damage of a disk that was replaced."""
        self._folders.pop(host.name, None)

    def may_have_lost_records(self, are_synced: bool) -> bool:
        """Return whether any fault or repair so far can have taken records from a disk without the node noticing it. A
        power cut takes only records that are not synced."""
        faults = (DAMAGE, MISREAD, RESTORED) if are_synced else (DAMAGE, MISREAD, RESTORED, POWER_CUT)
        disturbed_until = self._world.disturbances.disturbed_until
        return any(
            folders or any(disturbed_until(machine, (Part.DISK_CONTENTS,), fault) > NEVER_DISTURBED for fault in faults)
            for machine, folders in self._folders.items()
        )

    def affects(self, host: Host, log: str) -> bool:
        """Return whether a silent fault may have affected this log on this machine."""
        return not self.inspect(host).isdisjoint((log, JOURNAL))


def intact(file: File) -> File:
    """Return the file as it would be without corrupted bytes. Until a node reads those bytes, its log still stands for
    the batches that were written."""
    if file.cache is None or not file.corruptions:
        return file
    restored = File()
    restored.cache = bytearray(file.cache)
    for position, (original, _) in file.corruptions.items():
        if position < len(restored.cache):
            restored.cache[position] = original
    return restored
