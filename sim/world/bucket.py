"""This module simulates an object store, with its contents, its latency and its failures. It implements clauses 11 to
17 of the contract in `core/effects.py`.

Invariant: an object appears whole. A request takes effect at most once, possibly after its failure was reported or its
process died.
"""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.core.effects import Chunk, DeleteObject, FileSlice, GetObject, ObjectEffect, PutObject
from odradek.core.events import DAMAGED, DENIED, LOCAL, MISSING, TIMED_OUT, UNAVAILABLE, ObjectDone, ObjectFailed
from odradek.core.types import MS, Instant
from odradek.sim.world import Violation, World
from odradek.sim.world.bucket_line import BucketLines
from odradek.sim.world.disk_timing import TimedDisk
from odradek.sim.world.disturbances import DAMAGE_SENT, DELAYED, EVERY_MACHINE, UNTIL_ENDED, Part
from odradek.sim.world.randomness import between, skewed

SLOW: Final = "bucket_slow"
GONE: Final = "bucket_gone"
REFUSING: Final = "bucket_refusing"
FLAKY: Final = "bucket_flaky"
"""The fault in which half of the requests to the bucket fail, and half of the failed ones take effect anyway."""
LATE: Final = "bucket_late"
"""The fault in which requests to the bucket time out, and take effect later."""
DAMAGING: Final = "bucket_damaging"
"""The fault in which half of the puts to the bucket store damaged bytes. The driver notices that when it reads the
object back."""
BUCKET_FAULTS: Final = (SLOW, GONE, REFUSING, FLAKY, LATE, DAMAGING)

LATENCY_MS_MAX: Final = 120
SLOW_FACTOR: Final = 40
LATE_MS_MAX: Final = 20_000
NAME: Final = re.compile(r"[\w-][\w.-]*(/[\w-][\w.-]*)*", re.ASCII)


def damaged(data: bytes) -> bytes:
    """The bytes with their last bit flipped."""
    return data[:-1] + bytes([data[-1] ^ 1])


class Objects(dict[str, bytes]):
    """This is an object store that never fails and takes no time: a dictionary of the objects by name."""

    def _is_damaged(self, name: str, data: bytes) -> bool:
        """Return whether the stored object is the damaged form of `data`. Such an object may be put again, because
        nothing relies on its bytes."""
        return name in self and self[name] == damaged(data)

    def perform(self, effect: ObjectEffect, read: Callable[[Chunk], bytes]) -> ObjectDone | ObjectFailed:
        """Apply an effect, and return its completion event. `read` returns the bytes of a chunk of a put."""
        if not NAME.fullmatch(effect[0]):
            raise Violation("ObjectContract", f"{effect[0]!r} is not the name of an object")
        match effect:
            case PutObject(name, chunks):
                data = b"".join(map(read, chunks))
                if self._is_damaged(name, data):
                    del self[name]
                if self.setdefault(name, data) != data:
                    raise Violation("ObjectsImmutable", f"{name} was put again with other bytes")
            case GetObject(name, at, size):
                if name not in self:
                    return ObjectFailed(effect.then, MISSING)
                if size <= 0 or at >= len(self[name]):
                    raise Violation("ObjectContract", f"{size} bytes from {at} of {name}, which has {len(self[name])}")
                return ObjectDone(effect.then, memoryview(self[name])[at : at + size])
            case DeleteObject(name):
                self.pop(name, None)
            case _:
                names = sorted(key for key in self if key.startswith(effect.folder + "/") and key > effect.after)
                return ObjectDone(effect.then, tuple((key, len(self[key])) for key in names[: effect.most]))
        return ObjectDone(effect.then)


class GetHistory:
    """This is the record of what the bucket did with the gets of one process. Times are those of the world."""

    def __init__(self) -> None:
        self.hindered_until: Instant = 0
        """The completion time of the last get that a fault has failed or slowed."""
        self.missed_at: dict[str, Instant] = {}
        """For each folder of the bucket (with its final slash): when a get last requested a deleted object in it."""
        self.first_served_at: dict[tuple[str, int], Instant] = {}
        """For the name and the first byte of each get, when it first succeeded."""


