"""This module adds timing to a node's disk: each effect takes time, and a fault or a crash may interrupt it.

Each file has two queues: one for syncs, and one for all other effects. So a slow sync does not delay later appends.
A read takes its bytes at its place in the queue. If it is *cold*, that is, misses the page cache, it completes later,
and only a truncation of its bytes waits for that.

Invariant: the effects that move data of one file happen in the order of submission. A sync covers exactly the effects
that were submitted for its file before it. Completions of one kind keep their order, except those of reads.
"""

from collections import defaultdict, deque
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any

from odradek.core.effects import Append, HardLink, List, Read, Remove, Replace, Sync, Truncate
from odradek.core.events import Done, Event, Failed
from odradek.core.types import FileName, Instant, made
from odradek.sim.world import World
from odradek.sim.world.disk import MISREAD, Disk
from odradek.sim.world.disturbances import DELAYED, UNTIL_ENDED, Part
from odradek.sim.world.held_files import HeldFiles
from odradek.sim.world.hung_reads import HungReads
from odradek.sim.world.randomness import between, skewed

DiskEffect = Append | Sync | Read | Truncate | Replace | Remove | HardLink | List
US = 1000
COLD_SHARE = 0.25
"""The share of reads that are cold, on a disk with the option `cold_read_us_max`."""
NOT_DELIVERED = 1 << 62
HUNG = "hung"
FAILING = "failing"
"""Two disturbances of a disk: it hangs and keeps an effect waiting, or it fails every effect of a process."""


class Job:
    """A job is a disk effect that was submitted and has not completed."""

    __slots__ = ("due", "effect", "lane", "life", "number", "timed_disk", "upto")

    def __init__(self, timed_disk: TimedDisk, lane: Lane, effect: DiskEffect, due: Instant) -> None:
        self.timed_disk = timed_disk
        self.life = timed_disk.life
        self.number = timed_disk.numbers
        self.lane = lane
        self.effect = effect
        self.due = due
        self.upto: Job | None = None
        """If this job is a sync: the last job that was submitted before it for the same file. It becomes None when that
        job completes."""

    def end(self) -> None:
        """Complete the job at its due time, unless the process that submitted it has died."""
        if self.life == self.timed_disk.life:
            self.timed_disk.complete(self)


class Lane:
    """A lane holds the pending jobs of one file, in two ordered queues."""

    __slots__ = ("cold_reads", "covered", "last_move", "last_sync", "moving", "syncing")

    def __init__(self) -> None:
        self.moving: deque[Job] = deque()
        """The pending jobs other than syncs."""
        self.syncing: deque[Job] = deque()
        self.cold_reads: dict[Job, Instant] = {}
        """The cold reads that have not completed, each with the time at which it will."""
        self.last_move: Instant = 0
        self.last_sync: Instant = 0
        self.covered: dict[int, int] = {}
        """For each pending sync, by job number: the number of the last change of the disk that the sync covers."""


