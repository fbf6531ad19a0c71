"""This module performs the disk effects of a `Store` on the real files, one at a time, for a repair. It follows the
contract in `core/effects.py`.

Invariant: a file that is replaced or removed is durably so when the call returns, and is never seen in part.
"""

import os
import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import count, takewhile
from pathlib import Path
from random import Random
from time import time

from odradek.core.controller.state.identity import Identity
from odradek.core.limits import MIB
from odradek.core.log.files.trash_names import EntryOrigin, Reason
from odradek.core.offline.ports import Row, StoppedNode, WritableDisk
from odradek.core.offline.survey import Survey
from odradek.core.types import Buffer, FileName, NodeId, Now
from odradek.io.base.file_calls import file_calls, lock, patiently
from odradek.io.base.paths import exists
from odradek.io.base.properties import parse
from odradek.io.base.syncing import sync_folders
from odradek.io.base.system import page_cache_id, system
from odradek.io.base.system_support import UNIX
from odradek.io.broker.storage.datadir import LOCK, MARKER, DataDir, Unusable, read_identity
from odradek.io.broker.storage.files import DRIVERS_OWN, temporary
from odradek.io.tools.formats.jsonlines import row_line

DRAFT = temporary("repair")


def owner(root: Path) -> tuple[NodeId, Identity]:
    """The node that a data directory belongs to.  Raises `Unusable`."""
    text = parse((root / MARKER).read_text("utf-8", "replace")).get("node.id", "")
    identity = read_identity(str(root), int(text)) if text.isdecimal() else None
    if identity is None:
        raise Unusable(f"{root / MARKER} names no node.id: restore it")
    return NodeId(int(text)), identity


def is_in_use(root: Path) -> bool:
    """Whether another process has locked the directory. The lock is released at once: a long check must not keep a node
    from starting."""
    try:
        with (root / LOCK).open("rb") as file:
            lock(file.fileno(), is_shared=True)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        return False
    return False


def require_stopped(root: Path) -> None:
    if is_in_use(root):
        raise Unusable(f"a node or another repair runs on {root}: stop it first")


def survey_of(root: Path) -> Survey:
    """Recover a data directory in memory, without writing to it. Raises `Unusable` or OSError."""
    node_id, identity = owner(root)
    node = StoppedNode(str(root), node_id, identity, page_cache_id(str(root)), Now(0, int(time() * 1000)), Random())
    return Survey(node, DurableFiles(root))


@contextmanager
def claimed(root: Path) -> Iterator[DurableFiles]:
    """Lock the data directory while the block runs, so that no node can start on it, and yield its files. Raises
    `Unusable`."""
    used = root / LOCK if exists(root / LOCK) else root / MARKER
    if UNIX and used.stat().st_uid != os.geteuid():
        raise Unusable(f"{root} belongs to another user: run this as that user, or the node cannot use the new files")
    claim = DataDir(str(root), owner(root)[0])
    try:
        yield DurableFiles(root)
    finally:
        claim.release()


class DurableFiles(WritableDisk):
    """The files of the data directory `root`.  Every method raises OSError."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def read(self, file: FileName, at: int, size: int) -> bytes:
        """Read up to `size` bytes at position `at`, as the effect `Read` does."""
        try:
            with (self.root / file).open("rb", buffering=0) as opened:
                return file_calls.pread(opened.fileno(), size, at)
        except FileNotFoundError:
            return b""

    def replace(self, file: FileName, chunks: Iterable[Buffer]) -> None:
        """Replace the content of the file with `chunks`, atomically and durably."""
        path, draft = self._placed(file), self.root / DRAFT
        with draft.open("wb") as opened:
            opened.writelines(chunks)
            opened.flush()
            system.sync_file(opened.fileno())
        patiently(lambda: file_calls.rename(str(draft), str(path)))
        self._sync_folders(path)

    def remove(self, file: FileName) -> None:
        path = self.root / file
        if exists(path):
            patiently(lambda: file_calls.unlink(str(path)))
            self._sync_folders(path)

    def sync(self, file: FileName) -> None:
        path = self.root / file
        if exists(path):
            with path.open("r+b") as opened:
                system.sync_file(opened.fileno())
            self._sync_folders(path)

    def set_aside(self, files: Iterable[FileName], report: Sequence[Row], now: Now) -> str:
        """Preserve these files and the report, if it has rows, in a new folder of the trash. Return its path."""
        names = (EntryOrigin(at, Reason.REPAIR).folder for at in count(now.wall))
        folder = next(name for name in names if not exists(self.root / name))
        if report:
            self.replace(f"{folder}/report.jsonl", (row_line(row).encode(errors="replace") for row in report))
        for file in files:
            self.keep(file, folder)
        return str(self.root / folder)

    def set_tail_aside(self, file: FileName, position: int, folder: str) -> None:
        """Copy the bytes of a file from `position` on into the `folder` that `set_aside` has returned. A hard link
        would not do, because the file is then truncated in place."""
        starts = count(position, MIB)
        chunks = takewhile(len, (self.read(file, start, MIB) for start in starts))
        self.replace(f"{Path(folder).relative_to(self.root)}/{file}.from-{position}", chunks)

    def keep(self, file: FileName, folder: str) -> None:
        """Preserve the file in `folder`, as a hard link if possible and otherwise as a copy. A hard link takes no
        space, and works even if the disk cannot read the file."""
        source, path = self.root / file, self._placed(f"{folder}/{file}")
        if exists(source) and not exists(path):
            try:
                os.link(source, path)
            except OSError:
                shutil.copyfile(source, path)
            self.sync(f"{folder}/{file}")

    def listing(self) -> tuple[tuple[FileName, int], ...]:
        return tuple(sorted(self._listing("")))

    def append(self, file: FileName, chunks: Iterable[Buffer]) -> None:
        with self._placed(file).open("ab") as opened:
            opened.writelines(chunks)

    def truncate(self, file: FileName, size: int) -> None:
        if exists(self.root / file):
            os.truncate(self.root / file, size)

    def _listing(self, prefix: str) -> Iterator[tuple[FileName, int]]:
        with os.scandir(self.root / prefix) as entries:
            for entry in entries:
                name = prefix + entry.name
                if entry.name.startswith(".") or name in DRIVERS_OWN:
                    continue
                if entry.is_dir(follow_symlinks=False):
                    yield from self._listing(f"{name}/")
                elif entry.is_file(follow_symlinks=False):
                    yield name, entry.stat().st_size

    def _placed(self, file: FileName) -> Path:
        path = self.root / file
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def _sync_folders(self, path: Path) -> None:
        sync_folders(*(self.root / folder for folder in path.relative_to(self.root).parents))
