"""This module lists the names and sizes of the files in a data directory, grouped by log.

Invariant: the cost of an operation on one log depends on the files of that log only, however many others there are.
"""

import re
from collections.abc import Iterable
from typing import Final

from odradek.core.types import FileName, Offset

FILE_NAME: Final = re.compile(r"([^/]+)/(\d{20})(?:\.[1-9]\d{0,17})?\.(log|index|producers)")


def base_of(file: FileName) -> Offset:
    """The base offset in a name that matches `FILE_NAME`."""
    return int(file.rpartition("/")[2][:20])


def revision_of(file: FileName) -> int:
    """The revision in a name that matches `FILE_NAME`; 0 if compaction did not write the file."""
    parts = file.rpartition("/")[2].split(".")
    return int(parts[1]) if len(parts) > 2 else 0


class Inventory:
    """The inventory is the listing of a data directory. Recovery updates it whenever it changes a file."""

    __slots__ = ("_by_log", "_sizes")

    def __init__(self, listing: Iterable[tuple[FileName, int]]) -> None:
        self._sizes: dict[FileName, int] = {}
        self._by_log: dict[str, dict[FileName, None]] = {}
        for file, size in listing:
            self.put(file, size)

    def __contains__(self, file: FileName) -> bool:
        return file in self._sizes

    def __getitem__(self, file: FileName) -> int:
        """Return the size of the file in bytes. Raises `KeyError` if there is no such file."""
        return self._sizes[file]

    def get(self, file: FileName, missing: int = 0) -> int:
        """Return the size of a file, or `missing` if there is no such file."""
        return self._sizes.get(file, missing)

    def put(self, file: FileName, size: int) -> None:
        self._sizes[file] = size
        match = FILE_NAME.fullmatch(file)
        if match is not None:
            self._by_log.setdefault(match[1], {})[file] = None

    def drop(self, file: FileName) -> bool:
        """Remove the file.  Returns whether it was there."""
        if self._sizes.pop(file, None) is None:
            return False
        match = FILE_NAME.fullmatch(file)
        if match is not None:
            of_log = self._by_log[match[1]]
            del of_log[file]
            if not of_log:
                del self._by_log[match[1]]
        return True

    def forget(self, name: str) -> None:
        """Remove a log and all its files from the inventory."""
        for file in self._by_log.pop(name, {}):
            del self._sizes[file]

    @property
    def files(self) -> tuple[FileName, ...]:
        return tuple(self._sizes)

    @property
    def logs(self) -> tuple[str, ...]:
        """The names of the subdirectories that contain segment or index files."""
        return tuple(self._by_log)

    def of(self, name: str) -> tuple[FileName, ...]:
        """The segments, indexes and producer snapshots of one log."""
        return tuple(self._by_log.get(name, ()))

    def bases(self, name: str) -> list[Offset]:
        """Base offsets of a log's segment files, ascending."""
        matches = (FILE_NAME.fullmatch(file) for file in self._by_log.get(name, ()))
        return sorted(int(match[2]) for match in matches if match is not None and match[3] == "log")
