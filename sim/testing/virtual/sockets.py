"""This module gives an application sockets and a selector on the simulated network.

They behave as asyncio and blocking code expect of a TCP socket.

Invariant: no socket of the operating system is created. An address outside of the cluster is an escape (see `escapes`).
"""

import errno
import os
import selectors
import socket
from collections.abc import Callable, Iterable
from typing import Any, ClassVar, Final, Protocol

from odradek.sim.testing.virtual.threads import SimulatedProcess, SimulatedThread, current, scheduler
from odradek.sim.world.net import Conn, Net

FIRST_DESCRIPTOR: Final = 100_000
POLLS_MAX: Final = 200
"""A thread that polls this often without waiting gives up the baton, so that time passes."""
READ, WRITE = selectors.EVENT_READ, selectors.EVENT_WRITE
NEW, CONNECTING, OPEN, REFUSED, CLOSED = "new", "connecting", "open", "refused", "closed"


class Tap(Protocol):
    """A tap observes the bytes of one connection at the application's end."""

    def sent(self, data: bytes) -> None: ...

    def received(self, data: bytes) -> None: ...


class Network:
    """This class holds what all simulated sockets share. Calling `escaped` with a description ends the run."""

    active: ClassVar["Network"]

    def __init__(
        self, net: Net, tap: Callable[[SimulatedProcess, str], Tap], escaped: Callable[[str], BaseException]
    ) -> None:
        self.net = net
        self.tap = tap
        self.escaped = escaped
        self.sockets: dict[int, SimulatedSocket] = {}

    def check(self, host: object, port: object) -> None:
        """Raises unless a node has this name."""
        if not any(name == host for name, _ in self.net.listeners):
            raise self.escaped(f"connected to {host}:{port}, which is no node of the simulated cluster")


