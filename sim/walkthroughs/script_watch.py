"""This module lets the checkers of a seeded run watch the clusters of a walkthrough.

A script that goes beyond the fault budget says so at that line. The faults of a `Disk`, such as `flip` and `wipe`, do
that by themselves. A script that writes a node's files takes the disk from `damaged_disk`, and one that elects
uncleanly first calls `ScriptWatch.allow_unclean_elections`.

Invariant: damage excuses its own node until that disk is replaced, and on the other nodes only the logs that it struck.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from odradek.core.log.store import partition_of
from odradek.core.types import FileName
from odradek.sim.checkers.account.stored import log_of
from odradek.sim.checkers.watch import Watch
from odradek.sim.world import World
from odradek.sim.world.disk import DAMAGE, POWER_CUT, WIPE, Disk
from odradek.sim.world.host import Host


def damaged_disk(host: Host, file: FileName = "") -> Disk:
    """Return the disk of a machine, for a script that changes this file behind the node's back, or by default any."""
    with host.disk.around_fault(DAMAGE, file):
        return host.disk


class ScriptWatch(Watch):
    """The checkers of one cluster of a walkthrough."""

    def __init__(self, world: World, alone: bool) -> None:
        super().__init__(world, beyond=False, alone=alone)
        self._struck_logs: set[str] = set()
        self.is_at_risk = self._struck_logs.__contains__
        self.is_metadata_at_risk = lambda: False
        self.exposed = self.unsynced_ends
        self.is_paced = False  # A script sends as fast as it can, and the sandbox has its own bound for loops.

    def follow_faults(self, host: Host) -> None:
        """Follow the faults that a script applies to the disk of a machine."""
        host.disk.fault_observers.append(partial(self._around_fault, host))

    def allow_unclean_elections(self) -> None:
        """Accept that a replica truncates committed records when it begins to follow an uncleanly elected leader."""
        self.losses = self.losses._replace(unclean_elections=True)

    @contextmanager
    def _around_fault(self, host: Host, kind: str, file: FileName) -> Iterator[None]:
        if kind == POWER_CUT:
            self.power_cut(elsewhere=False)
        elif kind == WIPE:
            self.wiped(host)
        else:
            self.damaged()
            is_in_one_log = partition_of(log_of(file)) is not None
            self._struck_logs.update(map(log_of, [file] if is_in_one_log else host.disk.files))
        yield
