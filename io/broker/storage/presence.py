"""This module notices when the files that a running node writes to are removed, moved, replaced or shortened.

The system reports no error in that case. An open file takes appends and syncs although it has no name any more, and an
append to a closed one creates it anew. The node would acknowledge records that no later process can find.

So the newest file of each log and of the commit journal is compared with what its name refers to: before the node
begins another file in its folder, soon after each write, and in turn while it is idle.
"""

import os
from collections.abc import Iterable
from itertools import islice
from typing import Final, NamedTuple

from odradek.core.log.files.inventory import FILE_NAME
from odradek.core.log.journal.journal import JOURNAL_NAME
from odradek.core.log.store import partition_of
from odradek.core.types import FileName
from odradek.io.base.file_calls import file_calls
from odradek.io.broker.storage.files import OpenFile

JOURNAL_FOLDER: Final = "journal"

WRITTEN_CHECKED_MAX: Final = 2_000
"""The most files that one check examines because they were written. The others wait for the next check."""

IDLE_CHECKED_MAX: Final = 500
"""The most further files that one check examines."""


class ListedFile(NamedTuple):
    """A file that an earlier process has written, and that this one has not changed."""

    name: FileName
    size: int


class Presence:
    """This class watches the files of the data directory at `path`, which is open as the descriptor `root`.

    Its methods return a description of what is missing, or "". They raise OSError if the disk fails.
    """

    def __init__(self, path: str, root: int) -> None:
        self._path = path
        self._root = root
        self._newest: dict[str, OpenFile | ListedFile] = {}
        """By folder, the file that was changed last; the one that has waited longest for a check comes first. An
        `OpenFile` keeps its size after it is closed."""
        self._written: dict[str, None] = {}
        """The folders whose files were changed since their last check, in the order of those changes."""

    def listed(self, listing: Iterable[tuple[FileName, int]]) -> None:
        """Watch the last file of each folder in a listing of the data directory, which is sorted by name."""
        last = {name.partition("/")[0]: ListedFile(name, size) for name, size in listing if _is_watched(name)}
        self._newest = last | self._newest

    def changing(self, file: OpenFile) -> str:
        """Watch a file that is about to be appended to or truncated. Its predecessor is checked for a last time."""
        file.change_is_known = True
        folder = file.parents[0]
        previous = self._newest.get(folder)
        if previous is file:
            self._written[folder] = None
            return ""
        if not _is_watched(file.name):
            return ""
        self._newest[folder] = file
        self._written[folder] = None
        return "" if previous is None else self._compare(previous)

    def forget(self, name: FileName) -> None:
        """Stop watching a file that the node itself removes or replaces."""
        folder = name.partition("/")[0]
        if folder in self._newest and self._newest[folder].name == name:
            del self._newest[folder]
            self._written.pop(folder, None)

    def check(self) -> str:
        """Examine the directory itself, the journal, and a bounded number of segments."""
        try:
            if not os.path.samestat(os.stat(self._path), os.fstat(self._root)):
                return f"{self._path} is another directory now"
        except FileNotFoundError, NotADirectoryError:
            return f"{self._path} was removed or moved"
        folders = [JOURNAL_FOLDER, *islice(self._written, WRITTEN_CHECKED_MAX), *islice(self._newest, IDLE_CHECKED_MAX)]
        for folder in dict.fromkeys(folders):
            self._written.pop(folder, None)
            if (file := self._newest.pop(folder, None)) is not None:
                self._newest[folder] = file
                if missing := self._compare(file):
                    return missing
        return ""

    def _compare(self, file: OpenFile | ListedFile) -> str:
        """Compare a file with what its name refers to. Its next change must be reported to `changing` again."""
        if isinstance(file, OpenFile):
            file.change_is_known = False
        try:
            status = file_calls.stat(file.name, dir_fd=self._root, follow_symlinks=False)
        except FileNotFoundError, NotADirectoryError:
            return f"{self._path_of(file)} was removed or moved"
        if isinstance(file, OpenFile) and file.fd >= 0 and not _is_same_file(file, status):
            return f"{self._path_of(file)} is another file now"
        if status.st_size < file.size:
            return f"{self._path_of(file)} has only {status.st_size} of its {file.size} bytes"
        return ""

    def _path_of(self, file: OpenFile | ListedFile) -> str:
        return os.path.join(self._path, file.name)


def _is_same_file(file: OpenFile, status: os.stat_result) -> bool:
    """Return whether `status` is that of an open file. Some file systems renumber open files, so a number that differs
    from the remembered one proves nothing."""
    return file.inode == (status.st_dev, status.st_ino) or os.path.samestat(status, os.fstat(file.fd))


def _is_watched(name: FileName) -> bool:
    """Return whether a file is a commit journal, or a segment in the folder of a partition."""
    if JOURNAL_NAME.fullmatch(name):
        return True
    segment = FILE_NAME.fullmatch(name)
    return segment is not None and segment[3] == "log" and partition_of(segment[1]) is not None
