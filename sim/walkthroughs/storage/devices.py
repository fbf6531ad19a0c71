"""This module has a disk and a compaction worker whose delays and failures a walkthrough chooses, call by call.

Invariant: neither fails unless the walkthrough says so, and the calls for one file keep their order.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

from odradek.core.effects import Clean, Read
from odradek.core.events import Event, Failed
from odradek.core.types import MS, Buffer, FileName, Instant
from odradek.sim.walkthroughs.cluster import DISK
from odradek.sim.world.disk import MISREAD
from odradek.sim.world.disk_timing import DiskEffect, Job, Lane, TimedDisk
from odradek.sim.world.disturbances import DELAYED, Part
from odradek.sim.world.host import Host
from odradek.sim.world.worker import SimulatedWorker

STRAGGLER_MS_MAX: Final = 80
"""A straggler may take longer than the delay after which the journal records a sync."""


class Calls(NamedTuple):
    """This selects the disk calls of one kind whose file matches a shell pattern."""

    kind: type
    pattern: str = "*"

    def include(self, effect: DiskEffect) -> bool:
        return type(effect) is self.kind and fnmatchcase(getattr(effect, "file", ""), self.pattern)


class ScriptedDisk(TimedDisk):
    """This disk records the calls that it gets, and delays or fails those that the walkthrough selects."""

    def __init__(self, host: Host) -> None:
        super().__init__(host.world, host.name, host.disk, DISK, host.deliver)
        self.history: list[tuple[Instant, DiskEffect]] = []
        """The calls since the walkthrough last cleared this list, each with the time of its submission."""
        self.straggler_share = 0.0
        """The share of calls that get a random delay, so that calls for other files overtake them."""
        self.after_call: Callable[[DiskEffect], None] | None = None
        """This function is called when the node has seen the result of a call."""
        self.garbles_next_send: Callable[[bytes], bytes] | None = None
        """This function changes the next bytes that are sent from a file, once. The file stays intact."""
        self._delays_ms: dict[Calls, int] = {}
        self._errors: dict[Calls, str] = {}

    def calls[Kind: DiskEffect](self, kind: type[Kind], pattern: str = "*") -> list[Kind]:
        """Return the calls in `history` of one kind whose file matches a shell pattern."""
        selected = Calls(kind, pattern)
        return [effect for _, effect in self.history if isinstance(effect, kind) and selected.include(effect)]

    @contextmanager
    def delaying(self, calls: Calls, ms: int) -> Iterator[None]:
        """Delay each of these calls that is submitted inside the block."""
        self._delays_ms[calls] = ms
        yield
        del self._delays_ms[calls]

    @contextmanager
    def failing(self, calls: Calls, error: str) -> Iterator[None]:
        """Fail each of these calls that completes inside the block. Other calls succeed, also after "EIO", so a node
        that overlooks the error keeps running."""
        self._errors[calls] = error
        yield
        del self._errors[calls]

    def submit(self, effect: DiskEffect) -> None:
        self.history.append((self.world.now, effect))
        super().submit(effect)

    def complete(self, job: Job) -> None:
        super().complete(job)
        if self.after_call is not None:
            self.after_call(job.effect)

    def send_slice(self, name: FileName, at: int, size: int) -> bytes | str:
        data = super().send_slice(name, at, size)
        garble = self.garbles_next_send
        self.garbles_next_send = None
        return data if garble is None or isinstance(data, str) else garble(data)

    def _latency(self, effect: DiskEffect) -> int:
        delay_ms = sum(ms for calls, ms in self._delays_ms.items() if calls.include(effect))
        if self.rng.random() < self.straggler_share:
            delay_ms += self.rng.randrange(STRAGGLER_MS_MAX)
        latency = super()._latency(effect) + delay_ms * MS
        if delay_ms:
            self.world.disturbances.record(self.name, Part.DISK_SPEED, DELAYED, self.world.now + latency)
        return latency

    def _error_of(self, job: Job) -> str:
        return next((error for calls, error in self._errors.items() if calls.include(job.effect)), "")

    def _synced(self, lane: Lane, job: Job) -> Event:
        error = self._error_of(job)
        return Failed(job.effect.then, error) if error else super()._synced(lane, job)

    def _performed(self, job: Job) -> Event:
        error = self._error_of(job)
        if error and isinstance(job.effect, Read):
            with self.disk.around_fault(MISREAD, job.effect.file):
                return Failed(job.effect.then, error)
        if error != "ENOSPC":
            return Failed(job.effect.then, error) if error else super()._performed(job)
        capacity = self.disk.capacity
        self.disk.capacity = 0
        event = super()._performed(job)
        self.disk.capacity = capacity
        return event


class ScriptedWorker(SimulatedWorker):
    """This compaction worker records its passes. It can wait or fail after it has written the files of a pass."""

    def __init__(self, timed_disk: TimedDisk) -> None:
        super().__init__(timed_disk)
        self.passes: list[tuple[int, str]] = []
        """For each pass that has begun, the time in ms of the sandbox and the folder of its log."""
        self.holds_result = False
        """While this is true, a pass that has written its files does not end."""
        self.dies_in = ""
        """The folder of a log at the end of whose passes the worker is killed."""
        self.largest_transfer = 0
        """The bytes of the largest read or write of a segment."""
        self.bytes_read = 0
        self._has_copied = False

    def begin(self, effect: Clean) -> None:
        self.passes.append((self.timed_disk.world.now // MS, effect.job.name))
        self._has_copied = False
        super().begin(effect)

    def read(self, file: FileName, at: int, size: int) -> bytes:
        self.largest_transfer = max(self.largest_transfer, size)
        self.bytes_read += size
        return super().read(file, at, size)

    def write(self, file: FileName, data: Buffer) -> None:
        if file.endswith(".log"):
            self.largest_transfer = max(self.largest_transfer, len(data))
        super().write(file, data)

    def _later(self, effect: Clean, step: Callable[[], None]) -> None:
        timed_disk = self.timed_disk
        life = timed_disk.life

        def go_on() -> None:
            if life != timed_disk.life:
                return
            is_last_step = self._has_copied and not self.finished
            self._has_copied = True
            if is_last_step and self.holds_result:
                self._later(effect, step)
            elif is_last_step and self.dies_in == effect.job.name:
                timed_disk.deliver(Failed(effect.then, "killed"))
            else:
                step()

        timed_disk.world.after(MS, timed_disk.name, go_on)
