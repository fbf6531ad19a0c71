"""This module opens connections to other nodes, without blocking the broker's event loop on a name lookup or on
`connect`.

Invariant: unless it is cancelled, each attempt ends once and within its time, with a connected socket or with the
reason for the failure.
"""

import contextlib
import os
import socket
from collections import deque
from collections.abc import Callable
from errno import ECONNREFUSED, EINPROGRESS, ENOTCONN
from typing import Any

import trio

from odradek.core.effects import Dial
from odradek.core.types import MS, ConnId, Instant
from odradek.io.base.system import Poller, system

ResolvedAddresses = list[tuple[int, Any]]
"""The addresses to try for one connection, as (address family, socket address) pairs."""


class Attempt:
    """An `Attempt` connects to one host, by trying its addresses one after the other. `by` is the deadline of the whole
    attempt, and `until` is the deadline for the current address."""

    __slots__ = ("addresses", "by", "dial", "lookup", "sock", "until", "why")

    def __init__(self, dial: Dial, by: Instant) -> None:
        self.dial = dial
        self.by = self.until = by
        self.addresses: deque[tuple[int, Any]] = deque()
        self.lookup = trio.CancelScope()
        self.sock: socket.socket | None = None
        self.why = "the name has no address"
        """The reason for the most recent failure."""


class Dialler:
    """This class holds a node's connection attempts to other nodes that are in progress.

    When a host name has been resolved, it calls `ring()` to wake the broker's event loop, which then calls `collect`.
    When an attempt ends, it calls `made(dial, sock, peer, now)` or `failed(dial, why)`; the socket is then no longer in
    the poller.
    """

    def __init__(
        self,
        poller: Poller,
        ms_max: int,
        ring: Callable[[], None],
        made: Callable[[Dial, socket.socket, tuple[str, int], Instant], None],
        failed: Callable[[Dial, str], None],
    ) -> None:
        self.poller = poller
        self.ms_max = ms_max
        self.ring = ring
        self.made = made
        self.failed = failed
        self.attempts: dict[ConnId, Attempt] = {}
        self.by_fd: dict[int, Attempt] = {}
        self.found: deque[tuple[Attempt, ResolvedAddresses]] = deque()
        """Finished name lookups that wait for `collect`."""

    def begin(self, dial: Dial, now: Instant) -> None:
        """Start a connection attempt. An IP address is connected to at once; a host name is first resolved in a
        thread."""
        attempt = self.attempts[dial.conn] = Attempt(dial, now + self.ms_max * MS)
        attempt.addresses.extend(_addresses(dial.host, dial.port, socket.AI_NUMERICHOST))
        if attempt.addresses:
            self._try_next_address(attempt, now)
        else:
            trio.lowlevel.spawn_system_task(self._look_up, attempt)

    async def _look_up(self, attempt: Attempt) -> None:
        addresses: ResolvedAddresses = []
        with attempt.lookup:
            addresses = await trio.to_thread.run_sync(
                _addresses, attempt.dial.host, attempt.dial.port, 0, abandon_on_cancel=True
            )
        if self.attempts.get(attempt.dial.conn) is attempt:
            self.found.append((attempt, addresses))
            self.ring()

    def collect(self, now: Instant) -> None:
        """Continue the connection attempts whose host names have been resolved."""
        while self.found:
            attempt, addresses = self.found.popleft()
            if self.attempts.get(attempt.dial.conn) is attempt:
                attempt.addresses.extend(addresses)
                self._try_next_address(attempt, now)

    def ready(self, fd: int, now: Instant) -> None:
        """Handle a socket that has connected, or has failed to connect."""
        attempt = self.by_fd[fd]
        assert attempt.sock is not None
        try:
            peer = _peer(attempt.sock)
        except OSError as error:
            if error.errno == ENOTCONN:
                return  # The event was for an earlier socket with this descriptor.
            attempt.why = error.strerror or "refused"
            self._detach_socket(attempt).close()
            self._try_next_address(attempt, now)
            return
        del self.attempts[attempt.dial.conn]
        self.made(attempt.dial, self._detach_socket(attempt), peer, now)

    def _try_next_address(self, attempt: Attempt, now: Instant) -> None:
        """Try the next address; each gets an equal share of the remaining time."""
        while attempt.addresses and now < attempt.by:
            family, address = attempt.addresses.popleft()
            try:
                sock = socket.socket(family, socket.SOCK_STREAM)
            except OSError as error:
                attempt.why = error.strerror or "no socket"
                continue
            sock.setblocking(False)
            code = sock.connect_ex(address)
            if code in (0, EINPROGRESS):
                attempt.sock = sock
                attempt.until = now + (attempt.by - now) // (len(attempt.addresses) + 1)
                self.by_fd[sock.fileno()] = attempt
                self.poller.register(sock.fileno(), system.WRITE)
                return
            attempt.why = os.strerror(code)
            sock.close()
        del self.attempts[attempt.dial.conn]
        self.failed(attempt.dial, attempt.why)

    def _detach_socket(self, attempt: Attempt) -> socket.socket:
        """Take the attempt's socket out of the poller, and return it."""
        sock, attempt.sock = attempt.sock, None
        assert sock is not None
        del self.by_fd[sock.fileno()]
        self.poller.unregister(sock.fileno())
        return sock

    def give_up(self, conn: ConnId) -> bool:
        """Cancel the attempt to open the connection `conn`. Returns False if there is no such attempt."""
        attempt = self.attempts.pop(conn, None)
        if attempt is None:
            return False
        attempt.lookup.cancel()
        if attempt.sock is not None:
            self._detach_socket(attempt).close()
        return True

    @property
    def deadline(self) -> Instant | None:
        """When `expire` must be called next; None for never."""
        return min((attempt.until for attempt in self.attempts.values()), default=None)

    def expire(self, now: Instant) -> None:
        """Try the next address where the current one has timed out, and end the attempts whose time is over."""
        for attempt in [attempt for attempt in self.attempts.values() if attempt.until <= now]:
            attempt.why = "no answer in time"
            if attempt.sock is not None:
                self._detach_socket(attempt).close()
                self._try_next_address(attempt, now)
            else:
                attempt.lookup.cancel()
                del self.attempts[attempt.dial.conn]
                self.failed(attempt.dial, "the name was not found in time")

    def close(self) -> None:
        """Cancel everything, without calling `failed`."""
        for conn in list(self.attempts):
            self.give_up(conn)


def _addresses(host: str, port: int, flags: int) -> ResolvedAddresses:
    """The addresses of a host and port; empty if there are none."""
    if not 0 < port < 65536:
        return []
    with contextlib.suppress(OSError, ValueError):  # The name is unknown or invalid.
        entries = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags)
        return [(family, address) for family, _, _, _, address in entries]
    return []


def _peer(sock: socket.socket) -> tuple[str, int]:
    """Return the peer address of a connecting socket. Raises OSError with the reason if the connection failed, or with
    ENOTCONN while it is still being opened."""
    code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if code:
        raise OSError(code, os.strerror(code))
    peer = sock.getpeername()
    if peer == sock.getsockname():
        # No process listens there, and the system gave this port to this very socket.
        raise OSError(ECONNREFUSED, "the socket connected to itself")
    return str(peer[0]), int(peer[1])
