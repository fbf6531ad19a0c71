"""This module performs the disk effects of a `Store` on the real files, one at a time, for a repair. It follows the
contract in `core/effects.py`.

Invariant: a file that is replaced or removed is durably so when the call returns, and is never seen in part.
"""

import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from odradek.core import effects as ef
from odradek.core.quorum.identity import Identity
from odradek.core.types import Buffer, FileName, NodeId
from odradek.io.base.properties import parse
from odradek.io.base.system import system
from odradek.io.broker.datadir import LOCK, MARKER, DataDir, Unusable, read_identity
from odradek.io.tools.offline.overlay import Overlay

DRAFT = ".repair.tmp"
ASIDE = "damaged"
"""The folder of a data directory in which repairs keep the files that they replace."""


def owner(root: Path) -> tuple[NodeId, Identity]:
    """The node that a data directory belongs to.  Raises `Unusable`."""
    text = parse((root / MARKER).read_text("utf-8", "replace")).get("node.id", "")
    identity = read_identity(str(root), int(text)) if text.isdecimal() else None
    if identity is None:
        raise Unusable(f"{root / MARKER} names no node.id: restore it")
    return NodeId(int(text)), identity


@contextmanager
def claimed(root: Path) -> Iterator["DurableFiles"]:
    """Lock the data directory while the block runs, so that no node can start on it, and yield its files. Raises
    `Unusable`."""
    used = root / LOCK if (root / LOCK).exists() else root / MARKER
    if used.stat().st_uid != os.geteuid():
        raise Unusable(f"{root} belongs to another user: run this as that user, or the node cannot use the new files")
    claim = DataDir(str(root), owner(root)[0])
    try:
        yield DurableFiles(root)
    finally:
        claim.release()


class DurableFiles:
    """The files of the data directory `root`.  Every method raises OSError."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def read(self, file: FileName, at: int, size: int) -> bytes:
        """Read up to `size` bytes at position `at`, as the effect `Read` does."""
        try:
            with (self.root / file).open("rb", buffering=0) as opened:
                return os.pread(opened.fileno(), size, at)
        except FileNotFoundError:
            return b""

    def replace(self, file: FileName, chunks: Iterable[Buffer]) -> None:
        """Replace the content of the file with `chunks`, atomically and durably."""
        path, draft = self._placed(file), self.root / DRAFT
        with draft.open("wb") as opened:
            opened.writelines(chunks)
            opened.flush()
            system.sync_file(opened.fileno())
        draft.replace(path)
        self._sync_folders(path)

    def remove(self, file: FileName) -> None:
        path = self.root / file
        if path.exists():
            path.unlink()
            self._sync_folders(path)

    def sync(self, file: FileName) -> None:
        path = self.root / file
        if path.exists():
            with path.open("r+b") as opened:
                system.sync_file(opened.fileno())
            self._sync_folders(path)

    def keep(self, file: FileName, folder: str) -> None:
        """Preserve the file in `folder`, as a hard link if possible and otherwise as a copy. A hard link takes no
        space, and works even if the disk cannot read the file."""
        source, path = self.root / file, self._placed(f"{folder}/{file}")
        if source.exists() and not path.exists():
            try:
                os.link(source, path)
            except OSError:
                shutil.copyfile(source, path)
            self.sync(f"{folder}/{file}")

    def perform(self, effect: ef.Effect) -> object:
        """Perform an effect, and return the value of its `Done` event."""
        match effect:
            case ef.List():
                return Overlay(self.root).perform(effect)
            case ef.Read(file, at, size):
                return self.read(file, at, size)
            case ef.Append(file, chunks):
                with self._placed(file).open("ab") as opened:
                    opened.writelines(chunks)
            case ef.Truncate(file, size) if (self.root / file).exists():
                os.truncate(self.root / file, size)
            case ef.Sync(file):
                self.sync(file)
            case ef.Replace(file, data):
                self.replace(file, (data,))
            case ef.Remove(file):
                self.remove(file)
        return None

    def _placed(self, file: FileName) -> Path:
        path = self.root / file
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def _sync_folders(self, path: Path) -> None:
        for folder in path.relative_to(self.root).parents:
            descriptor = os.open(self.root / folder, os.O_RDONLY | os.O_DIRECTORY)
            try:
                system.sync_directory(descriptor)
            finally:
                os.close(descriptor)
