"""This module implements `system.System` for macOS, with calls that all Unix systems have. Only F_FULLFSYNC, SO_NWRITE
and the id of a boot are specific to macOS."""

import contextlib
import errno
import fcntl
import os
import resource
import selectors
import socket
import subprocess
import sys
import termios

from odradek.io.base.ports import held_by_udp

READ = selectors.EVENT_READ
WRITE = selectors.EVENT_WRITE
BROKEN = 0
CONNECTING = errno.EINPROGRESS
HAS_SENDMSG = True

FULL_SYNC = getattr(fcntl, "F_FULLFSYNC", None)
"""macOS's call that also flushes the cache of the disk, which its fsync does not (fsync(2), fcntl(2))."""

NO_FULL_SYNC = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)
"""The errors of F_FULLFSYNC on a file system that does not support it, such as a network file system."""

FILES_MAX = 10_240
"""The value of OPEN_MAX on macOS, which accepts no higher limit of open files if the hard limit is infinite
(setrlimit(2))."""

SO_NWRITE = 0x1024
"""macOS's socket option for the length of the send queue (getsockopt(2)). Python has no name for it."""

BOOT_ID = ("/usr/sbin/sysctl", "-n", "kern.bootsessionuuid")

PIECE_BYTES = 256 * 1024
BLOCK_BYTES = 4096


class Poller:
    """This `Poller` uses the default selector, which is a kqueue on macOS. It reports nothing about a descriptor that
    waits for no event, not even an error."""

    def __init__(self) -> None:
        self.selector = selectors.DefaultSelector()
        self.fds = self.selector.get_map()

    def register(self, fd: int, events: int, /) -> None:
        """Set the events that a descriptor waits for. An earlier entry is removed first: it may belong to a closed
        socket with the same number, which the system has removed by itself."""
        self.unregister(fd)
        if events:
            self.selector.register(fd, events)

    modify = register

    def unregister(self, fd: int, /) -> None:
        if fd in self.fds:
            self.selector.unregister(fd)

    def poll(self, timeout: float, /) -> list[tuple[int, int]]:
        return [(key.fd, events) for key, events in self.selector.select(timeout)]

    def close(self) -> None:
        self.selector.close()


class Bell:
    """This `Bell` is a pipe: `ring` writes a byte, and `hear` reads what was written."""

    def __init__(self) -> None:
        self.fd, self.end = os.pipe()
        os.set_blocking(self.fd, False)
        os.set_blocking(self.end, False)

    def ring(self) -> None:
        with contextlib.suppress(BlockingIOError):  # The pipe is full, so the hub wakes anyway.
            os.write(self.end, b"\0")

    def hear(self) -> None:
        os.read(self.fd, 1 << 16)

    def close(self) -> None:
        os.close(self.fd)
        os.close(self.end)


def poller() -> Poller:
    return Poller()


def bell() -> Bell:
    return Bell()


def close_polled(poller: object, sock: socket.socket, /) -> None:
    sock.close()  # The kernel removes it from the poller.


def reuse_address(sock: socket.socket, /) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def socket_error(code: int, /) -> OSError:
    return OSError(code, os.strerror(code))


def sync_file(fd: int, /) -> None:
    """Make a file durable with F_FULLFSYNC, or with fsync where that is not supported."""
    if FULL_SYNC is not None:
        try:
            fcntl.fcntl(fd, FULL_SYNC)
            return
        except OSError as error:
            if error.errno not in NO_FULL_SYNC:
                raise
    os.fsync(fd)


sync_directory = sync_file


def write_back(fd: int, at: int, size: int, /) -> None:
    """Do nothing: POSIX has no call that writes back a part of a file."""


def start_write_back(fd: int, /) -> None:
    """Do nothing, like `write_back`."""


def drop_cached_pages(fd: int, /) -> None:
    """Do nothing on a system without `posix_fadvise`, such as macOS."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


def send_file(to: int, fd: int, at: int, size: int, /) -> int:
    """Read a piece of the file and write it to the socket. sendfile is not used: if it is interrupted, Python on macOS
    does not report how much was sent."""
    size = min(size, PIECE_BYTES)
    try:
        data = os.pread(fd, size, at)
    except OSError:
        data = os.pread(fd, min(size, BLOCK_BYTES - at % BLOCK_BYTES), at)  # There may be good blocks before a bad one.
    return os.write(to, data) if data else 0


def unsent_bytes(sock: socket.socket, /) -> int:
    try:
        return sock.getsockopt(socket.SOL_SOCKET, SO_NWRITE)
    except OSError:
        return 0


def unread_bytes(sock: socket.socket, /) -> int:
    try:
        return int.from_bytes(fcntl.ioctl(sock, termios.FIONREAD, bytes(4)), sys.byteorder)
    except OSError:
        return 0


def boot_id() -> str:
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        return subprocess.run(BOOT_ID, capture_output=True, text=True, check=True, timeout=5).stdout.strip()
    return ""


def mount_id(path: str, /) -> str:
    return ""


def parent_end() -> None:
    return None


def raise_file_limit() -> int:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = FILES_MAX if hard == resource.RLIM_INFINITY else min(hard, FILES_MAX)
    if soft < limit:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
        except OSError, ValueError:  # kern.maxfilesperproc is lower.
            return soft
    return limit


yield_processor = os.sched_yield
held_port = held_by_udp
