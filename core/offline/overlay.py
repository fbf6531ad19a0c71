"""This module performs the disk effects of a recovery without changing the disk: changes stay in memory. It follows the
contract in `core/effects.py`.

Invariant: a file is a prefix of the real one, followed by bytes in memory. No file is opened for writing.
"""

from odradek.core import effects as ef
from odradek.core.offline.ports import OfflineDisk
from odradek.core.types import FileName


class Overlay:
    """A view of `disk` whose changes stay in memory. Raises OSError."""

    def __init__(self, disk: OfflineDisk) -> None:
        self._disk = disk
        listing = disk.perform(ef.List(None))
        assert isinstance(listing, tuple)
        self._files: dict[FileName, tuple[int, bytes]] = {name: (size, b"") for name, size in listing}
        """For each file: how many of its bytes on the disk still count, and the bytes that follow them."""

    def read(self, file: FileName, at: int, size: int) -> bytes:
        """Read up to `size` bytes at position `at`, as the effect `Read` does."""
        kept, added = self._files.get(file, (0, b""))
        data = self._disk.read(file, at, min(size, kept - at)) if at < kept else b""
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
