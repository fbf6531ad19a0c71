"""This module has the calls on files that Python's `os` has on Unix, with the same names and the same meaning.

* Every handle is binary, and lets other handles read, write, rename and delete its file.
* Threads share the file pointer of a handle, so no call uses it. A read names its offset, and an append the file's end.
* Windows may keep the name of a deleted file for as long as the file is open. So a file or a folder first gets a
  temporary name in the root of the data directory. Its own name is then free at once, and its folder can be removed.
* A descriptor of a folder stands for its path. Paths have the prefix that lifts the limit of 260 characters.
* A call raises `FileHeld` if the handle of another program is in its way. It has then changed nothing.

Modes are ignored: a new file inherits the access rights of its folder.
"""

import _winapi
import ctypes
import errno
import msvcrt
import os
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from ctypes.wintypes import DWORD
from stat import S_ISDIR
from typing import NamedTuple

from odradek.io.base.errors import FileHeld
from odradek.io.base.paths import is_dir
from odradek.io.base.windows import api

assert sys.platform == "win32"

O_DIRECTORY = 1 << 30
O_NOFOLLOW = 1 << 29

READ_AND_WRITE = _winapi.GENERIC_READ | _winapi.GENERIC_WRITE
READ_ATTRIBUTES = 0x80
DELETE = 0x1_0000
SHARE_ALL = 7
CREATE_NEW, CREATE_ALWAYS, OPEN_EXISTING, OPEN_ALWAYS = 1, 2, 3, 4
BACKUP_SEMANTICS = 0x0200_0000
"""The flag without which no folder can be opened."""
NAME_SURROGATE = 0x2000_0000
"""The bit of a reparse tag that marks a symbolic link or a junction."""
END_OF_FILE_INFO = 6
AT_THE_END = (1 << 64) - 1
LOCK_WITHOUT_WAITING, LOCK_EXCLUSIVELY = 1, 2
LOCKED_BYTE = 1 << 30
"""A lock keeps other processes from reading its range, so it covers a byte far beyond the file's end."""

ACCESS_DENIED, SHARING_VIOLATION, LOCK_VIOLATION, END_OF_FILE, USER_MAPPED_FILE = 5, 32, 33, 38, 1224
NO_FOLDER_SYNC = (1, 50, 87)
"""The errors of a file system that cannot sync a folder: invalid function, not supported, and invalid parameter."""

EXTENDED = "\\\\?\\"


class _Folder(NamedTuple):
    path: str
    root: str
    """The data directory that contains this folder. Files get their temporary names there before they are deleted."""


class Space(NamedTuple):
    """The fields of `os.statvfs_result` that Odradek reads. Windows has no limit on inodes."""

    f_blocks: int
    f_bavail: int
    f_frsize: int = 1
    f_files: int = 0
    f_favail: int = 0


_folders: dict[int, _Folder] = {}
"""The open folders, by descriptor. The entry of a closed one stays until its number is used for another folder."""


def open(name: str, flags: int, mode: int = 0, *, dir_fd: int | None = None) -> int:
    path = _path(name, dir_fd)
    if flags & O_NOFOLLOW and name != ".":
        _refuse_link(path)
    if flags & O_DIRECTORY:
        fd = _open(path, READ_ATTRIBUTES, OPEN_EXISTING, BACKUP_SEMANTICS, 0)
        if not S_ISDIR(os.fstat(fd).st_mode):
            os.close(fd)
            raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), name)
        _folders[fd] = _Folder(path, path if dir_fd is None else _folders[dir_fd].root)
        return fd
    access = READ_AND_WRITE if flags & (os.O_WRONLY | os.O_RDWR) else _winapi.GENERIC_READ
    return _open(path, access, _disposition(flags), 0, flags & os.O_APPEND)


def pread(fd: int, size: int, at: int, /) -> bytes:
    buffer = ctypes.create_string_buffer(size)
    count = DWORD()
    try:
        api.ReadFile(_handle(fd), buffer, size, ctypes.byref(count), ctypes.byref(api.Overlapped(position=at)))
    except OSError as error:
        if error.winerror != END_OF_FILE:
            raise OSError(errno.EIO, error.strerror) from None
    return ctypes.string_at(buffer, count.value)


