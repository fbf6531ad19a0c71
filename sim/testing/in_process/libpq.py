"""This module puts the sockets of libpq, PostgreSQL's client library in C, on the simulated network.

It overwrites the library's imports, as `librdkafka/elf.py` describes, and shares most replacements with librdkafka. The
others are here: unlike librdkafka, libpq also blocks on sockets, and does so in threads of the application.
"""

import ctypes
import errno
import fcntl
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import c_char_p, c_int, c_long, c_size_t, c_ssize_t, c_uint, c_void_p
from functools import cache
from typing import Any, Final

from odradek.sim.testing.in_process.librdkafka import (
    clocks,  # noqa: F401 - they register replacements
    sockets,
)
from odradek.sim.testing.in_process.librdkafka.callbacks import REPLACEMENTS, c_function, libc, native, wait_in_c
from odradek.sim.testing.in_process.librdkafka.elf import SharedLibrary
from odradek.sim.testing.network.addresses import Network
from odradek.sim.testing.network.scheduler import current
from odradek.sim.testing.network.sockets import FIRST_DESCRIPTOR, READ, SimulatedSocket

SHARED_WITH_LIBRDKAFKA: Final = "getaddrinfo freeaddrinfo getnameinfo getsockopt setsockopt send gettimeofday time"
MUTEX_RETRY_S: Final = 0.001


def redirect(libpq_function: object, psycopg2_function: object | None) -> None:
    """Redirect the imports of the libraries that contain these functions. Raises UnsupportedBuild."""
    _overwrite(libpq_function, {name: REPLACEMENTS[name] for name in SHARED_WITH_LIBRDKAFKA.split()} | _OWN)
    if psycopg2_function is not None:
        _overwrite(psycopg2_function, {"pthread_mutex_lock": _LOCK_MUTEX})


def _overwrite(function: object, replacements: dict[str, Any]) -> None:
    library = SharedLibrary(function)
    for slot in library.slots:
        if slot.imported and slot.function in replacements:
            library.redirect(slot, ctypes.cast(replacements[slot.function], c_void_p).value or 0)


@contextmanager
def _inside_libpq() -> Iterator[None]:
    """Defer the signal handlers of the calling thread during this block, in which it is inside libpq. As in a real
    process, a handler does not run until the thread is back in Python."""
    thread = current()
    thread.defers_interrupts = True
    try:
        yield
    finally:
        thread.defers_interrupts = False
        if thread.has_interrupts:
            thread.wake()


def _socket(descriptor: int) -> SimulatedSocket:
    if descriptor not in Network.active.sockets:
        raise OSError(errno.EBADF, os.strerror(errno.EBADF))
    return Network.active.sockets[descriptor]


def _open_socket(family: int, kind: int) -> int:
    opened = SimulatedSocket()
    opened.setblocking(not kind & socket.SOCK_NONBLOCK)
    return opened.fileno()


def _fcntl(descriptor: int, command: int, flags: int) -> int:
    if command == fcntl.F_SETFL:
        _socket(descriptor).setblocking(not flags & os.O_NONBLOCK)
    return 0


def _connect(descriptor: int, address: int) -> int:
    fields = sockets.SocketAddress.from_address(address)
    with _inside_libpq():
        if fields.family == socket.AF_UNIX:
            _socket(descriptor).connect(os.fsdecode(ctypes.string_at(address + sockets.SocketAddress.port.offset)))
        else:
            _socket(descriptor).connect((socket.inet_ntoa(bytes(fields.ip)), socket.ntohs(fields.port)))
    return 0


def _getsockname(descriptor: int, address: int, size: int) -> int:
    fields = sockets.SocketAddress(socket.AF_INET, socket.htons(_socket(descriptor).getsockname()[1]), (127, 0, 0, 1))
    ctypes.memmove(address, ctypes.byref(fields), ctypes.sizeof(fields))
    c_uint.from_address(size).value = ctypes.sizeof(fields)
    return 0


def _recv(descriptor: int, buffer: int, size: int) -> int:
    source = _socket(descriptor)
    if source.getblocking() and not source.events & READ:
        with _inside_libpq():
            source.recv(1, socket.MSG_PEEK)
    return sockets.read(descriptor, buffer, size)


def _poll(table: Any, count: int, timeout_ms: int) -> int:
    with _inside_libpq():
        return sockets.poll(table, count, timeout_ms)


def _close(descriptor: int) -> int:
    """Replace `close` for libpq: close a simulated socket, or a real file. libpq opens real files for large objects."""
    if descriptor < FIRST_DESCRIPTOR:
        os.close(descriptor)
    else:
        _socket(descriptor).close()
    return 0


def _getenv(name: bytes) -> int:
    """Replace `getenv` for libpq, so that each simulated process has its own PGHOST and other variables. PGGSSENCMODE
    is always "disable", because the simulated network has no Kerberos server."""
    value = "disable" if name == b"PGGSSENCMODE" else os.environ.get(os.fsdecode(name))
    return 0 if value is None else ctypes.addressof(_c_string(value))


@cache
def _c_string(text: str) -> ctypes.Array[ctypes.c_char]:
    return ctypes.create_string_buffer(os.fsencode(text))


def _lock_mutex(mutex: int) -> int:
    """Lock a pthread mutex, and wait for it on simulated time so that its holder can run. psycopg2 holds the mutex of a
    connection while it waits for the server, and threads may share a connection."""
    while libc.pthread_mutex_trylock(c_void_p(mutex)):
        wait_in_c(lambda: False, MUTEX_RETRY_S)
    return 0


def _replacement(function: Callable[..., int], result_type: Any, *argument_types: Any) -> Any:
    def checked(*arguments: object) -> int:
        if (lost := native(current()).exception) is not None:  # `c_function` had to take it away from the driver.
            raise Network.active.escapes.escaped(
                f"called libpq while {lost!r} was being raised, which is not simulated"
            )
        return function(*arguments)

    return c_function(checked, result_type, *argument_types)


_LOCK_MUTEX: Final = _replacement(_lock_mutex, c_int, c_void_p)
_OWN: Final = {
    "socket": _replacement(_open_socket, c_int, c_int, c_int),
    **dict.fromkeys(("fcntl", "fcntl64"), _replacement(_fcntl, c_int, c_int, c_int, c_int)),
    "connect": _replacement(_connect, c_int, c_int, c_void_p),
    "getsockname": _replacement(_getsockname, c_int, c_int, c_void_p, c_void_p),
    **dict.fromkeys(("recv", "__recv_chk"), _replacement(_recv, c_ssize_t, c_int, c_void_p, c_size_t)),
    **dict.fromkeys(
        ("poll", "__poll_chk"), _replacement(_poll, c_int, ctypes.POINTER(sockets.PollEntry), c_long, c_int)
    ),
    "close": _replacement(_close, c_int, c_int),
    "getenv": _replacement(_getenv, c_void_p, c_char_p),
}
