"""The simulated compaction worker performs `Clean` effects: it runs the real pass on a simulated disk, over time.

Invariant: output files appear complete and durable, one at a time, so a crash can come before, between and after them.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from odradek.core.effects import Clean
from odradek.core.events import Done, Failed
from odradek.core.features.erasure import rewriting
from odradek.core.maintenance.compaction import copying
from odradek.core.maintenance.compaction.job import CleaningResult
from odradek.core.maintenance.compaction.streams import DamagedInput
from odradek.core.types import MS, Buffer, FileName
from odradek.sim.world.disk_timing import TimedDisk
from odradek.sim.world.disturbances import UNTIL_ENDED, Part
from odradek.sim.world.randomness import skewed

STEP_MS_MAX: Final = 150
KILLED: Final = "killed"
"""The reason with which a job fails if its worker is killed."""

FROZEN: Final = "frozen"
"""The disturbance of a worker that makes no progress any more."""

KILLED_SHARE: Final = 0.02
"""The probability that the worker is killed at each step of a job."""


class SimulatedWorker:
    """This class stands for all compaction workers of one machine, and implements their `CleaningFiles`."""

    def __init__(self, timed_disk: TimedDisk) -> None:
        self.timed_disk = timed_disk
        self.rng = timed_disk.world.stream("worker", timed_disk.name)
        self._is_frozen = False
        self.stopped = False
        self.unfinished = bytearray()
        self.finished: deque[tuple[FileName, bytes]] = deque()

    def freeze(self) -> None:
        """Let no job make progress for the rest of the run."""
        self._is_frozen = True
        self.timed_disk.world.disturbances.record(self.timed_disk.name, Part.WORKER, FROZEN, UNTIL_ENDED)

    def begin(self, effect: Clean) -> None:
        self.stopped = False
        self.unfinished.clear()
        self.finished.clear()
        run = rewriting.erase if isinstance(effect.job, rewriting.ErasureJob) else copying.clean
        self._later(effect, lambda: self._publish(effect, run(effect.job, self)))

    def _later(self, effect: Clean, step: Callable[[], None]) -> None:
        timed_disk, life = self.timed_disk, self.timed_disk.life

        def go_on() -> None:
            if life != timed_disk.life or self._is_frozen:
                return
            if self.rng.random() < (0.5 if self.stopped else KILLED_SHARE):
                timed_disk.world.disturbances.record(timed_disk.name, Part.WORKER, KILLED)
                timed_disk.deliver(Failed(effect.then, KILLED))
            else:
                step()

        timed_disk.world.after(skewed(self.rng, 1, STEP_MS_MAX) * MS, timed_disk.name, go_on)

    def _publish(self, effect: Clean, result: CleaningResult) -> None:
        if not self.finished:
            self.timed_disk.deliver(Done(effect.then, result))
        elif self.timed_disk.disk.replace(*self.finished.popleft()):
            self._later(effect, lambda: self._publish(effect, result))
        else:
            self.timed_disk.deliver(Failed(effect.then, "ENOSPC"))

    def read(self, file: FileName, at: int, size: int) -> bytes:
        data = self.timed_disk.disk.read(file, at, size)
        if data is None:
            raise DamagedInput(f"reading {file} at byte {at} failed: EIO")
        return data

    def write(self, file: FileName, data: Buffer) -> None:
        self.unfinished += data

    def finish(self, file: FileName) -> None:
        self.finished.append((file, bytes(self.unfinished)))
        self.unfinished.clear()
