"""The files of one instance of a service: the user's files, with the instance's own changes laid over them.

A *seen* path is one that the service knows, absolute and without symbolic links. A *real* path is the one that the
kernel gets for it. The instance has an *upper* directory, which outlasts its lives. A user's file is copied to the same
path below that directory before its first change, and a new file is created there. A deleted path is recorded in
`_hidden`, which hides the user's file and all below it. Linux's overlayfs works alike, but needs privileges.

Some paths are shared, and have no copies: the directory of the run, and the files of the kernel.

Invariant: in a private overlay, the result of `own` is never a file of the user's.
"""

import os
import posix
import re
import shutil
import stat
from collections import deque
from errno import EBUSY, EIO
from typing import Final, NamedTuple

from odradek.sim.testing.traced.calls.table import CallFailed
from odradek.sim.testing.traced.commands import HOME_ALIAS
from odradek.sim.testing.traced.file_times import BEFORE_RUN_NS, FileTimes, Identity, RealStatus, ShownStatus

ALIAS: Final = HOME_ALIAS.encode()
RENAMES_MAX: Final = 1000
KERNEL_FILES: Final = re.compile(rb"/(proc|sys|dev(?!/shm(/|$)))(/|$)")
SHARED_FILES: Final = re.compile(re.escape(ALIAS) + rb"(/|\Z)|" + KERNEL_FILES.pattern)


class Entry(NamedTuple):
    """An entry is one name in a directory."""

    name: bytes
    inode: int
    file_type: int
    """One of the constants `stat.S_IF...`."""


def is_within(path: bytes, folder: bytes) -> bool:
    return (path + b"/").startswith(folder + b"/")


def with_folder_replaced(path: bytes, folder: bytes, replacement: bytes) -> bytes:
    return replacement + path[len(folder) :] if is_within(path, folder) else path


def status_of(real_path: bytes) -> os.stat_result | None:
    """Return the result of `lstat`, or None if there is no such file. Raises `CallFailed` for other errors."""
    try:
        return posix.lstat(real_path)
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as error:
        raise CallFailed(error.errno or EIO) from None


def identity_of(status: os.stat_result) -> Identity:
    return status.st_dev, status.st_ino


