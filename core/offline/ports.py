"""This module declares what a repair needs from its caller: the files of a stopped node, and facts about its machine.

The command `odradek log` supplies a real directory, and the simulator a simulated disk.

Invariant: a repair reads and writes only through these interfaces.
"""

from collections.abc import Iterable, Sequence
from random import Random
from typing import Any, NamedTuple, Protocol

from odradek.core import effects as ef
from odradek.core.controller.state.identity import Identity
from odradek.core.types import Buffer, FileName, NodeId, Now

Row = dict[str, Any]
"""One line of a command's output, as fields by name. The field `kind` says which other fields it has."""


class StoppedNode(NamedTuple):
    """The node whose data directory is examined, and the state of its machine."""

    path: str
    """The name of the data directory, for messages."""
    node_id: NodeId
    identity: Identity
    boot_id: str
    """Identifies the current boot of the machine, and the mount of the volume (see `events.Started`)."""
    now: Now
    rng: Random


class OfflineDisk(Protocol):
    """The files of a data directory.  Both methods raise OSError."""

    def read(self, file: FileName, at: int, size: int) -> bytes:
        """Read up to `size` bytes at position `at`, as the effect `Read` does."""

    def perform(self, effect: ef.Effect) -> object:
        """Perform an effect, and return the value of its `Done` event."""


class WritableDisk(OfflineDisk, Protocol):
    """The files of a data directory that a repair changes. A subclass inherits `perform`, and defines the rest.

    A replacement or a removal is durable when its method returns. An append or a truncation needs a `sync`.
    """

    def listing(self) -> tuple[tuple[FileName, int], ...]:
        """Return the name and the size of each file, sorted by name."""

    def append(self, file: FileName, chunks: Iterable[Buffer]) -> None:
        """Append `chunks` to the file, which is created if it is missing."""

    def truncate(self, file: FileName, size: int) -> None:
        """Cut the file to `size` bytes, if it exists."""

    def replace(self, file: FileName, chunks: Iterable[Buffer]) -> None:
        """Replace the content of the file with `chunks`, atomically."""

    def remove(self, file: FileName) -> None:
        """Remove the file, if it exists."""

    def sync(self, file: FileName) -> None:
        """Make the present content of the file durable."""

    def set_aside(self, files: Iterable[FileName], report: Sequence[Row], now: Now) -> str:
        """Preserve these files and the report, if it has rows, in a new folder. Return the folder's path."""

    def set_tail_aside(self, file: FileName, position: int, folder: str) -> None:
        """Copy the bytes of a file from `position` on into the `folder` that `set_aside` has returned."""

    def perform(self, effect: ef.Effect) -> object:
        """Perform an effect, and return the value of its `Done` event."""
        match effect:
            case ef.List():
                return self.listing()
            case ef.Read(file, at, size):
                return self.read(file, at, size)
            case ef.Append(file, chunks):
                self.append(file, chunks)
            case ef.Truncate(file, size):
                self.truncate(file, size)
            case ef.Sync(file):
                self.sync(file)
            case ef.Replace(file, data):
                self.replace(file, (data,))
            case ef.Remove(file):
                self.remove(file)
        return None


def disk_fault(error: OSError) -> str:
    """Return the description of a failed read, to be reported as damage. A permission error is raised again instead,
    because it says nothing about the data."""
    if isinstance(error, PermissionError):
        raise error
    return error.strerror or str(error)
