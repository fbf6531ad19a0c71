"""This module declares the operations that differ between operating systems, and selects their implementation as
`system`.

With `file_calls.py`, `processes.py`, `signals.py`, `parent.py` and `private_sockets.py`, it forms the layer that knows
the systems.

Invariant: the code above this layer is the same on every system, except that it refuses what is not ported.
"""

import os
import select
import socket
import sys
from collections.abc import Callable
from typing import Protocol


class Poller(Protocol):
    """A `Poller` waits for descriptors, and reports each as long as it is ready. A socket that is still
    registered is closed with `System.close_polled`."""

    def register(self, fd: int, events: int, /) -> None: ...
    def modify(self, fd: int, events: int, /) -> None: ...
    def unregister(self, fd: int, /) -> None: ...
    def poll(self, timeout: float, /) -> list[tuple[int, int]]:
        """Return the descriptors that become ready within `timeout` seconds, each with its events. A descriptor may
        occur twice."""

    def close(self) -> None: ...


class Bell(Protocol):
    """A `Bell` wakes the broker's event loop (the hub) from any thread: `fd` is readable from `ring()` until
    `hear()`."""

    @property
    def fd(self) -> int: ...
    @property
    def ring(self) -> Callable[[], None]: ...
    @property
    def hear(self) -> Callable[[], object]: ...
    def close(self) -> None: ...


class System(Protocol):
    """The interface that each operating system implements."""

    READ: int
    WRITE: int
    BROKEN: int
    """The poller event for a failed descriptor. On a system without such an event, an error is reported as the event
    that the descriptor waits for: READ or WRITE."""
    CONNECTING: int
    """The result of `connect_ex` for a non-blocking socket that has begun to connect."""
    HAS_SENDMSG: bool

    def poller(self) -> Poller: ...

    def bell(self) -> Bell: ...

    def close_polled(self, poller: Poller, sock: socket.socket, /) -> None:
        """Close a socket, so that the poller no longer reports it."""

    def reuse_address(self, sock: socket.socket, /) -> None:
        """Let a socket bind to a port that only the closed connections of an earlier server still use."""

    def socket_error(self, code: int, /) -> OSError:
        """Return the exception for a result of `connect_ex`, or for a value of SO_ERROR."""

    def sync_file(self, fd: int, /) -> None:
        """Return when everything written to the file survives a power failure.  Raises OSError."""

    def sync_directory(self, fd: int, /) -> None:
        """Return when the entries of the directory survive a power failure. Raises OSError."""

    def write_back(self, fd: int, at: int, size: int, /) -> None:
        """Write this range of a file to the disk and wait for it, so that a later sync has less to do.

        This makes nothing durable, and may do nothing at all. Raises OSError if a write was lost; a later sync does not
        report that error again.
        """

    def start_write_back(self, fd: int, /) -> None:
        """Like `write_back` for the whole file, but without waiting for the disk."""

    def drop_cached_pages(self, fd: int, /) -> None:
        """Remove the clean pages of a file from the page cache, if the system can. Raises OSError."""

    def send_file(self, to: int, fd: int, at: int, size: int, /) -> int:
        """Send at most `size` bytes of the file `fd`, from position `at`, to the non-blocking socket `to`. Returns the
        number of bytes sent, or 0 at the end of the file.

        Raises OSError. If the error comes from the file and not from the socket, reading the file at `at` fails too.
        """

    def unsent_bytes(self, sock: socket.socket, /) -> int:
        """Return the bytes in the kernel's send queue that the peer has not acknowledged; 0 if that is unknown."""

    def unread_bytes(self, sock: socket.socket, /) -> int:
        """Return the bytes in the kernel's receive queue; 0 if that is unknown. Windows reports at most 256 KiB."""

    def yield_processor(self) -> None:
        """Let another thread that is ready run first."""

    def boot_id(self) -> str:
        """Identifies the current boot of the operating system; empty if unknown.  Containers on one machine have the
        same id, as they share its page cache."""

    def mount_id(self, path: str, /) -> str:
        """Identifies the mount of the volume that has `path`: the id changes when the volume is unmounted everywhere,
        and mounted again. It is the same in all containers, and empty if the file system does not show it."""

    def parent_end(self) -> int | None:
        """A descriptor that is readable when the parent process has ended; None if the system has none."""

    def raise_file_limit(self) -> int:
        """Raise the limit of open files for this process to the maximum; returns it."""

    def held_port(self) -> socket.socket:
        """Reserve a free port on 127.0.0.1, and return the socket that holds it.

        While the socket is open, the system assigns the port to no other process, but a server that binds this port
        number explicitly can listen on it.
        """


system: System
if sys.platform == "win32":
    from odradek.io.base.windows import system as system_windows

    system = system_windows
elif hasattr(select, "epoll") and hasattr(os, "eventfd"):
    from odradek.io.base import system_linux

    system = system_linux
else:
    from odradek.io.base import system_portable

    system = system_portable


def page_cache_id(path: str) -> str:
    """Return an id that changes when the system may have dropped unsynced writes below `path`: at a reboot and, as far
    as it can be seen, when the volume is mounted again. It is empty if unknown (see `events.Started.boot_id`)."""
    boot_id = system.boot_id()
    return f"{system.mount_id(path)}/{boot_id}" if boot_id else ""