class Overlay:
    """An overlay translates the paths of one instance. Its methods take seen paths, and raise `CallFailed`."""

    def __init__(self, home: bytes, upper: bytes, times: FileTimes, is_private: bool) -> None:
        self.home = home
        """The real path of the directory of the run."""
        self.upper = upper
        self.times = times
        self.is_private = is_private
        """If False, all paths are shared, so the instance changes the user's files."""
        self.system_files: dict[bytes, bytes] = {}
        """The files that the instance finds in place of some of the real machine, such as /etc/hosts."""
        self.copied: set[Identity] = set()
        """The user's files that have a copy. A descriptor that was opened before still leads to the original."""
        self.known_directories: set[bytes] = set()
        """A cache of seen paths that are directories, and no links."""
        self._is_unchanged = True
        """Whether the instance has no file of its own yet, so that `real` need not look for one."""
        self._hidden: set[bytes] = set()
        self._renamed: deque[tuple[bytes, bytes]] = deque(maxlen=RENAMES_MAX)
        """The old and the new path of each copy that was renamed, the earliest first."""

    # Looking up --------------------------------------------------------------------------------------------------

    def real(self, path: bytes) -> bytes:
        """Return the real path at which a file is read. It does not exist if the instance has no such file."""
        if self.is_shared(path):
            return with_folder_replaced(path, ALIAS, self.home)
        if self._is_unchanged:
            return path
        own = self.upper + path
        return own if self._is_hidden(path) or posix.access(own, os.F_OK, follow_symlinks=False) else path

    def seen(self, real_path: bytes) -> bytes:
        """Return the path under which the instance knows a real one."""
        if not real_path.startswith((self.upper, self.home)):
            return real_path
        if is_within(real_path, self.upper):
            return real_path[len(self.upper) :] or b"/"
        return with_folder_replaced(real_path, self.home, ALIAS)

    def seen_when_open(self, real_path: bytes) -> bytes:
        """Like `seen`, for an open file or a working directory. If it is a user's, its copy may have been renamed."""
        path = self.seen(real_path)
        if path == real_path:
            for old, new in self._renamed:
                path = with_folder_replaced(path, old, new)
        return path

    def is_shared(self, path: bytes) -> bool:
        return not self.is_private or SHARED_FILES.match(path) is not None

    def is_original(self, real_path: bytes) -> bool:
        """Whether a real path leads to a file of the user's, which must not change."""
        return real_path.startswith(b"/") and self.seen(real_path) == real_path and not self.is_shared(real_path)

    def shown(self, real_path: bytes, real: RealStatus, mode: int) -> ShownStatus:
        """Return the identity and the times that the instance sees of a file. They are fixed for the files that
        other programs of the real machine keep changing, such as a terminal or /tmp."""
        is_ordinary = stat.S_ISREG(mode) or stat.S_ISLNK(mode) or stat.S_ISDIR(mode)
        if not is_ordinary or KERNEL_FILES.match(real_path) or (stat.S_ISDIR(mode) and self.is_original(real_path)):
            return ShownStatus.at(self.times.shown_identity(real.identity), BEFORE_RUN_NS)
        return self.times.shown(real, real_path)

    def entries(self, path: bytes) -> list[Entry]:
        """Return the entries of a directory by name. The order of the real file system differs between machines."""
        real = self.real(path)
        found = {}
        if not self.is_shared(path) and real != path and not self._is_hidden(path):
            originals = self._real_entries(path)
            found = {entry.name: entry for entry in originals if os.path.join(path, entry.name) not in self._hidden}
        found |= {entry.name: entry for entry in self._real_entries(real)}
        return sorted(found.values())

    def _real_entries(self, real_path: bytes) -> list[Entry]:
        try:
            device = posix.stat(real_path).st_dev
            return [
                Entry(entry.name, self.times.shown_identity((device, entry.inode()))[1], _file_type(entry))
                for entry in os.scandir(real_path)
            ]
        except FileNotFoundError, NotADirectoryError:
            return []
        except OSError as error:
            raise CallFailed(error.errno or EIO) from None

    def _is_hidden(self, path: bytes) -> bool:
        while self._hidden and path:
            if path in self._hidden:
                return True
            path = path.rpartition(b"/")[0]
        return False

    # Changing ----------------------------------------------------------------------------------------------------

    def own(self, path: bytes, with_content: bool = True) -> bytes:
        """Return the real path at which a file can be changed or created. A user's file is copied there first, and a
        directory without its entries. The copy of a regular file is empty unless `with_content` is set."""
        real = self.real(path)
        own = self.upper + path
        if self.is_shared(path) or (real == own and status_of(own)):
            return real
        if path == b"/dev/shm":
            os.makedirs(self.own(b"/") + b"dev", exist_ok=True)
        elif path != b"/":
            self.own(os.path.dirname(path))
        if real == path and (status := status_of(path)):
            self._copy(path, status, own, with_content)
            self.copied.add(identity_of(status))
        return own

    def own_tree(self, path: bytes) -> bytes:
        """Like `own`, but a directory is copied with all that it contains, so that it can be renamed."""
        if not self.is_shared(path) and is_within(self.home, path.rstrip(b"/")):
            raise CallFailed(EBUSY)  # It contains the upper directory.
        own = self.own(path)
        status = status_of(own)
        if status and stat.S_ISDIR(status.st_mode) and not self.is_shared(path) and not self._is_hidden(path):
            for entry in self.entries(path):
                self.own_tree(os.path.join(path, entry.name))
        return own

    def record_removal(self, path: bytes) -> None:
        """Handle that the kernel has removed or replaced the result of `own`."""
        self.known_directories.clear()
        if not self.is_shared(path) and not self._is_hidden(path) and status_of(path):
            self._hidden.add(path)

    def record_rename(self, old: bytes, new: bytes) -> None:
        status = status_of(self.real(new))
        if status and self.times.shown_identity(identity_of(status)) in self.copied:
            self._renamed.append((old, new))

    def begin_as_copy_of(self, other: Overlay) -> None:
        """Take over the changes that another instance has made so far."""
        self._hidden = set(other._hidden)
        pending = [b"/"] if status_of(other.upper) else []
        while pending:
            path = pending.pop()
            status = posix.lstat(other.upper + path)
            self._copy(other.upper + path, status, self.upper + path, with_content=True)
            if stat.S_ISDIR(status.st_mode):
                pending += [os.path.join(path, name) for name in os.listdir(other.upper + path)]

    def _copy(self, source: bytes, status: os.stat_result, target: bytes, with_content: bool) -> None:
        """Copy one file, so that neither it nor its directory looks changed. The copy belongs to the simulator's user,
        so a service can write to /var/log without being root."""
        self._is_unchanged = False
        mode = status.st_mode
        folder = os.path.dirname(target.rstrip(b"/"))
        folder_before = self.times.entry(posix.lstat(folder), folder)
        try:
            if stat.S_ISLNK(mode):
                posix.symlink(posix.readlink(source), target)
            elif stat.S_ISDIR(mode):
                posix.mkdir(target)
                mode |= stat.S_IRWXU
            elif stat.S_ISREG(mode) and with_content:
                shutil.copyfile(source, target)
            else:
                posix.mknod(target, mode, status.st_rdev)
            if not stat.S_ISLNK(mode):
                posix.chmod(target, stat.S_IMODE(mode))
                posix.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))
        except OSError as error:
            if stat.S_ISREG(mode) and status_of(target):
                posix.unlink(target)
            raise CallFailed(error.errno or EIO) from None
        finally:
            folder_before.real = None
        self.times.record_copy(identity_of(posix.lstat(target)), self.shown(source, RealStatus.of(status), mode))


def _file_type(entry: os.DirEntry[bytes]) -> int:
    if entry.is_symlink():
        return stat.S_IFLNK
    if entry.is_dir():
        return stat.S_IFDIR
    return stat.S_IFREG if entry.is_file() else stat.S_IFMT(entry.stat().st_mode)
