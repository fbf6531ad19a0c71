"""This module keeps the table of open files of one data directory, and tracks which files and directory entries are not
durable yet.

Invariant: nothing outside the root is ever opened: names are checked, and every path component is opened with
`O_NOFOLLOW`.
"""

import contextlib
import errno
import os
import re
import stat
from collections.abc import Container
from itertools import islice
from threading import Lock

from odradek.core.errors import Broken
from odradek.core.types import Buffer, FileName
from odradek.io.base.errors import FileHeld
from odradek.io.base.file_calls import file_calls
from odradek.io.base.private_files import DIRECTORY_MODE, FILE_MODE

NEVER_CUT = 1 << 62
NEVER_APPENDED = -(1 << 30)
FILE_FLAGS = os.O_RDWR | os.O_APPEND | file_calls.O_NOFOLLOW
DIRECTORY_FLAGS = os.O_RDONLY | file_calls.O_DIRECTORY | file_calls.O_NOFOLLOW
NAME_BYTES_MAX = 255
NO_DESCRIPTOR = (errno.EMFILE, errno.ENFILE)
"""The errors for a lack of descriptors, which closing another file resolves."""

IDLE_LOOK = 32
"""How many of the least recently used files are examined when looking for one that can be closed at once."""

Pending = list[tuple[list[Buffer], object, bool]]
"""The appends to one file that wait to be written. Each is a tuple of its buffers, the token that its completion event
will carry, and whether it is cumulative. Consecutive cumulative appends are merged, because the completion of the last
one counts for all."""


class OpenFile:
    """An `OpenFile` is one descriptor, with the state of its file.

    The bytes before the position `written_back` were probably handed to the disk already; only speed depends on that.
    """

    __slots__ = (
        "appended_in_s", "change_is_known", "cut", "fd", "fresh_from", "full", "inode", "is_removed", "lock", "name",
        "parents", "pending", "pins", "size", "synced", "written", "written_back",
    )  # fmt: skip

    def __init__(self, name: FileName, fd: int, size: int, inode: tuple[int, int] | None = None) -> None:
        self.name = name
        self.parents = parents(name)
        self.fd = fd
        self.inode = inode
        """The numbers of the file's device and inode, by which `Presence` recognises it while it is open."""
        self.size = self.written_back = size
        self.pins = 1
        """The number of references that keep this file open, including that of the table of open files. The descriptor
        is closed when the last reference is released (`Files.unpin`)."""
        self.written = 1
        """A counter of the changes to the file; the file needs a sync while it is above `synced`. It starts at 1 rather
        than 0, because an earlier process may have ended between a write and its sync."""
        self.synced = 0
        """The value of `written` up to which changes are known to be durable."""
        self.cut = NEVER_CUT
        """The size to which the file was truncated while unsent responses still referred to it. Byte ranges beyond this
        size must not be sent."""
        self.full = False
        """Whether an append has just failed, so that the appends after it must fail too."""
        self.change_is_known = False
        """Whether `Presence` needs no notice of the next change, because it will check this file anyway or does not
        watch it. This saves a call for each append."""
        self.appended_in_s = NEVER_APPENDED
        """The second of the last append, as a value of `Disk.now_s`."""
        self.fresh_from = size
        """The position from which all bytes were appended in that second."""
        self.is_removed = False
        self.pending: Pending = []
        self.lock = Lock()

    @property
    def clean(self) -> bool:
        """Whether every byte is durable."""
        return self.synced >= self.written

    @property
    def idle(self) -> bool:
        """Whether only the table of open files refers to this file, and no appends wait."""
        return self.pins == 1 and not self.pending

    @property
    def closable(self) -> bool:
        """Whether this process has no unsynced writes to the file, so that it can be closed without a sync. Closing it
        earlier could hide a write error, because the kernel reports such an error only once, to an open descriptor."""
        return self.synced >= self.written or self.written == 1