def pwrite(fd: int, data: bytes, at: int, /) -> int:
    count = DWORD()
    api.WriteFile(_handle(fd), data, len(data), ctypes.byref(count), ctypes.byref(api.Overlapped(position=at)))
    return count.value


def writev(fd: int, buffers: Sequence[bytes | bytearray | memoryview], /) -> int:
    """Append the buffers to the file."""
    return pwrite(fd, b"".join(buffers), AT_THE_END)


def ftruncate(fd: int, size: int, /) -> None:
    end = ctypes.c_int64(size)
    with _noticing_holders("", USER_MAPPED_FILE):
        api.SetFileInformationByHandle(_handle(fd), END_OF_FILE_INFO, ctypes.byref(end), ctypes.sizeof(end))


def rename(name: str, to: str, *, src_dir_fd: int | None = None, dst_dir_fd: int | None = None) -> None:
    """Rename a file, and replace the file `to`. Windows replaces no open file, so this fails while any process has `to`
    open, even this one."""
    source, target = _path(name, src_dir_fd), _path(to, dst_dir_fd)
    try:
        with _noticing_holders(target, SHARING_VIOLATION, ACCESS_DENIED):
            os.replace(source, target)
    except FileHeld:
        if os.access(target, os.F_OK) and not os.access(target, os.W_OK):
            raise PermissionError(errno.EACCES, "the file is read-only", target.removeprefix(EXTENDED)) from None
        _require_right_to_delete(source, target)
        raise


def unlink(name: str, *, dir_fd: int | None = None) -> None:
    path = _path(name, dir_fd)
    _remove(path, os.path.dirname(path) if dir_fd is None else _folders[dir_fd].root)


def rmdir(name: str, *, dir_fd: int) -> None:
    if os.listdir(_path(name, dir_fd)):
        raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY), name)
    unlink(name, dir_fd=dir_fd)


def link(name: str, to: str, *, src_dir_fd: int, dst_dir_fd: int, follow_symlinks: bool) -> None:
    assert not follow_symlinks
    os.link(_path(name, src_dir_fd), _path(to, dst_dir_fd))


def mkdir(name: str, mode: int, *, dir_fd: int) -> None:
    os.mkdir(_path(name, dir_fd))


def listdir(fd: int) -> list[str]:
    return os.listdir(_folders[fd].path)


def stat(name: str, *, dir_fd: int, follow_symlinks: bool) -> os.stat_result:
    return os.stat(_path(name, dir_fd), follow_symlinks=follow_symlinks)


def statvfs(folder: str | int) -> Space:
    usage = shutil.disk_usage(_folders[folder].path if isinstance(folder, int) else folder)
    return Space(f_blocks=usage.total, f_bavail=usage.free)


# The calls that `os` does not have -------------------------------------------------------------------------------


def lock(fd: int, *, is_shared: bool = False) -> None:
    flags = LOCK_WITHOUT_WAITING if is_shared else LOCK_WITHOUT_WAITING | LOCK_EXCLUSIVELY
    try:
        api.LockFileEx(_handle(fd), flags, 0, 1, 0, ctypes.byref(api.Overlapped(position=LOCKED_BYTE)))
    except OSError as error:
        if error.winerror == LOCK_VIOLATION:
            raise BlockingIOError(errno.EAGAIN, "the file is locked") from None
        raise


def remove_tree(path: str) -> None:
    """Remove a folder with its contents. Files that are still open, such as the log of this process, are moved out of
    it, and vanish when they are closed."""
    shutil.rmtree(path, ignore_errors=True)
    root = _path(path, None)
    for folder, _, names in os.walk(root):
        for name in names:
            with suppress(OSError):
                _remove(os.path.join(folder, name), os.path.dirname(root))
    shutil.rmtree(root, ignore_errors=True)


def sync_file(fd: int, /) -> None:
    """Windows performs the calls on one handle in turn. So a sync uses a second handle, and delays no append."""
    try:
        second = api.ReOpenFile(_handle(fd), _winapi.GENERIC_WRITE, SHARE_ALL, 0)
    except OSError:  # A deleted file cannot be opened again.
        api.FlushFileBuffers(_handle(fd))
    else:
        _flush_and_close(second)


