"""This module implements `system.System` for Linux, with the cheapest system calls: epoll, eventfd, pidfd, fdatasync,
sync_file_range and sendfile."""

import errno
import fcntl
import os
import resource
import select
import socket
import sys
import termios
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial

READ = select.EPOLLIN
WRITE = select.EPOLLOUT
BROKEN = select.EPOLLERR | select.EPOLLHUP
CONNECTING = errno.EINPROGRESS
HAS_SENDMSG = True

WRITE_ONLY = 2
"""The flag WRITE of sync_file_range."""

WRITE_AND_WAIT = 7
"""The flags WAIT_BEFORE, WRITE and WAIT_AFTER of sync_file_range, combined."""

NO_WRITE_BACK = (errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP, errno.EPERM, errno.ESPIPE)
"""The errors with which a file system or a sandbox refuses sync_file_range. No write is lost in these cases."""

sync_file = os.fdatasync
sync_directory = os.fsync
send_file = os.sendfile
yield_processor = os.sched_yield


def write_back(fd: int, at: int, size: int, /, flags: int = WRITE_AND_WAIT) -> None:
    call = _sync_file_range()
    if call is not None and (code := call(fd, at, size, flags)) and code not in NO_WRITE_BACK:
        raise OSError(code, os.strerror(code))


def drop_cached_pages(fd: int, /) -> None:
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


def start_write_back(fd: int, /) -> None:
    write_back(fd, 0, 0, WRITE_ONLY)  # The size 0 means up to the end of the file.


@cache
def _sync_file_range() -> Callable[[int, int, int, int], int] | None:
    """Return a wrapper of sync_file_range that returns 0 or an errno; None without ctypes, or if the C library lacks
    the call."""
    try:
        import ctypes  # noqa: PLC0415 - only a node that writes much needs it

        call = ctypes.CDLL(None, use_errno=True).sync_file_range
    except ImportError, OSError, AttributeError:
        return None
    call.argtypes = ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint
    return lambda fd, at, size, flags: ctypes.get_errno() if call(fd, at, size, flags) else 0


def poller() -> select.epoll:
    return select.epoll()


class Bell:
    """This `Bell` wakes the event loop through an eventfd. `ring` and `hear` are direct calls into C."""

    __slots__ = ("fd", "hear", "ring")

    def __init__(self) -> None:
        self.fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self.ring = partial(os.eventfd_write, self.fd, 1)
        self.hear = partial(os.eventfd_read, self.fd)

    def close(self) -> None:
        os.close(self.fd)


def bell() -> Bell:
    return Bell()


def close_polled(poller: object, sock: socket.socket, /) -> None:
    sock.close()  # The kernel removes it from the poller.


def reuse_address(sock: socket.socket, /) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def socket_error(code: int, /) -> OSError:
    return OSError(code, os.strerror(code))


def unsent_bytes(sock: socket.socket, /) -> int:
    try:
        return int.from_bytes(fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)), sys.byteorder)  # SIOCOUTQ in tcp(7).
    except OSError:
        return 0


def unread_bytes(sock: socket.socket, /) -> int:
    try:
        return int.from_bytes(fcntl.ioctl(sock, termios.FIONREAD, bytes(4)), sys.byteorder)
    except OSError:
        return 0


def boot_id() -> str:
    try:
        with open("/proc/sys/kernel/random/boot_id", encoding="ascii") as file:
            return file.read().strip()
    except OSError:
        return ""


def mount_id(path: str, /) -> str:
    """ext4, XFS and F2FS make a folder in sysfs whenever they load a volume, and sysfs gives each folder a new inode
    number. The kernel's own mount ids would not do: they differ in each container, although the page cache is one."""
    with suppress(OSError):
        number = os.stat(path).st_dev
        device = os.path.basename(os.readlink(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}"))
        for file_system in ("ext4", "xfs", "f2fs"):
            with suppress(FileNotFoundError):
                return str(os.stat(f"/sys/fs/{file_system}/{device}").st_ino)
    return ""


def parent_end() -> int | None:
    """Return a pidfd of the parent process, or None if there is none. It needs Linux 5.3, also when Python is built,
    and WSL 1 and some sandboxes refuse the call."""
    try:
        return os.pidfd_open(os.getppid()) if hasattr(os, "pidfd_open") else None
    except OSError:
        return None


def raise_file_limit() -> int:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    return hard


def held_port() -> socket.socket:
    """Reserve a free port with a socket that is bound with SO_REUSEADDR and never listens. A server with the same
    option can still bind to the port and listen."""
    sock = socket.socket()
    reuse_address(sock)
    sock.bind(("127.0.0.1", 0))
    return sock