class Files:
    """`Files` is a table of open files, the least recently used first, with the sync state of their directories.

    A call that would open more than `limit` files raises OSError with EMFILE, as the kernel does at its own limit.
    Only `borrowed` may exceed the limit.
    """

    def __init__(self, root: str, limit: int) -> None:
        assert limit >= 1
        self.root = file_calls.open(root, os.O_RDONLY | file_calls.O_DIRECTORY)
        self.limit = limit
        self.open = 0
        """The number of open descriptors, including those of files that left the table and are still in use."""
        self.table: dict[FileName, OpenFile] = {}
        self.change_count = 1
        """A counter of the changes to the entries of all directories. They share it, so that a late sync of a removed
        directory cannot count for a new directory of the same name."""
        self.changed: dict[str, int] = {}
        """For each directory, `change_count` after its last change, which is compared with `synced`. A directory that
        is missing here has the count 1, so that it gets a first sync."""
        self.synced: dict[str, int] = {}
        """For each directory, the count in `changed` up to which its entries are durable."""

    def existing(self, name: FileName) -> OpenFile | None:
        """Return the open file with this name, opening it if necessary, or None if the file does not exist."""
        file = self.table.pop(name, None)
        if file is None:
            self._require_descriptor()
            file = self._open(name, os.O_RDWR)
            if file is None:
                return None
        self.table[name] = file
        return file

    def borrowed(self, name: FileName) -> OpenFile | None:
        """Return the file, pinned, for a caller that reads it and unpins it soon; None if it does not exist. If no
        descriptor is free, the file is opened beyond the limit, and is not added to the table."""
        try:
            file = self.existing(name)
        except OSError as error:
            if error.errno not in NO_DESCRIPTOR:
                raise
            return self._open(name, os.O_RDWR)
        if file is not None:
            file.pins += 1
        return file

    def created(self, name: FileName) -> OpenFile:
        """Return the open file with this name. If the file does not exist, it is created together with its
        directories."""
        file = self.existing(name)
        if file is not None:
            return file
        self.make_directories(name)
        self._require_descriptor()
        file = self._open(name, os.O_CREAT | os.O_EXCL)
        assert file is not None
        self.changed_entry(file.parents[0])
        self.table[name] = file
        return file

    def forget(self, name: FileName) -> None:
        """Remove a file from the table, so that the next access opens its name again. Current users keep the old
        descriptor."""
        file = self.table.pop(name, None)
        if file is not None:
            self.unpin(file)

    def unpin(self, file: OpenFile) -> None:
        """Release one reference to an open file. Its descriptor is closed when the last reference is released."""
        assert file.pins > 0
        file.pins -= 1
        if file.pins == 0:
            self.open -= 1
            os.close(file.fd)
            file.fd = -1

    def make_directories(self, name: FileName) -> None:
        """Create the missing directories of a file."""
        for directory in reversed(parents(name)[:-1]):
            above, _, last = directory.rpartition("/")
            fd = self.open_directory(above)
            try:
                file_calls.mkdir(last, DIRECTORY_MODE, dir_fd=fd)
            except FileExistsError:
                pass
            else:
                self.changed_entry(above)
            finally:
                os.close(fd)

    def open_directory(self, path: str) -> int:
        """A descriptor of a directory below the root, opened without following links.  The caller closes it."""
        fd = file_calls.open(".", DIRECTORY_FLAGS, dir_fd=self.root)
        for part in path.split("/") if path else ():
            try:
                below = file_calls.open(part, DIRECTORY_FLAGS, dir_fd=fd)
            finally:
                os.close(fd)
            fd = below
        return fd

    def changed_entry(self, directory: str) -> None:
        """Record that an entry of this directory was added, removed or renamed."""
        self.change_count += 1
        self.changed[directory] = self.change_count

    def unsynced(self, directories: tuple[str, ...]) -> tuple[tuple[str, int], ...]:
        """Those of the directories whose entries may not be durable, each with its current count of changes."""
        unsynced: tuple[tuple[str, int], ...] = ()
        for directory in directories:
            changes = self.changed.get(directory, 1)
            if self.synced.get(directory, 0) < changes:
                unsynced += ((directory, changes),)
        return unsynced

    def entries_durable(self, directories: tuple[tuple[str, int], ...]) -> None:
        """Record that these directories were synced, each up to the given count of changes."""
        for directory, count in directories:
            self.synced[directory] = max(count, self.synced.get(directory, 0))

    def remove(self, name: FileName, keep: bool) -> OpenFile | None:
        """Unlink a file, and also its directory if that is then empty. `keep` preserves the directory because another
        file is about to be written there.

        Returns the file, still open and pinned for the caller, or None if it did not exist. The caller closes it,
        because closing the last descriptor frees the blocks, which takes time.
        """
        file = self.existing(name)
        if file is None:
            return None
        above = file.parents[0]
        directory = self.open_directory(above)
        try:
            file_calls.unlink(name.rpartition("/")[2], dir_fd=directory)
        finally:
            os.close(directory)
        self.changed_entry(above)
        del self.table[name]
        file.is_removed = True
        if above and not keep:
            self._remove_directory(above)
        return file

    def link(self, name: FileName, to: FileName) -> None:
        """Give a file the second name `to`, and create the directories of that name."""
        check(name)
        check(to)
        source_path, _, source_name = name.rpartition("/")
        target_path, _, target_name = to.rpartition("/")
        with contextlib.ExitStack() as stack:
            source = self.open_directory(source_path)
            stack.callback(os.close, source)
            self.make_directories(to)
            target = self.open_directory(target_path)
            stack.callback(os.close, target)
            try:
                file_calls.link(source_name, target_name, src_dir_fd=source, dst_dir_fd=target, follow_symlinks=False)
            except OSError:
                if target_path:
                    self._remove_directory(target_path)
                raise
        self.changed_entry(target_path)

    def _remove_directory(self, path: str) -> None:
        above, _, last = path.rpartition("/")
        fd = self.open_directory(above)
        try:
            file_calls.rmdir(last, dir_fd=fd)
        except FileHeld:
            return  # An empty directory does no harm, and no listing shows it.
        except OSError as error:
            if error.errno not in (errno.ENOTEMPTY, errno.EEXIST):
                raise
            return
        finally:
            os.close(fd)
        self.changed.pop(path, None)
        self.synced.pop(path, None)
        self.changed_entry(above)

    def listing(self) -> tuple[tuple[FileName, int], ...]:
        """Every file below the root with its size, sorted by name.  Hidden names belong to the driver; its temporary
        files, left by a crash, are removed here."""
        entries: list[tuple[FileName, int]] = []
        todo = [""]
        while todo:
            path = todo.pop()
            fd = self.open_directory(path)
            try:
                for name in file_calls.listdir(fd):
                    relative_path = f"{path}/{name}" if path else name
                    if is_temporary(name):
                        with contextlib.suppress(FileHeld, FileNotFoundError):  # The next start tries again.
                            file_calls.unlink(name, dir_fd=fd)
                    if name.startswith(".") or relative_path in DRIVERS_OWN:
                        continue
                    status = file_calls.stat(name, dir_fd=fd, follow_symlinks=False)
                    if stat.S_ISDIR(status.st_mode):
                        todo.append(relative_path)
                    elif stat.S_ISREG(status.st_mode):
                        entries.append((relative_path, status.st_size))
            finally:
                os.close(fd)
        return tuple(sorted(entries))

    def close(self) -> None:
        """Close every descriptor.  No file may be in use any more."""
        for file in self.table.values():
            with contextlib.suppress(OSError):
                os.close(file.fd)
            file.fd = -1
        self.table.clear()
        os.close(self.root)

    def room(self) -> bool:
        """Whether one more file can be opened within the descriptor limit. If necessary, this closes files that can be
        closed at once."""
        while self.open >= self.limit:
            if not self._close_one():
                return False
        return True

    def take_idle(self, count: int, keep: Container[FileName]) -> list[OpenFile]:
        """Take up to `count` unused files out of the table, the least recently used first; they are pinned for the
        caller."""
        taken: list[OpenFile] = []
        for file in self.table.values():
            if len(taken) >= count:
                break
            if file.idle and file.name not in keep:
                taken.append(file)
        for file in taken:
            del self.table[file.name]
        return taken

    def _close_one(self) -> bool:
        for file in islice(self.table.values(), IDLE_LOOK):
            if file.idle and file.closable:
                self.forget(file.name)
                return True
        return False

    def _require_descriptor(self) -> None:
        if self.open >= self.limit and not self.room():
            raise OSError(errno.EMFILE, "the limit of open files is reached")

    def _open(self, name: FileName, flags: int) -> OpenFile | None:
        check(name)
        above, _, last = name.rpartition("/")
        try:
            directory = self.open_directory(above)
        except FileNotFoundError:
            return None
        try:
            fd = file_calls.open(last, FILE_FLAGS | flags, FILE_MODE, dir_fd=directory)
        except FileNotFoundError:
            return None
        finally:
            os.close(directory)
        self.open += 1
        status = os.fstat(fd)
        return OpenFile(name, fd, status.st_size, (status.st_dev, status.st_ino))


