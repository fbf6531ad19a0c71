"""This module implements `system.System` for Windows."""

import contextlib
import ctypes
import errno
import math
import socket
import sys
import time
from typing import TYPE_CHECKING

from odradek.io.base import ports
from odradek.io.base.file_calls import patiently
from odradek.io.base.windows import api, files

if TYPE_CHECKING:
    from odradek.io.base.system import Poller as AnyPoller

assert sys.platform == "win32"

READ = 0x100
WRITE = 0x10
BROKEN = 0
FAILED_OR_HUNG_UP = 0x3
CONNECTING = errno.EWOULDBLOCK
HAS_SENDMSG = False

FILES_MAX = 8_192
"""The C runtime has this many descriptors."""

PIECE_BYTES = 256 * 1024
TIME_OF_DAY_INFORMATION = 3


class Poller:
    """This `Poller` uses WSAPoll, because Python's `select` takes only 512 sockets. It reports nothing about a socket
    that waits for no event, not even an error."""

    def __init__(self) -> None:
        self._wanted: dict[int, int] = {}
        """The events that each socket waits for."""
        self._descriptors: ctypes.Array[api.PollDescriptor] | None = None
        """`_wanted` as the argument of WSAPoll; None after a change."""

    def register(self, fd: int, events: int, /) -> None:
        self.unregister(fd)
        if events:
            self._wanted[fd] = events

    modify = register

    def unregister(self, fd: int, /) -> None:
        self._wanted.pop(fd, None)
        self._descriptors = None

    def poll(self, timeout: float, /) -> list[tuple[int, int]]:
        if self._descriptors is None:
            entries = [api.PollDescriptor(fd, events) for fd, events in self._wanted.items()]
            self._descriptors = (api.PollDescriptor * len(entries))(*entries)
        if not api.WSAPoll(self._descriptors, len(self._descriptors), math.ceil(timeout * 1000)):
            return []
        return [
            (entry.socket, entry.wanted if entry.occurred & FAILED_OR_HUNG_UP else entry.occurred)
            for entry in self._descriptors
            if entry.occurred
        ]

    def close(self) -> None:
        self._wanted.clear()


class Bell:
    """This `Bell` is a pair of sockets, because the poller takes no pipe."""

    def __init__(self) -> None:
        self._reader, self._writer = socket.socketpair()
        self._reader.settimeout(0)  # Non-blocking.
        self._writer.settimeout(0)  # Non-blocking.
        self._writer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.fd = self._reader.fileno()

    def ring(self) -> None:
        with contextlib.suppress(BlockingIOError):  # The buffer is full, so the hub wakes anyway.
            self._writer.send(b"\0")

    def hear(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self._reader.recv(1 << 16)

    def close(self) -> None:
        self._reader.close()
        self._writer.close()


def poller() -> Poller:
    return Poller()


def bell() -> Bell:
    return Bell()


def close_polled(poller: AnyPoller, sock: socket.socket, /) -> None:
    """The number of a closed socket may soon be that of any other handle, so the poller must not keep it."""
    poller.unregister(sock.fileno())
    sock.close()


def reuse_address(sock: socket.socket, /) -> None:
    """Do nothing: that is the default. SO_REUSEADDR would let a second broker take the port of a running one.
    With any option, 127.0.0.1 can be bound while a program of the same user listens on all addresses."""


def socket_error(code: int, /) -> OSError:
    return ctypes.WinError(code)


sync_file = files.sync_file


def sync_directory(fd: int, /) -> None:
    patiently(lambda: files.sync_folder(fd), patience_s=math.inf)


def write_back(fd: int, at: int, size: int, /) -> None:
    """Do nothing: Windows has no call that writes back a part of a file."""


def start_write_back(fd: int, /) -> None:
    """Do nothing, like `write_back`."""


def drop_cached_pages(fd: int, /) -> None:
    """Do nothing: Windows has no call for that."""


def send_file(to: int, fd: int, at: int, size: int, /) -> int:
    data = files.pread(fd, min(size, PIECE_BYTES), at)
    sent: int = api.send(to, data, len(data), 0) if data else 0
    return sent


def unsent_bytes(sock: socket.socket, /) -> int:
    return 0


def unread_bytes(sock: socket.socket, /) -> int:
    try:
        return len(sock.recv(256 << 10, socket.MSG_PEEK))
    except OSError:
        return 0


def yield_processor() -> None:
    time.sleep(0)


def boot_id() -> str:
    """The time of the boot serves as its id, without the corrections that the clock has had since."""
    times = api.TimeOfDay()
    try:
        api.NtQuerySystemInformation(TIME_OF_DAY_INFORMATION, ctypes.byref(times), ctypes.sizeof(times), None)
    except OSError:
        return ""
    return f"{times.boot_time - times.boot_time_bias:x}"


def mount_id(path: str, /) -> str:
    return ""


def parent_end() -> None:
    return None


def raise_file_limit() -> int:
    return FILES_MAX


held_port = ports.held_by_udp
