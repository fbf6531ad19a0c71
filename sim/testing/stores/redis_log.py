"""This module reads the append-only file of Redis, which has every change in full, also those of scripts."""

import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from odradek.sim.testing.stores.redis_wire import parse

KEY_ID: Final = re.compile(r"(?<=:).*|[^:]*\d[^:]*", re.DOTALL)
"""The parts in which the keys of one family differ."""
DELETIONS: Final = (b"DEL", b"UNLINK")
EXPIRE: Final = b"PEXPIREAT"
"""The log has each expiry as an absolute time: in this command, or in the option PXAT of SET."""


class Entry(NamedTuple):
    """An entry is one change in the log."""

    database: int
    words: list[bytes]
    """The command, with its name in upper case."""
    is_expiration: bool = False
    """Whether the server has deleted a key because its time was up."""

    @property
    def expiry_ms(self) -> int | None:
        """The time at which the entry lets its key expire, if it sets one."""
        is_expiring_set = self.words[0] == b"SET" and len(self.words) > 4 and self.words[-2].upper() == b"PXAT"
        if self.words[0] == EXPIRE:
            return int(self.words[2])
        return int(self.words[-1]) if is_expiring_set else None


def family_of(key: bytes) -> str:
    """Return the pattern of the keys that differ from this one only in an id, such as `order:*`."""
    return KEY_ID.sub("*", key.decode(errors="replace"))


class AppendOnlyLog:
    """This class holds the entries that a server has logged in a run. `clock` returns the server's time in ms."""

    def __init__(self, directory: Path, clock: Callable[[], int]) -> None:
        self.entries: list[Entry] = []
        self.claimed: set[int] = set()
        """The indexes of the entries that a connection has recorded as its own."""
        self._directory = directory
        self._clock = clock
        self._positions: dict[str, int] = {}
        """How much of each file was read."""
        self._database = 0
        self._expiries: dict[tuple[int, bytes], int] = {}

    def read(self) -> None:
        """Add the new entries. Call it before and after each request, so that an expiration is known by its time."""
        for path in self._files():
            position = self._positions.get(path, 0)
            if os.stat(path).st_size <= position:
                continue
            with open(path, "rb") as file:
                file.seek(position)
                data = file.read()
            end = 0
            try:
                while True:
                    words, end = parse(data, end)
                    self._add([words[0].upper(), *words[1:]])
            except EOFError, ValueError:  # The rest is not written yet, or is a snapshot.
                self._positions[path] = position + end

    def _files(self) -> list[str]:
        folder = self._directory / "appendonlydir"
        try:
            names = [name for name in os.listdir(folder) if name.endswith(".incr.aof")]
        except FileNotFoundError:  # Before version 7, Redis has a single file.
            return [str(path) for path in self._directory.glob("appendonly.aof")]
        return [f"{folder}/{name}" for name in sorted(names, key=lambda name: (len(name), name))]

    def _add(self, words: list[bytes]) -> None:
        name = words[0]
        if name == b"SELECT":
            self._database = int(words[1])
        if name in (b"SELECT", b"MULTI", b"EXEC"):
            return
        entry = Entry(self._database, words)
        keys = [(self._database, key) for key in words[1:]]
        if (expiry_ms := entry.expiry_ms) is not None:
            self._expiries[keys[0]] = expiry_ms
        elif name in DELETIONS:
            expiries = [self._expiries.pop(key) for key in keys if key in self._expiries]
            entry = entry._replace(is_expiration=len(keys) == len(expiries) == 1 and expiries[0] <= self._clock())
        elif name == b"PERSIST" or (name == b"SET" and words[-1].upper() != b"KEEPTTL"):
            self._expiries.pop(keys[0], None)
        self.entries.append(entry)
