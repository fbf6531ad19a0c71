"""This module is a file system in memory whose power can be cut. It shows what a broker's directory holds after its
machine has died.

It keeps inodes and directory entries, and for each of them what no fsync has covered yet. The simulator's disk keeps
the bytes of files, so that a power cut tears writes here as it does in the simulator.
Invariant: an fsync covers exactly the inode it was called for. A file's bytes and its name become durable separately,
as POSIX allows, though most file systems guarantee more.
"""

import errno
import os
from random import Random

from odradek.sim.world.disk import Disk

ROOT = 1
KEEP_ALL, KEEP_NONE, EACH_BY_ITSELF = range(3)
"""Moods of a power cut: what is done with changes that no fsync covered."""

ENDLESS = 1 << 60

Entries = dict[str, int]
Renaming = tuple[tuple[str, int | None], ...]
"""One change of a directory, whole or not at all: each name with its new inode, None when it goes."""


class Directory:
    """`entries` is what a lookup sees, `platter` what a power cut surely leaves."""

    def __init__(self) -> None:
        self.entries: Entries = {}
        self.platter: Entries = {}
        self.changes: list[Renaming] = []

    def change(self, *names: tuple[str, int | None]) -> None:
        put(self.entries, names)
        self.changes.append(names)

    def sync(self) -> None:
        for names in self.changes:
            put(self.platter, names)
        self.changes.clear()

    def power(self, mood: int, chance: Random) -> None:
        for names in self.changes:
            if mood == KEEP_ALL or (mood == EACH_BY_ITSELF and chance.random() < 0.5):
                put(self.platter, names)
        self.changes.clear()
        self.entries = dict(self.platter)


def put(entries: Entries, names: Renaming) -> None:
    for name, number in names:
        if number is None:
            entries.pop(name, None)
        else:
            entries[name] = number


class Volume:
    """Operations by inode number; they raise OSError."""

    def __init__(self, seed: int) -> None:
        self.unlinked: set[int] = set()
        """The inodes of the files that were removed since the last power cut."""
        self.chance = Random(f"{seed}/entries")
        self.bytes = Disk(Random(f"{seed}/sectors"))
        self.directories: dict[int, Directory] = {ROOT: Directory()}
        self.last = ROOT
        self.room = ENDLESS
        """Bytes that can still be written; files that shrink or go give theirs back."""

    def directory(self, number: int) -> Directory:
        found = self.directories.get(number)
        if found is None:
            raise OSError(errno.ENOTDIR, "not a directory")
        return found

    def is_directory(self, number: int) -> bool:
        return number in self.directories

    def size(self, number: int) -> int:
        file = self.bytes.files.get(str(number))
        return 0 if file is None or file.cache is None else len(file.cache)

    def lookup(self, above: int, name: str) -> int:
        found = self.directory(above).entries.get(name)
        if found is None:
            raise OSError(errno.ENOENT, name)
        return found

    def create(self, above: int, name: str) -> int:
        number = self._fresh(above, name)
        self.bytes.append(str(number), b"")
        self.directory(above).change((name, number))
        return number

    def mkdir(self, above: int, name: str) -> int:
        number = self._fresh(above, name)
        self.directories[number] = Directory()
        self.directory(above).change((name, number))
        return number

    def unlink(self, above: int, name: str) -> None:
        """The inode stays: a process may hold it open, and the platter may still name it."""
        number = self.lookup(above, name)
        if self.is_directory(number):
            raise OSError(errno.EISDIR, name)
        self.room += self.size(number)
        self.unlinked.add(number)
        self.directory(above).change((name, None))

    def rmdir(self, above: int, name: str) -> None:
        if self.directory(self.lookup(above, name)).entries:
            raise OSError(errno.ENOTEMPTY, name)
        self.directory(above).change((name, None))

    def rename(self, above: int, name: str, to: int, new: str) -> None:
        if above != to or self.is_directory(self.lookup(above, name)):
            raise OSError(errno.EXDEV, "only files, and within their directory")
        if name != new:
            self.directory(above).change((name, None), (new, self.lookup(above, name)))

    def read(self, number: int, at: int, size: int) -> bytes:
        data = self.bytes.read(str(number), at, size)
        assert data is not None, "nothing here spoils a sector"
        return data

    def write(self, number: int, at: int, data: bytes) -> None:
        """Behind the last byte, as a log does; other writes are refused, not modelled."""
        if at != self.size(number):
            raise OSError(errno.EOPNOTSUPP, "not behind the last byte")
        if len(data) > self.room:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self.room -= len(data)
        self.bytes.append(str(number), data)

    def truncate(self, number: int, size: int) -> None:
        if size > self.size(number):
            raise OSError(errno.EOPNOTSUPP, "a file grows by writes alone")
        if number not in self.unlinked:
            self.room += self.size(number) - size
        self.bytes.truncate(str(number), size)

    def sync(self, number: int) -> None:
        if self.is_directory(number):
            self.directory(number).sync()
        else:
            self.bytes.sync(str(number))

    def power(self, mood: int) -> None:
        """The machine dies and comes back."""
        for number in sorted(self.directories):
            self.directories[number].power(mood, self.chance)
        self.bytes.power(mood)
        self.unlinked.clear()

    def _fresh(self, above: int, name: str) -> int:
        if name in self.directory(above).entries:
            raise OSError(errno.EEXIST, os.strerror(errno.EEXIST))
        self.last += 1
        return self.last
