"""The simulated disk has a page cache, a platter, and for each file a journal of the changes not yet synced.

It follows the effect contract of `core/effects.py`, and models the ways in which a disk fails. Operations take no time
here; `disk_timing` adds the latency.

Invariant: what a completed sync covered survives a power cut, and what a completed append wrote survives a kill, unless
a fault beyond the budget was injected. Nothing larger than a sector is written atomically.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from copy import deepcopy
from random import Random
from typing import Final

from odradek.core.errors import Broken
from odradek.core.types import FileName, Instant
from odradek.sim.world.randomness import between

CREATE: Final = "create"
WRITE: Final = "write"
TRUNCATE: Final = "truncate"
UNLINK: Final = "unlink"

POWER_CUT: Final = "power cut"
WIPE: Final = "loss of the disk"
DAMAGE: Final = "damage"
MISREAD: Final = "faulty read"

SYNCED_ALL: Final = 1 << 62
UNBOUNDED: Final = 1 << 40
DRIVERS_OWN: Final = ("meta.properties",)


class Change:
    """One unsynced effect on a file.  `number` orders it among all changes of the disk."""

    __slots__ = ("at", "data", "kind", "number")

    def __init__(self, number: int, kind: str, at: int = 0, data: bytes = b"") -> None:
        self.number = number
        self.kind = kind
        self.at = at
        self.data = data


class File:
    """A simulated file has a cached copy, a durable copy, and the unsynced changes between them."""

    __slots__ = ("__weakref__", "cache", "changes", "corruptions", "cut", "platter")

    def __init__(self) -> None:
        self.corruptions: dict[int, tuple[int, Instant]] = {}
        """The corrupted bytes by position, each with its original value and the time of the corruption."""
        self.cut = b""
        """The bytes that the last truncation removed. They may reappear in a torn sector."""
        self.cache: bytearray | None = None
        """The content that a read returns; None if the file does not exist."""
        self.platter: bytearray | None = None
        """The content that is certain to survive a power cut."""
        self.changes: list[Change] = []


class Disk:
    """The disk holds the files of one machine. Its methods take effect immediately; `TimedDisk` adds the latency."""

    def __init__(self, rng: Random, sector: int = 512, capacity: int = UNBOUNDED) -> None:
        self.rng = rng
        self.sector = sector
        """The size of a sector, in bytes."""
        self.capacity = capacity
        """The limit for the total size of all files, in bytes."""
        self.files: dict[FileName, File] = {}
        self.had_power_cut = False
        self.number = 0
        """The sequence number of the latest `Change`."""
        self.unreadable: dict[FileName, list[tuple[int, int]]] = {}
        """Ranges that give EIO when read, until they are written again."""
        self.fault_observers: list[Callable[[str, FileName], AbstractContextManager[None]]] = []
        """Each fault strikes inside these contexts, so that a checker can compare the files before and after it."""

    @contextmanager
    def around_fault(self, kind: str, file: FileName) -> Iterator[None]:
        """Enter the contexts of `fault_observers` for a fault of a kind such as `DAMAGE`. `file` is the file that it
        strikes, or "" for the whole disk."""
        with ExitStack() as stack:
            for observer in self.fault_observers:
                stack.enter_context(observer(kind, file))
            yield

    # Operations of a process -------------------------------------------------------------------------------------

    @property
    def used(self) -> int:
        return sum(len(file.cache) for file in self.files.values() if file.cache is not None)

    def _fits(self, data: bytes) -> bool:
        return self.capacity == UNBOUNDED or self.used + len(data) <= self.capacity

    def append(self, name: FileName, data: bytes, upto: int | None = None) -> bool:
        """Append `data`, or only its first `upto` bytes. Return False and change nothing if the disk is full."""
        if not self._fits(data):
            return False
        file = self._get_or_create(name)
        assert file.cache is not None
        written = data if upto is None else data[:upto]
        self._change(file, WRITE, len(file.cache), written)
        file.cache += written
        return True

    def read(self, name: FileName, at: int, size: int) -> bytes | None:
        """Return at most `size` bytes from position `at`, or None for EIO. A missing file reads as empty."""
        for start, stop in self.unreadable.get(name, ()):
            if at < stop and start < at + size:
                return None
        file = self.files.get(name)
        return b"" if file is None or file.cache is None else bytes(file.cache[at : at + size])

    def truncate(self, name: FileName, size: int) -> None:
        file = self.files.get(name)
        if file is not None and file.cache is not None and len(file.cache) > size:
            self._change(file, TRUNCATE, size)
            file.cut = bytes(file.cache[size:])
            del file.cache[size:]
            self._rewritten(name, size)
            _forget_corruption(file, size)

    def replace(self, name: FileName, data: bytes) -> bool:
        """Replace the whole file with `data`, durably. Return False if the old and new contents do not both fit."""
        check(name)
        if not self._fits(data):
            return False
        file = self.files.setdefault(name, File())
        file.cache = bytearray(data)
        file.platter = bytearray(data)
        file.changes.clear()
        _forget_corruption(file, 0)
        self.unreadable.pop(name, None)
        return True

    def remove(self, name: FileName) -> None:
        file = self.files.get(name)
        if file is not None and file.cache is not None:
            self._change(file, UNLINK)
            file.cache = None
            _forget_corruption(file, 0)
            self.unreadable.pop(name, None)

    def link(self, name: FileName, to: FileName) -> bool:
        """Give a file a second name, with the same unsynced changes and the same damage. Return False if the file does
        not exist. The two names share no later change, because a node only removes the first."""
        check(to)
        file = self.files.get(name)
        if file is None or file.cache is None:
            return False
        self.files[to] = deepcopy(file)
        if name in self.unreadable:
            self.unreadable[to] = list(self.unreadable[name])
        return True

    def listing(self) -> tuple[tuple[FileName, int], ...]:
        return tuple(sorted((name, len(file.cache)) for name, file in self.files.items() if file.cache is not None))

    def sync(self, name: FileName, upto: int = SYNCED_ALL) -> None:
        """Make every change of the file with a number up to `upto` durable."""
        file = self.files.get(name)
        if file is None:
            return
        while file.changes and file.changes[0].number <= upto:
            _apply(file, file.changes.pop(0))

    def lose_sync(self, name: FileName) -> None:
        """Simulate a failed sync as on ext4 and XFS: the pages are marked clean, although only an unknown part of them
        has reached the platter."""
        file = self.files.get(name)
        if file is None:
            return
        changes, file.changes = file.changes, []
        for change in changes:
            if change.kind != WRITE or self.rng.random() < 0.3:
                _apply(file, change)

    def unsynced(self) -> int:
        """Return the number of changes that a power cut may lose."""
        return sum(len(file.changes) for file in self.files.values())

    def _get_or_create(self, name: FileName) -> File:
        file = self.files.get(name)
        if file is None:
            check(name)
            file = self.files[name] = File()
        if file.cache is None:
            file.cache = bytearray()
            self._change(file, CREATE)
        return file

    def _change(self, file: File, kind: str, at: int = 0, data: bytes = b"") -> None:
        self.number += 1
        file.changes.append(Change(self.number, kind, at, data))

    def _rewritten(self, name: FileName, at: int) -> None:
        held = self.unreadable.get(name)
        if held is not None:
            self.unreadable[name] = [(start, min(stop, at)) for start, stop in held if start < at]

    # Write-back and crashes --------------------------------------------------------------------------------------

    def write_back(self) -> int:
        """The kernel writes some pages in the background, so unsynced data may survive.  Returns the number of changes
        written."""
        before = self.unsynced()
        for name in sorted(self.files):
            if self.rng.random() < 0.5:
                self.sync(name)
        return before - self.unsynced()

    def power(self, loss_mode: int) -> int:
        """Simulate a power cut, and return the number of changes that were not synced. A `loss_mode` of 0 keeps
        everything, 1 loses all unsynced data, and any other decides for each sector."""
        unsynced = self.unsynced()
        self.had_power_cut = True
        with self.around_fault(POWER_CUT, ""):
            for name in sorted(self.files):
                file = self.files[name]
                if loss_mode == 0:
                    self.sync(name)
                elif loss_mode == 1:
                    file.changes.clear()
                else:
                    self._survive(file)
                file.cache = None if file.platter is None else bytearray(file.platter)
                _forget_corruption(file, len(file.platter or b""))
        self.files = {name: file for name, file in self.files.items() if file.cache is not None}
        return unsynced

    def wipe(self) -> None:
        """Replace the disk by an empty one."""
        with self.around_fault(WIPE, ""):
            self.files.clear()
        self.unreadable.clear()

    def copy(self, rng: Random) -> Disk:
        """Return a disk for a power cut: it has copies of the durable files and of their unsynced changes, but no page
        cache. `rng` decides what survives."""
        disk = Disk(rng, self.sector)
        for name, file in self.files.items():
            copied = disk.files[name] = File()
            copied.platter = None if file.platter is None else bytearray(file.platter)
            copied.changes = list(file.changes)
            copied.cut = file.cut
        return disk

    def snapshot(self) -> dict[FileName, bytes]:
        """Return the content of each file, as a snapshot of the file system would keep it."""
        return {name: bytes(file.cache) for name, file in self.files.items() if file.cache is not None}

    def restore(self, snapshot: dict[FileName, bytes]) -> None:
        """Replace all files by those of a snapshot."""
        self.wipe()
        for name, content in snapshot.items():
            self.replace(name, content)

    def _survive(self, file: File) -> None:
        """Decide what a power cut leaves of one file: apply its unsynced changes to its durable copy, and keep, drop or
        tear each of them independently."""
        ours = file.platter is not None
        for change in file.changes:
            kept = self.rng.random() < 0.5
            if change.kind == CREATE:
                ours = kept
                if kept:
                    file.platter = bytearray()
            elif change.kind == UNLINK:
                if kept and ours:
                    file.platter = None
                ours = False
            elif ours and file.platter is not None:
                if change.kind == TRUNCATE:
                    if kept:
                        del file.platter[change.at :]
                else:
                    self._sectors(file, change.at, change.data)
        file.changes.clear()

    def _sectors(self, file: File, at: int, data: bytes) -> None:
        done = 0
        while done < len(data):
            size = min(self.sector - (at + done) % self.sector, len(data) - done)
            self._one_sector(file, at + done, data[done : done + size])
            done += size

    def _one_sector(self, file: File, at: int, part: bytes) -> None:
        """Write one sector as a power cut may leave it: whole, lost, torn, or with only the file's length grown. In the
        last case the sector holds zeros, garbage, or bytes that were truncated from this file before.

        It never holds bytes of another file. File systems in their usual modes do not expose those, and no log could
        tell a whole batch of another partition from its own, because a batch does not name its partition.
        """
        rng = self.rng
        platter = file.platter
        assert platter is not None
        outcome = between(rng, 0, 9)
        cut = between(rng, 0, len(part))
        garbage = rng.randbytes(len(part))
        filler = (bytes(len(part)), garbage, file.cut[: len(part)].ljust(len(part), b"\0"))[between(rng, 0, 2)]
        if outcome < 4:
            _put(platter, at, part)
        elif outcome < 6:
            return
        elif outcome == 6:
            _put(platter, at, part[:cut])
        elif outcome == 7:
            _put(platter, at, part[:cut] + filler[cut:])
        elif outcome == 8:
            _put(platter, at, filler[:cut] + part[cut:])
        else:
            _put(platter, at, filler)

    # Silent faults -----------------------------------------------------------------------------------------------

    def flip(self, name: FileName, at: int, bit: int, now: Instant = 0) -> None:
        """Flip one bit in every copy of the byte, including unsynced changes."""
        file = self.files[name]
        with self.around_fault(DAMAGE, name):
            _record_corruption(file, at, 1, now)
            for copy in (file.cache, file.platter):
                if copy is not None and at < len(copy):
                    copy[at] ^= 1 << bit
        for change in file.changes:
            if change.kind == WRITE and change.at <= at < change.at + len(change.data):
                data = bytearray(change.data)
                data[at - change.at] ^= 1 << bit
                change.data = bytes(data)

    def overwrite(self, name: FileName, at: int, data: bytes, now: Instant = 0) -> None:
        """Simulate a misdirected write: durably replace the bytes at position `at` with `data`."""
        file = self.files[name]
        with self.around_fault(DAMAGE, name):
            _record_corruption(file, at, len(data), now)
            for copy in (file.cache, file.platter):
                if copy is not None and at < len(copy):
                    copy[at : at + len(data)] = data[: len(copy) - at]

    def first_corrupt_byte(self, name: FileName, at: int, size: int, before: Instant) -> int | None:
        """The first byte of a range that was corrupted before an instant; None if there is none."""
        file = self.files[name]
        assert file.cache is not None
        wrong = (
            position
            for position, (original, when) in file.corruptions.items()
            if at <= position < at + size and when < before and file.cache[position] != original
        )
        return min(wrong, default=None)

    def make_unreadable(self, name: FileName, at: int, size: int) -> None:
        """Make reads of a range fail with EIO, until the range is written again."""
        with self.around_fault(DAMAGE, name):
            self.unreadable.setdefault(name, []).append((at, at + size))


def _record_corruption(file: File, at: int, size: int, now: Instant) -> None:
    """Remember the original value of these bytes before a fault corrupts them."""
    for position, original in enumerate((file.cache or b"")[at : at + size], at):
        file.corruptions.setdefault(position, (original, now))


def _forget_corruption(file: File, size: int) -> None:
    """Forget the corruption at and after `size`, because the file was truncated there."""
    file.corruptions = {position: scar for position, scar in file.corruptions.items() if position < size}


def check(name: FileName) -> None:
    """Raise `Broken` unless `name` is a valid file name of the data directory. The core builds names from ids and
    numbers, so any other name is a bug."""
    fine = name.isascii() and name.isprintable() and name not in DRIVERS_OWN and "\\" not in name
    if not fine or any(not part or part.startswith(".") for part in name.split("/")):
        raise Broken(f"{name!r} is not a file name of the data directory")


def _apply(file: File, change: Change) -> None:
    if change.kind == CREATE:
        file.platter = bytearray()
    elif change.kind == UNLINK:
        file.platter = None
    elif file.platter is None:
        return
    elif change.kind == TRUNCATE:
        del file.platter[change.at :]
    else:
        _put(file.platter, change.at, change.data)


def _put(platter: bytearray, at: int, data: bytes) -> None:
    if len(platter) == at:
        platter += data
        return
    if len(platter) < at and data:
        platter.extend(bytes(at - len(platter)))
    platter[at : at + len(data)] = data