class SimulatedBucket:
    """This is the object store that all machines of a simulation share. It adds latency, bandwidth and faults to
    `Objects`."""

    def __init__(self, world: World, lines: BucketLines | None = None) -> None:
        self.world = world
        self.lines = lines
        """The lines that carry the bytes of successful puts and gets; None if bytes take no time."""
        self.rng = world.stream("bucket")
        self.objects = Objects()
        self.on_change: list[Callable[[PutObject | DeleteObject], None]] = []
        """The callbacks that are called after each put or delete that takes effect."""
        self.corrupt: set[str] = set()
        """Objects that were put from bytes which a fault had changed on the disk."""
        self.served: set[tuple[str, str, int]] = set()
        """The machine, the name and the first byte of each get that has succeeded."""
        self.until: dict[tuple[str, str], Instant] = {}
        """The time at which each fault ends, by its kind and the affected machine."""
        self.misconfigured = ""
        """The machine that uses another bucket, if there is one. `objects` holds the objects of both."""
        self.misplaced: set[str] = set()
        """The objects that only the other bucket has."""
        self.ever_misplaced: set[str] = set()
        """The objects that were put into the other bucket."""
        self.deleted: set[str] = set()
        """The objects that nodes have deleted."""
        self._gets: dict[tuple[str, int], GetHistory] = {}

    @property
    def was_split(self) -> bool:
        """Whether a machine has ever put an object into another bucket."""
        return bool(self.ever_misplaced)

    def gets_of(self, disk: TimedDisk) -> GetHistory:
        """Return the history of the gets of the process that currently uses this disk."""
        return self._gets.setdefault((disk.name, disk.life), GetHistory())

    def begin_fault(self, kind: str, ms: int, machine: str = "") -> None:
        """Begin one of `BUCKET_FAULTS` for `ms` milliseconds: for one machine, or for all if `machine` is empty."""
        self.until[kind, machine] = self.world.now + ms * MS
        self.world.disturbances.record(machine or EVERY_MACHINE, Part.BUCKET, kind, self.until[kind, machine])

    def heal(self) -> None:
        self.until.clear()
        self.world.disturbances.end(EVERY_MACHINE, Part.BUCKET)

    def _has(self, kind: str, machine: str) -> bool:
        active = self.world.now < max(self.until.get((kind, ""), 0), self.until.get((kind, machine), 0))
        if active:
            self.world.took_effect(kind)
        return active

    def _perform(self, effect: ObjectEffect, disk: TimedDisk) -> ObjectDone | ObjectFailed:
        """Apply an effect to the objects of the bucket that this machine uses."""
        is_other, name = disk.name == self.misconfigured, effect[0]
        objects = self.objects
        if isinstance(effect, PutObject):
            if is_other:
                self.ever_misplaced.add(name)
                self.misplaced |= {name} - objects.keys()
            else:
                self.misplaced.discard(name)
        elif is_other or self.misplaced:
            visible = objects.keys() & self.ever_misplaced if is_other else objects.keys() - self.misplaced
            if name not in visible:
                objects = Objects({key: objects[key] for key in sorted(visible)})
                gets = self.gets_of(disk)
                gets.hindered_until = max(gets.hindered_until, self.world.now + LATENCY_MS_MAX * MS)
        return objects.perform(effect, bytes)  # type: ignore[arg-type]

    def _carry(self, disk: TimedDisk, size: int, is_outgoing: bool, then: Callable[[], None]) -> None:
        """Call `then` when the machine's line has carried `size` bytes."""
        if self.lines is None or not size:
            then()
        else:
            self.lines.transfer(disk, size, is_outgoing, then)

    def submit(self, effect: ObjectEffect, disk: TimedDisk, timeout_ms: int) -> None:
        """Start an effect of the process that uses this disk: draw its latency and its fault, and schedule its
        completion."""
        rng, life, machine = self.rng, disk.life, disk.name
        request_ms, response_ms = skewed(rng, 1, LATENCY_MS_MAX), skewed(rng, 1, LATENCY_MS_MAX)
        why, arrives, gets = "", True, self.gets_of(disk)
        usual_ms = request_ms + response_ms
        if self._has(GONE, machine):
            why, arrives, response_ms = UNAVAILABLE, False, response_ms if rng.random() < 0.7 else timeout_ms
        elif self._has(REFUSING, machine):
            why, arrives = DENIED, False
        elif self._has(LATE, machine):
            request_ms = timeout_ms + between(rng, 0, LATE_MS_MAX)
        elif self._has(FLAKY, machine) and rng.random() < 0.5:
            why, arrives = UNAVAILABLE, rng.random() < 0.5
        elif self._has(SLOW, machine):
            request_ms, response_ms = request_ms * SLOW_FACTOR, response_ms * SLOW_FACTOR
        elif isinstance(effect, PutObject) and self._has(DAMAGING, machine) and rng.random() < 0.5:
            why = DAMAGED
        if request_ms + response_ms >= timeout_ms:
            why = TIMED_OUT
        if why or request_ms + response_ms > usual_ms:
            completed_at = self.world.now + min(request_ms + response_ms, timeout_ms) * MS
            self.world.disturbances.record(machine, Part.BUCKET, DELAYED, completed_at)
            if isinstance(effect, GetObject):
                gets.hindered_until = max(gets.hindered_until, completed_at)

        def complete_after(event: ObjectDone | ObjectFailed, ms: int) -> None:
            self.world.after(ms * MS, machine, lambda: disk.deliver(event) if disk.life == life else None)

        def leave() -> None:
            sent = _read(effect, disk) if disk.life == life else None
            if sent is not None:
                if isinstance(effect, PutObject) and _is_corrupt(effect, disk, self.world.now):
                    self.corrupt.add(effect.name)
                travel = partial(self.world.after, (request_ms - 1) * MS, machine, lambda: arrive(sent))
                self._carry(disk, 0 if why else _put_bytes(sent), is_outgoing=True, then=travel)
            elif not why:
                complete_after(ObjectFailed(effect.then, LOCAL), 0)

        def arrive(sent: ObjectEffect) -> None:
            if why == DAMAGED and isinstance(sent, PutObject):
                self.objects.setdefault(sent.name, damaged(b"".join(sent.chunks)))  # type: ignore[arg-type]
                return
            event = self._perform(sent, disk)
            if isinstance(sent, GetObject) and isinstance(event, ObjectDone) and not why:
                if sent.name in self.corrupt and disk.life == life:  # The process may serve it from its cache.
                    self.world.disturbances.record(machine, Part.DISK_CONTENTS, DAMAGE_SENT, UNTIL_ENDED)
                self.served.add((machine, sent.name, sent.at))
                gets.first_served_at.setdefault((sent.name, sent.at), self.world.now)
            elif isinstance(sent, GetObject) and sent.name in self.deleted:
                gets.missed_at[sent.name.rpartition("/")[0] + "/"] = self.world.now
            elif isinstance(sent, DeleteObject):
                self.deleted.add(sent.name)
            if isinstance(sent, PutObject | DeleteObject):
                if why or disk.life != life:
                    self.world.count("changes of the bucket that nobody was told of")
                for callback in self.on_change:
                    callback(sent)
            if not why:
                received = _received_bytes(sent, event)
                self._carry(disk, received, is_outgoing=False, then=lambda: complete_after(event, response_ms))

        if why:
            complete_after(ObjectFailed(effect.then, why), min(request_ms + response_ms, timeout_ms))
        if arrives:
            self.world.after(MS, machine, leave)


def _put_bytes(sent: ObjectEffect) -> int:
    return sum(map(len, sent.chunks)) if isinstance(sent, PutObject) else 0


def _received_bytes(sent: ObjectEffect, event: ObjectDone | ObjectFailed) -> int:
    """Return the bytes that come back for a request. The driver reads each object back that it has put."""
    return len(event.value) if isinstance(sent, GetObject) and isinstance(event, ObjectDone) else _put_bytes(sent)


def _is_corrupt(effect: PutObject, disk: TimedDisk, now: Instant) -> bool:
    return any(
        disk.disk.first_corrupt_byte(*chunk, now + 1) is not None
        for chunk in effect.chunks
        if isinstance(chunk, FileSlice)
    )


def _read(effect: ObjectEffect, disk: TimedDisk) -> ObjectEffect | None:
    """Return a put with its file slices replaced by their bytes from the disk, or None if they cannot be read. Other
    effects are returned unchanged."""
    if not isinstance(effect, PutObject):
        return effect
    parts = [disk.send_slice(*chunk) if isinstance(chunk, FileSlice) else bytes(chunk) for chunk in effect.chunks]
    whole = tuple(part for part in parts if isinstance(part, bytes))
    return effect._replace(chunks=whole) if len(whole) == len(parts) else None