class TimedDisk:
    """A timed disk performs the disk effects of one machine's process, with latency and injected faults."""

    def __init__(
        self, world: World, name: str, disk: Disk, options: dict[str, Any], deliver: Callable[[Event], None]
    ) -> None:
        self.world = world
        self.name = name
        self.disk = disk
        self.rng: Random = world.stream("spindle", name)
        self.append_us = int(options["append_us_max"])
        self.sync_us = int(options["sync_us_max"])
        self.cold_read_us = int(options.get("cold_read_us_max", 0))
        """The longest that a cold read takes; 0 if all files are in the page cache."""
        self.deliver = deliver
        """The callback that receives completions."""
        self.lanes: dict[FileName, Lane] = defaultdict(Lane)
        self.numbers = 0
        self.life = 0
        """A counter of process deaths, by which the jobs of a dead process are recognised."""
        self.fatal_error = ""
        """The fatal error after which every effect of this process fails; empty if there was none."""
        self.halt_reason = ""
        """The last fault of this process that may justify a halt."""
        self.failed = False
        """Whether a write or a sync has failed since the last process started."""
        self.fsync_failed = False
        """Whether an fsync has failed since the machine started, so that clean pages may be missing on the platter."""
        self.stuck: dict[FileName, tuple[Event, int]] = {}
        """For each file whose append failed with ENOSPC: the failure event, and the number of the last job submitted
        before the node received that event. Appends up to that number fail too (contract, clause 7)."""
        self.armed: dict[str, int] = {}
        """For each kind of fault, how many such faults wait for the next effect that they apply to."""
        self.slow_until: Instant = 0
        self.slow_factor = 1
        self.hung_until: Instant = 0
        self.hung_reads = HungReads(world, name, deliver)
        self.held_files = HeldFiles(world, name)
        self._suspended: list[Job] | None = None
        """While the disk hangs until `resume`: the jobs that are overdue, in their order."""
        self._suspends_only_syncs = False
        self.on_pending: Callable[[], None] | None = None
        self.before_submit: Callable[[DiskEffect], None] | None = None
        """A callback that sees each effect before its latency is drawn, and may call `hold_next`."""
        self.after_effect: Callable[[DiskEffect], None] | None = None
        """A callback that sees each effect when it has reached the disk, before the node learns of that."""
        self.on_appends_lost: Callable[[set[FileName]], None] | None = None
        """A callback that gets, after the death of a process, the files that lack bytes which it had appended."""
        self._failed_appends: set[FileName] = set()
        """The files to which an append of this process has failed with a fatal error."""
        self._hold_ns = 0
        self.slowest: Instant = 0
        """The longest that an effect of this process has taken, or will take."""
        self.slowest_without_faults: Instant = 0
        """The longest that an effect on this disk would have taken if no fault had delayed it."""

    # Asking ------------------------------------------------------------------------------------------------------

    def submit(self, effect: DiskEffect) -> None:
        """Submit an effect. Its completion is delivered later."""
        if type(effect) is HardLink:
            self._link(effect)
            return
        if self.before_submit is not None:
            self.before_submit(effect)
        lane = self.lanes[getattr(effect, "file", "")]
        now = self.world.now
        self.numbers += 1
        job = Job(self, lane, effect, now + self._latency(effect))
        if type(effect) is Sync:
            job.due = max(job.due, lane.last_sync, lane.moving[-1].due if lane.moving else 0)
            lane.last_sync = job.due
            lane.syncing.append(job)
            if lane.moving:
                job.upto = lane.moving[-1]
            else:
                lane.covered[job.number] = self.disk.number
        else:
            if type(effect) is List:
                job.due = max([job.due, *(other.last_move for other in self.lanes.values())])
            elif job.due < lane.last_move:
                job.due = lane.last_move
            if self.cold_read_us:
                self._plan_cold_read(job)
            lane.last_move = job.due
            lane.moving.append(job)
        self.slowest = job.due - now if job.due - now > self.slowest else self.slowest
        self.world.at(job.due, self.name, job.end)
        if self.on_pending is not None and isinstance(effect, Append):
            watcher, self.on_pending = self.on_pending, None
            watcher()

    def _plan_cold_read(self, job: Job) -> None:
        """Decide whether a read is cold, or delay a truncation until the cold reads of its bytes are complete."""
        effect = job.effect
        if type(effect) is Read and self.rng.random() < COLD_SHARE:
            ns = skewed(self.rng, 5, self.cold_read_us) * US
            job.lane.cold_reads[job] = job.due + ns
            self.slowest = max(self.slowest, job.due + ns - self.world.now)
            self.slowest_without_faults = max(self.slowest_without_faults, ns)
        elif type(effect) is Truncate:
            for read, due in job.lane.cold_reads.items():
                assert isinstance(read.effect, Read)
                if read.effect.at + read.effect.size > effect.size:
                    job.due = max(job.due, due + 1)

    def hold_next(self, ns: int) -> None:
        """Make the next effect take this much longer. Only the effects that must follow it wait too."""
        self._hold_ns = ns

    def _link(self, effect: HardLink) -> None:
        """Perform a link at once, as the contract demands. The new name lacks the appends that are still pending."""
        is_linked = not self.fatal_error and self.disk.link(effect.file, effect.to)
        life = self.life

        def complete() -> None:
            if life == self.life:
                self.deliver(Done(effect.then) if is_linked else Failed(effect.then, "ENOENT"))

        if self.world.now < self.hung_until:
            self.world.disturbances.record(self.name, Part.DISK_SPEED, DELAYED, self.hung_until)
        self.world.at(max(self.world.now + US, self.hung_until), self.name, complete)

    @property
    def pending(self) -> int:
        """The number of effects that were submitted and have not completed."""
        in_lanes = sum(len({*lane.moving, *lane.cold_reads}) + len(lane.syncing) for lane in self.lanes.values())
        return in_lanes + len(self.hung_reads.reads)

    def _latency(self, effect: DiskEffect) -> int:
        slow = type(effect) is Sync or type(effect) is Replace
        ns = skewed(self.rng, 5, self.sync_us if slow else self.append_us) * US
        self.slowest_without_faults = max(self.slowest_without_faults, ns)
        now = self.world.now
        if now < self.slow_until:
            ns *= self.slow_factor
            self.world.took_effect("slow")
        if now < self.hung_until:
            ns += self.hung_until - now
            self.world.took_effect("hang")
            self.world.disturbances.record(self.name, Part.DISK_SPEED, HUNG, self.hung_until)
        ns += self._hold_ns
        if self._hold_ns or now < self.slow_until or now < self.hung_until:
            self.world.disturbances.record(self.name, Part.DISK_SPEED, DELAYED, now + ns)
        self._hold_ns = 0
        return ns

    # Completing --------------------------------------------------------------------------------------------------

    def suspend(self, only_syncs: bool) -> None:
        """Complete no effect until `resume` is called, or with `only_syncs` no sync."""
        self._suspended = []
        self._suspends_only_syncs = only_syncs

    def resume(self) -> None:
        """Complete the effects that `suspend` has delayed."""
        overdue = self._suspended or []
        self._suspended = None
        self.world.disturbances.end(self.name, Part.DISK_SPEED, HUNG)
        for job in overdue:
            self.slowest = max(self.slowest, self.world.now - job.due)
            job.end()

    def complete(self, job: Job) -> None:
        """Perform an effect, and deliver its completion to the node."""
        held = self.held_files
        if held.first_waiting and held.queues(job.effect, job.number, partial(self._complete_late, job)):
            return
        if self.hung_reads.reads and self.hung_reads.postpones(job.effect, job.end):
            return
        if self._suspended is not None and (type(job.effect) is Sync or not self._suspends_only_syncs):
            self._suspended.append(job)
            self.world.disturbances.record(self.name, Part.DISK_SPEED, HUNG, UNTIL_ENDED)
            return
        if held.files or held.first_waiting:
            file = self.disk.files.get(getattr(job.effect, "file", ""))
            exists = file is not None and file.cache is not None
            if held.blocks(job.effect, job.number, exists, partial(self._complete_late, job)):
                return
        lane = job.lane
        if type(job.effect) is Sync:
            first = lane.syncing.popleft()
            assert first is job, "syncs of one file complete in order"
            event = self._synced(lane, job)
            if self.after_effect is not None:
                self.after_effect(job.effect)
            self.deliver(event)
            return
        first = lane.moving.popleft()
        assert first is job, "effects of one file complete in order"
        event = self._performed(job)
        if self.after_effect is not None:
            self.after_effect(job.effect)
        if lane.syncing:
            self._cover(lane, job)
        if self.hung_reads.files and self._hangs(job, event):
            lane.cold_reads.pop(job, None)
            return
        if job in lane.cold_reads:
            due = max(self.world.now, lane.cold_reads[job])
            self.world.at(due, self.name, partial(self._complete_cold_read, job, event))
            return
        after = lane.moving[0] if lane.moving and isinstance(event, Done) else None
        if after is not None and after.due == job.due and _cumulative(job) and _cumulative(after):
            self.world.count("append done with the next")
            return  # The completion of that effect, success or failure, also stands for this one.
        self.deliver(event)

    def _complete_late(self, job: Job) -> None:
        """Complete a job that has waited for a held file, unless an earlier one has ended its process."""
        if job.life == self.life:
            self.slowest = max(self.slowest, self.world.now - job.due)
            self.complete(job)

    def _hangs(self, job: Job, event: Event) -> bool:
        """Return whether the job is a read that hangs. Its completion `event` is then delivered after the fault."""

        def complete() -> None:
            if job.life == self.life:
                self.slowest = max(self.slowest, self.world.now - job.due)
                self.deliver(event)

        return type(job.effect) is Read and self.hung_reads.holds(job.effect, complete)

    def _complete_cold_read(self, job: Job, event: Event) -> None:
        if job.life == self.life:
            del job.lane.cold_reads[job]
            self.deliver(event)

    def _cover(self, lane: Lane, job: Job) -> None:
        """Now that `job` is complete, record for each sync that waited for it the number of the disk's latest change.
        That sync makes the file's changes up to this number durable."""
        for sync in lane.syncing:
            if sync.upto is job:
                sync.upto = None
                lane.covered[sync.number] = self.disk.number

    def _synced(self, lane: Lane, job: Job) -> Event:
        effect = job.effect
        assert isinstance(effect, Sync)
        upto = lane.covered.pop(job.number)
        if self.fatal_error:
            return Failed(effect.then, "EIO")
        if self._fires("fsync_fail"):
            self.disk.lose_sync(effect.file)
            self.fsync_failed = True
            return self._fatal(effect.then, "EIO")
        self.disk.sync(effect.file, upto)
        return made(Done, (effect.then, None))

    def _performed(self, job: Job) -> Event:
        disk, effect = self.disk, job.effect
        if type(effect) is Append:
            event = self._appended(job.number, effect, effect.file, b"".join(effect.chunks))
            if self.fatal_error:
                self._failed_appends.add(effect.file)
            return event
        if self.fatal_error:
            return Failed(effect.then, "EIO")
        if type(effect) is Read:
            return self._read(effect, disk.read(effect.file, effect.at, effect.size))
        match effect:
            case Truncate(file, size):
                disk.truncate(file, size)
            case Replace(file, data):
                if self._fires("write_eio"):
                    return self._fatal(effect.then, "EIO")
                if self._fires("emfile"):
                    return self._fatal(effect.then, "EMFILE")
                if self._fires("fsync_fail"):
                    return self._fatal(effect.then, "EIO")
                if not disk.replace(file, bytes(data)):
                    return self._full(effect.then)
            case Remove(file):
                disk.remove(file)
                disk.sync(file)
            case List():
                return Done(effect.then, disk.listing())
        return Done(effect.then)

    def _appended(self, number: int, effect: Append, file: FileName, data: bytes) -> Event:
        if self.fatal_error:
            return Failed(effect.then, "EIO")
        if file in self.stuck and number <= self.stuck[file][1]:
            return Failed(effect.then, "ENOSPC")
        if self.armed and self._fires("write_eio"):
            # A short write, then the error.
            self.disk.append(file, data, between(self.rng, 0, len(data)))
            return self._fatal(effect.then, "EIO")
        if self.armed and self._fires("emfile"):
            return self._fatal(effect.then, "EMFILE")
        if not self.disk.append(file, data):
            event = self._full(effect.then)
            self.stuck[file] = (event, NOT_DELIVERED)
            return event
        if self.armed and data and self._fires("misdirect"):
            self._misdirect(file, data)
        return made(Done, (effect.then, None))

    def _misdirect(self, file: FileName, data: bytes) -> None:
        """Also write these bytes over a random sector of the same file. The disk still reports success."""
        size = len(self.disk.files[file].cache or b"")
        at = between(self.rng, 0, max(0, size - 1)) // self.disk.sector * self.disk.sector
        self.disk.overwrite(file, at, data[: self.disk.sector], self.world.now)

    def _read(self, effect: Read, data: bytes | None) -> Event:
        if data is None or self._misreads("read_eio", effect.file):
            self.halt_reason = "EIO"
            return Failed(effect.then, "EIO")
        if data and self._misreads("flip_read", effect.file):
            data = flipped(data, self.rng)
        if data and self._misreads("stale_read", effect.file):
            file = self.disk.files[effect.file]
            old = bytes((file.platter or b"")[effect.at : effect.at + effect.size])
            data = old + bytes(len(data) - len(old)) if len(old) < len(data) else old
        return made(Done, (effect.then, data))

    def _fatal(self, then: Any, why: str) -> Event:
        """Return a failure after which no effect of this process succeeds any more (contract, clause 7)."""
        self.fatal_error = self.halt_reason = why
        self.failed = True
        self.world.disturbances.record(self.name, Part.DISK_SPEED, FAILING, UNTIL_ENDED)
        return Failed(then, why)

    def _full(self, then: Any) -> Event:
        self.halt_reason = "ENOSPC"
        self.world.took_effect("full")
        self.world.disturbances.record(self.name, Part.DISK_SPACE, "full")
        return Failed(then, "ENOSPC")

    def delivered(self, event: Event) -> None:
        """Record that the node has received this completion event. If it is an ENOSPC failure, the appends to that file
        that were submitted until now fail too. Later ones may succeed, because the node submits them with knowledge of
        the failure."""
        for file, (first, upto) in self.stuck.items():
            if first is event and upto == NOT_DELIVERED:
                self.stuck[file] = (first, self.numbers)

    def _fires(self, kind: str) -> bool:
        if not self.armed.get(kind):
            return False
        self.armed[kind] -= 1
        if not self.armed[kind]:
            del self.armed[kind]
        self.world.took_effect(kind)
        return True

    def _misreads(self, kind: str, file: FileName) -> bool:
        """Return whether a fault of this kind strikes the present read of a file."""
        if not self.armed.get(kind):
            return False
        with self.disk.around_fault(MISREAD, file):
            return self._fires(kind)

    def send_slice(self, name: FileName, at: int, size: int) -> bytes | str:
        """Return the bytes of a file slice at the time it is sent. If they cannot all be read, return the reason
        instead: an errno name, "EOF", or "" if the file was truncated or removed meanwhile.

        No bit flips during this read, because the bytes were read or written just before.
        """
        file = self.disk.files.get(name)
        if self.fatal_error or file is None or file.cache is None:
            return ""
        data = self.disk.read(name, at, size)
        if data is None or self._misreads("read_eio", name):
            self.halt_reason = "EIO"
            return "EIO"
        if len(data) != size:
            return "" if file.cut else "EOF"
        return data

    # Dying -------------------------------------------------------------------------------------------------------

    def kill(self) -> None:
        """Simulate the death of the process. Of each file's pending effects a prefix is performed, and the next append
        may be written in part."""
        self.life += 1
        pending = self.pending
        for name in sorted(self.lanes):
            if name not in self.held_files.first_waiting:
                self._half_done(self.lanes[name])
        if pending:
            self.world.count("crash with effects pending")
        if self.on_appends_lost is not None:
            self.on_appends_lost(self._files_with_lost_appends())
        self._failed_appends.clear()
        self.lanes.clear()
        self.hung_reads.forget()
        self.held_files.forget()
        self.stuck.clear()
        self.fatal_error = self.halt_reason = ""
        self.world.disturbances.end(self.name, Part.DISK_SPEED, FAILING)
        self.slowest = 0

    def _files_with_lost_appends(self) -> set[FileName]:
        """Return the files with an append that the dead process could neither complete nor undo."""
        dropped = {name for name, lane in self.lanes.items() if any(type(job.effect) is Append for job in lane.moving)}
        refused_unnoticed = {name for name, (_, upto) in self.stuck.items() if upto == NOT_DELIVERED}
        return dropped | refused_unnoticed | self._failed_appends

    def _half_done(self, lane: Lane) -> None:
        count = between(self.rng, 0, len(lane.moving))
        part = self.rng.random()
        for _ in range(count):
            if not self.fatal_error:
                self._performed(lane.moving.popleft())
        if lane.moving and not self.fatal_error and isinstance(lane.moving[0].effect, Append) and part < 0.6:
            effect = lane.moving[0].effect
            data = b"".join(effect.chunks)
            known = self.stuck.get(effect.file)
            if known is None or lane.moving[0].number > known[1]:
                self.disk.append(effect.file, data, int(part / 0.6 * len(data)))


def _cumulative(job: Job) -> bool:
    return isinstance(job.effect, Append) and job.effect.cumulative


def flipped(data: bytes, rng: Random) -> bytes:
    """The bytes with one bit changed."""
    changed = bytearray(data)
    at = between(rng, 0, len(data) * 8 - 1)
    changed[at // 8] ^= 1 << at % 8
    return bytes(changed)