class SimulatedSocket:
    """This class replaces `socket.socket`."""

    def __init__(self, family: int = socket.AF_INET, type: int = socket.SOCK_STREAM, proto: int = 0) -> None:
        self.family, self.type, self.proto = family, type, proto
        self.state = NEW
        self.events = WRITE
        """What a selector would report now."""
        self.waiting: SimulatedThread | None = None
        self._network = Network.active
        self._process = current().process
        self._descriptor = FIRST_DESCRIPTOR + scheduler().number()
        self._network.sockets[self._descriptor] = self
        self._timeout_s: float | None = None
        self._buffer = bytearray()
        self._ended = False
        self._address: tuple[str, int] = ("", 0)
        self._conn: Conn | None = None
        self._tap: Tap | None = None
        self._twin: SimulatedSocket | None = None

    @classmethod
    def pair(cls, *kind: int) -> tuple["SimulatedSocket", "SimulatedSocket"]:
        """Stands for `socket.socketpair`."""
        first, second = cls(), cls()
        first._twin, second._twin = second, first
        first.state = second.state = OPEN
        return first, second

    def _update_events(self) -> None:
        """Selectors read `events` twenty times as often as it changes."""
        readable = self._buffer or self._ended or self.state == REFUSED
        self.events = (READ if readable else 0) | (0 if self.state == CONNECTING else WRITE)

    # The network's side (`net.End`) ------------------------------------------------------------------------------

    def arrived(self, conn: Conn | None, data: bytes) -> None:
        self._buffer += data
        self._changed()

    def broke(self, conn: Conn) -> None:
        self._ended = True
        self._changed()

    def _dialled(self, conn: Conn | None) -> None:
        if self._process.dead or self.state == CLOSED:
            if conn is not None:
                conn.close(by_server=False)
            return
        self._conn, self.state = conn, REFUSED if conn is None else OPEN
        self._changed()

    def _changed(self) -> None:
        self._update_events()
        if self.waiting is not None:
            self.waiting.wake()

    # The application's side --------------------------------------------------------------------------------------

    def connect_ex(self, address: tuple[str, int]) -> int:
        if self.state == NEW:
            self._network.check(*(address[:2] if isinstance(address, tuple) else (address, "")))
            self.state, self._address = CONNECTING, address[:2]
            self._update_events()
            self._tap = self._network.tap(self._process, address[0])
            self._network.net.dial(self._process.machine, *self._address, self, self._dialled)
        if self._timeout_s != 0:
            self._wait_for(WRITE)
        return {CONNECTING: errno.EINPROGRESS, OPEN: 0}.get(self.state, errno.ECONNREFUSED)

    def connect(self, address: tuple[str, int]) -> None:
        if code := self.connect_ex(address):
            raise OSError(code, os.strerror(code))

    def recv(self, size: int, flags: int = 0) -> bytes:
        self._wait_for(READ)
        data = bytes(self._buffer[:size])
        if not flags & socket.MSG_PEEK:
            del self._buffer[:size]
            self._update_events()
            if self._tap is not None:
                self._tap.received(data)
        return data

    def recv_into(self, buffer: Any, size: int = 0) -> int:
        data = self.recv(size or len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def send(self, data: Any, flags: int = 0) -> int:
        data = bytes(data)
        if self.state != OPEN or self._ended:
            raise OSError(errno.EPIPE, os.strerror(errno.EPIPE))
        if self._twin is not None:
            self._twin.arrived(None, data)
        elif self._conn is not None and self._tap is not None:
            self._tap.sent(data)
            self._conn.send(True, data)
        return len(data)

    def sendall(self, data: Any, flags: int = 0) -> None:
        self.send(data)

    def sendmsg(self, buffers: Iterable[Any]) -> int:
        return self.send(b"".join(buffers))

    def close(self) -> None:
        self.state = CLOSED
        self._update_events()
        self._network.sockets.pop(self._descriptor, None)
        if self._conn is not None and not self._process.dead:
            self._conn.close(by_server=False)

    def shutdown(self, how: int) -> None:
        """The connection ends with `close`."""

    def bind(self, address: object) -> None:
        raise self._network.escaped(f"bound a socket to {address}: a service cannot listen in the simulation")

    def fileno(self) -> int:
        return -1 if self.state == CLOSED else self._descriptor

    def getpeername(self) -> tuple[str, int]:
        return self._address

    def getsockname(self) -> tuple[str, int]:
        return self._process.machine, self._descriptor % 65_536

    def getsockopt(self, level: int, option: int) -> int:
        return errno.ECONNREFUSED if option == socket.SO_ERROR and self.state == REFUSED else 0

    def setsockopt(self, *option: object) -> None:
        """Options have no effect on the simulated network."""

    def setblocking(self, blocking: bool) -> None:
        self._timeout_s = None if blocking else 0

    def settimeout(self, seconds: float | None) -> None:
        self._timeout_s = seconds

    def gettimeout(self) -> float | None:
        return self._timeout_s

    def _wait_for(self, event: int) -> None:
        if self.events & event:
            return
        if self._timeout_s == 0:
            raise BlockingIOError(errno.EAGAIN, os.strerror(errno.EAGAIN))
        self.waiting = current()
        try:
            if not self.waiting.block_until(lambda: self.events & event, self._timeout_s):
                raise TimeoutError("timed out")
        finally:
            self.waiting = None

    def __hash__(self) -> int:
        return self._descriptor

    def __enter__(self) -> "SimulatedSocket":
        return self

    def __exit__(self, *error: object) -> None:
        self.close()


class SimulatedSelector(selectors._BaseSelectorImpl):
    """This class replaces `selectors.DefaultSelector`."""

    _polls = 0
    _fd_to_key: dict[int, selectors.SelectorKey]

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = self._ready()
        self._polls += 1
        if self._polls < POLLS_MAX and (ready or (timeout is not None and timeout <= 0)):
            return ready
        self._polls = 0
        sockets = Network.active.sockets
        watched, thread = [sockets[fd] for fd in self._fd_to_key if fd in sockets], current()
        for watched_socket in watched:
            watched_socket.waiting = thread
        try:
            thread.block(0 if ready else timeout)
        finally:
            for watched_socket in watched:
                watched_socket.waiting = None
        return self._ready()

    def _ready(self) -> list[tuple[selectors.SelectorKey, int]]:
        sockets, ready = Network.active.sockets, []
        for fd, key in self._fd_to_key.items():
            if fd in sockets:
                if events := sockets[fd].events & key.events:
                    ready.append((key, events))
            elif fd < FIRST_DESCRIPTOR:
                raise Network.active.escaped(f"waited for the file descriptor {fd} of the operating system")
        return ready


def getaddrinfo(host: str, port: int | str, *kind: object, **named: object) -> list[tuple[Any, ...]]:
    """Stands for `socket.getaddrinfo`: the address of a node is its name."""
    Network.active.check(host, port)
    return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, int(port)))]