def sync_folder(fd: int, /) -> None:
    """Sync a folder through a handle that may write. Raises `FileHeld` if another program forbids such a handle."""
    path = _folders[fd].path
    try:
        with _noticing_holders(path, SHARING_VIOLATION):
            handle = api.CreateFile(path, READ_AND_WRITE, SHARE_ALL, None, OPEN_EXISTING, BACKUP_SEMANTICS, None)
        _flush_and_close(handle)
    except FileNotFoundError:
        return  # It was removed meanwhile; the sync of its parent makes that durable.
    except OSError as error:
        if error.winerror not in NO_FOLDER_SYNC:
            raise


# Details ---------------------------------------------------------------------------------------------------------

_handle = msvcrt.get_osfhandle


def _path(name: str, dir_fd: int | None) -> str:
    """Return the extended form of a path, in which Windows gives no meaning to `/`, to `.` and to names like `con`."""
    if dir_fd is not None:
        folder = _folders[dir_fd].path
        return folder if name == "." else os.path.join(folder, name.replace("/", "\\"))
    absolute = os.path.abspath(name)
    if absolute.startswith((EXTENDED, "\\\\.\\")):
        return absolute
    return f"{EXTENDED}UNC{absolute[1:]}" if absolute.startswith("\\\\") else EXTENDED + absolute


def _refuse_link(path: str) -> None:
    with suppress(FileNotFoundError):
        if os.lstat(path).st_reparse_tag & NAME_SURROGATE:
            raise OSError(errno.ELOOP, "it is a link", path)


def _disposition(flags: int) -> int:
    if not flags & os.O_CREAT:
        return OPEN_EXISTING
    if flags & os.O_EXCL:
        return CREATE_NEW
    return CREATE_ALWAYS if flags & os.O_TRUNC else OPEN_ALWAYS


def _open(path: str, access: int, disposition: int, attributes: int, flags: int) -> int:
    with _noticing_holders(path, SHARING_VIOLATION, USER_MAPPED_FILE):
        handle = api.CreateFile(path, access, SHARE_ALL, None, disposition, attributes, None)
    try:
        return msvcrt.open_osfhandle(handle, flags | os.O_NOINHERIT)
    except OSError:
        _winapi.CloseHandle(handle)
        raise


def _remove(path: str, root: str) -> None:
    """Move a file or an empty folder into `root`, and delete it there. If that second step fails, the next start of a
    node repeats it, because the name is a temporary one (`broker/storage/files.py`)."""
    moved = os.path.join(root, f".removed-{os.urandom(8).hex()}.odradek.tmp")
    try:
        with _noticing_holders(path, SHARING_VIOLATION, ACCESS_DENIED):
            os.rename(path, moved)
    except FileHeld:
        _require_right_to_delete(path)
        raise
    with suppress(OSError):
        if is_dir(moved):
            os.rmdir(moved)
        else:
            os.unlink(moved)


def _require_right_to_delete(*paths: str) -> None:
    """Raise PermissionError if this user may not delete one of these files, which a rename needs too. A rename reports
    that with the same code as another program's handle, but waiting would not help."""
    for path in paths:
        try:
            _winapi.CloseHandle(api.CreateFile(path, DELETE, SHARE_ALL, None, OPEN_EXISTING, BACKUP_SEMANTICS, None))
        except OSError as error:
            # A file that is deleted but still open denies access too. `os.access` no longer finds such a file.
            if error.winerror == ACCESS_DENIED and os.access(path, os.F_OK):
                raise PermissionError(errno.EACCES, error.strerror, path.removeprefix(EXTENDED)) from None


def _flush_and_close(handle: int) -> None:
    try:
        api.FlushFileBuffers(handle)
    finally:
        _winapi.CloseHandle(handle)


@contextmanager
def _noticing_holders(path: str, *codes: int) -> Iterator[None]:
    """Turn these errors of Windows into `FileHeld`."""
    try:
        yield
    except OSError as error:
        if error.winerror in codes:
            raise FileHeld(errno.EBUSY, "another program holds the file", path.removeprefix(EXTENDED)) from None
        raise