NODES = "nodes"
"""The subdirectory of the first node's data directory in which `odradek cluster serve` keeps the data of the other
nodes on the same host (see `supervisor/`)."""

LOST_AND_FOUND = "lost+found"
"""The root of a new ext4 file system has this directory, which only root may read."""

TEMPORARY_NAME = r"\.(.+\.odradek|repair|cleaning-[0-9]+|[0-9]{20}[.-].+|[0-9a-f]{24})\.tmp"
"""The names that `temporary` makes, and the unmarked names under which releases before 0.7.0 may have left records."""

DRIVERS_OWN = frozenset({"meta.properties", NODES, LOST_AND_FOUND})
"""The names in the root of the data directory that the I/O layer (the driver) reserves for itself. The node's state
machine neither sees nor uses them. Hidden names are reserved too."""


def temporary(base_name: str) -> str:
    """The name under which the new content of a file is written before it is renamed."""
    return f".{base_name}.odradek.tmp"


def is_temporary(base_name: str) -> bool:
    """Whether a file was left by a `Replace` that a crash interrupted. Other programs have hidden `.tmp` files too."""
    return base_name.startswith(".") and re.fullmatch(TEMPORARY_NAME, base_name) is not None


def parents(name: str) -> tuple[str, ...]:
    """The directories above a file, the nearest first; the root is the empty string."""
    above = []
    while name:
        name = name.rpartition("/")[0]
        above.append(name)
    return tuple(above)


def check(name: FileName) -> None:
    """Raise `Broken` unless the name is valid for a file of the data directory. Our own code makes all names from ids
    and numbers, so any other name is a bug, and halts the node."""
    parts = name.split("/")
    valid = name.isascii() and name.isprintable() and name not in DRIVERS_OWN and "\\" not in name
    if not valid or any(not part or part.startswith(".") or len(part) > NAME_BYTES_MAX - 5 for part in parts):
        raise Broken(f"{name!r} is not a file name of the data directory")
