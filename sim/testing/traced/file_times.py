"""The times of files, as the traced services of one run see them.

The kernel stamps files with the real time, which is years ahead of the simulated one. So the simulator records the
simulated time of each call that changes a file, and `stat` returns that. No real file is touched for it.

Some changes come without such a call: those of the scenario, and those through `mmap`. They show in the real time or
the size of the file, and count from the moment at which a service first examines the file afterwards.
"""

import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from odradek.sim.testing.network.scheduler import SECOND, WALL_NS

BEFORE_RUN_NS: Final = WALL_NS - 86_400 * SECOND
"""The time that a file shows if it is older than the run, but its real time lies in the simulated future."""
KEEP_REAL_TIME: Final = (b".jar", b".py")
"""The caches of compiled code, such as the JVM's class-data archive, are valid only for the real time of a source."""

Identity = tuple[int, int]
"""The device and the inode of a file."""


class RealStatus(NamedTuple):
    """This is what the kernel reports of a file."""

    identity: Identity
    modified_ns: int
    size: int

    @classmethod
    def of(cls, status: os.stat_result) -> RealStatus:
        return cls((status.st_dev, status.st_ino), status.st_mtime_ns, status.st_size)


@dataclass
class ShownStatus:
    """This is what a service sees of a file. All times are on its wall clock."""

    identity: Identity
    """The private copy of a user's file keeps the identity of that file."""
    born_ns: int
    accessed_ns: int
    modified_ns: int
    changed_ns: int
    writer: str = ""
    """The instance that has last written the file, or opened it for writing."""
    real: RealStatus | None = None
    """The real status that these times describe. None if it has not been seen since the latest recorded write."""

    @classmethod
    def at(cls, identity: Identity, time_ns: int) -> ShownStatus:
        return cls(identity, time_ns, time_ns, time_ns, time_ns)


class FileTimes:
    """This table has an entry for each existing file that was changed during the run."""

    def __init__(self, real_start_ns: int, wall_clock: Callable[[], int]) -> None:
        self._real_start_ns = real_start_ns
        """A file whose real time is earlier is older than the run."""
        self._wall_clock = wall_clock
        self._files: dict[Identity, ShownStatus] = {}

    def shown(self, real: RealStatus, path: bytes) -> ShownStatus:
        """Return what a service sees of the file at `path`."""
        shown = self._files.get(real.identity)
        if shown is not None and shown.real in (None, real):
            shown.real = real
            return shown
        now = self._wall_clock()
        if real.modified_ns < self._real_start_ns:
            is_plausible = real.modified_ns <= now or path.endswith(KEEP_REAL_TIME)
            return ShownStatus.at(real.identity, real.modified_ns if is_plausible else BEFORE_RUN_NS)
        shown = self._files.setdefault(real.identity, ShownStatus.at(real.identity, now))
        shown.modified_ns = shown.changed_ns = max(now, shown.changed_ns)
        shown.real = real
        return shown

    def entry(self, status: os.stat_result, path: bytes) -> ShownStatus:
        """Like `shown`, but the table keeps what the caller changes in the result."""
        real = RealStatus.of(status)
        shown = self._files[real.identity] = self.shown(real, path)
        shown.real = real
        return shown

    def shown_identity(self, identity: Identity) -> Identity:
        shown = self._files.get(identity)
        return shown.identity if shown else identity

    def record_creation(self, identity: Identity, now: int, writer: str) -> None:
        self._files[identity] = replace(ShownStatus.at(identity, now), writer=writer)

    def record_write(self, identity: Identity, now: int, writer: str) -> None:
        """Record a change of the content, which the kernel has made or is about to make."""
        shown = self._files.get(identity) or self._files.setdefault(identity, ShownStatus.at(identity, now))
        shown.modified_ns = shown.changed_ns = now
        shown.writer = writer
        shown.real = None

    def record_copy(self, identity: Identity, original: ShownStatus) -> None:
        """Let a file that the simulator has just copied look like its original."""
        self._files[identity] = replace(original, real=None)

    def forget(self, identity: Identity) -> None:
        self._files.pop(identity, None)
