"""This module performs the disk effects of a recovery without changing the disk: changes stay in memory. It follows the
contract in `core/effects.py`.

Invariant: a file is a prefix of the real one, followed by bytes in memory. No file is opened for writing.
"""

import os
from pathlib import Path

from odradek.core import effects as ef
from odradek.core.types import FileName
from odradek.io.broker.files import DRIVERS_OWN


class Overlay:
    """A view of the data directory `root` whose changes stay in memory. Raises OSError."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._files: dict[FileName, tuple[int, bytes]] = {}
        self._list("")

    def _list(self, prefix: str) -> None:
        with os.scandir(self._root / prefix) as entries:
            for entry in entries:
                name = prefix + entry.name
                if entry.name.startswith(".") or name in DRIVERS_OWN:
                    continue
                if entry.is_dir(follow_symlinks=False):
                    self._list(f"{name}/")
                elif entry.is_file(follow_symlinks=False):
                    self._files[name] = entry.stat().st_size, b""

    def read(self, file: FileName, at: int, size: int) -> bytes:
        """Read up to `size` bytes at position `at`, as the effect `Read` does."""
        kept, added = self._files.get(file, (0, b""))
        data = b""
        if at < kept:
            with (self._root / file).open("rb") as opened:
                opened.seek(at)
                data = opened.read(min(size, kept - at))
        return data + added[max(0, at - kept) : max(0, at + size - kept)]

    def perform(self, effect: ef.Effect) -> object:
        """Perform an effect, and return the value of its `Done` event."""
        files = self._files
        match effect:
            case ef.List():
                return tuple(sorted((name, kept + len(added)) for name, (kept, added) in files.items()))
            case ef.Read(file, at, size):
                return self.read(file, at, size)
            case ef.Append(file, chunks):
                kept, added = files.get(file, (0, b""))
                files[file] = kept, b"".join((added, *chunks))
            case ef.Truncate(file, size) if file in files:
                kept, added = files[file]
                files[file] = min(kept, size), added[: max(0, size - kept)]
            case ef.Replace(file, data):
                files[file] = 0, data
            case ef.Remove(file):
                files.pop(file, None)
        return None
