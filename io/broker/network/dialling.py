"""This module opens connections to other nodes, without blocking the broker's event loop on a name lookup or on
`connect`.

Invariant: unless it is cancelled, each attempt ends once and within its time, with a connected socket or with the
reason for the failure.
"""

import socket
from collections import deque
from collections.abc import Callable, Sequence
from errno import EADDRNOTAVAIL, EAFNOSUPPORT, ECONNREFUSED, ENETUNREACH, ENOTCONN, ETIMEDOUT
from typing import Any, Final

import trio

from odradek.core.cluster.host_names import HostNames
from odradek.core.effects import Dial
from odradek.core.limits import Limits
from odradek.core.types import MS, ConnId, Instant
from odradek.io.base.system import Poller, system

HostAddress = tuple[int, Any]
"""An address family, and a socket address of that family."""

LOOK_UP_THREADS_MAX: Final = 64
LOOK_UP_S_MAX: Final = 60
"""A look-up that takes longer counts as failed, so that its name can be looked up again."""
OLD_ADDRESSES_DIVISOR: Final = 3
"""Addresses that are not freshly resolved get only this fraction of the time for connecting. Their node may have moved,
and the next look-up may find it."""
UNUSABLE_HERE: Final = frozenset({EADDRNOTAVAIL, EAFNOSUPPORT, ENETUNREACH})
"""The errors for an address that this machine cannot use at all, such as one of IPv6 where that is turned off."""


class Attempt:
    """An `Attempt` connects to one host, by trying its addresses one after the other. `by` is the deadline of the whole
    attempt, and `until` is the deadline for the current address."""

    __slots__ = ("addresses", "by", "dial", "errors", "is_fresh", "sock", "until", "why")

    def __init__(self, dial: Dial, by: Instant) -> None:
        self.dial = dial
        self.by = self.until = by
        self.addresses: deque[HostAddress] = deque()
        """The addresses that have not been tried yet."""
        self.is_fresh = False
        """Whether the addresses were freshly resolved, or needed no look-up."""
        self.errors: set[int | None] = set()
        """The error numbers with which addresses have failed."""
        self.sock: socket.socket | None = None
        self.why = "the name has no address"
        """The reason for the most recent failure."""

    def address_failed(self, error: OSError) -> None:
        self.errors.add(error.errno)
        self.why = error.strerror or str(error)

    @property
    def was_refused(self) -> bool:
        """Whether all usable addresses have refused the connection, and were fresh (see `events.Closed`)."""
        return self.is_fresh and not self.addresses and self.errors - UNUSABLE_HERE == {ECONNREFUSED}


class Dialler:
    """This class holds a node's connection attempts to other nodes that are in progress.

    When a host name has been resolved, it calls `ring()` to wake the broker's event loop, which then calls `collect`.
    When an attempt ends, it calls `made(dial, sock, peer, now)` or `failed(dial, why, was_refused)`; the socket is then
    no longer in the poller.
    """

    def __init__(
        self,
        poller: Poller,
        limits: Limits,
        ring: Callable[[], None],
        made: Callable[[Dial, socket.socket, tuple[str, int], Instant], None],
        failed: Callable[[Dial, str, bool], None],
        log: Callable[..., None],
    ) -> None:
        self.poller = poller
        self.ms_max = limits.dial_ms_max
        self.ring = ring
        self.made = made
        self.failed = failed
        self.attempts: dict[ConnId, Attempt] = {}
        self.by_fd: dict[int, Attempt] = {}
        self.found: deque[tuple[str, list[HostAddress], str]] = deque()
        """The finished look-ups that wait for `collect`, each with its host name, its addresses and its error."""
        self._names: HostNames[HostAddress] = HostNames(limits, self._begin_look_up, self._resolved, log)
        self._look_ups: set[trio.CancelScope] = set()
        self._threads = trio.CapacityLimiter(LOOK_UP_THREADS_MAX)

    def begin(self, dial: Dial, now: Instant) -> None:
        """Start a connection attempt. An IP address is connected to at once; a host name is first resolved in a
        thread."""
        self.attempts[dial.conn] = Attempt(dial, now + self.ms_max * MS)
        if not 0 < dial.port < 65536:
            self._resolved(dial, (), is_fresh=False, now=now)
            return
        addresses, _ = _addresses(dial.host, socket.AI_NUMERICHOST)
        if addresses:
            self._resolved(dial, addresses, is_fresh=True, now=now)
        else:
            self._names.resolve(dial, now)

    def _begin_look_up(self, host: str) -> None:
        scope = trio.move_on_after(LOOK_UP_S_MAX)
        self._look_ups.add(scope)
        trio.lowlevel.spawn_system_task(self._look_up, host, scope)

    async def _look_up(self, host: str, scope: trio.CancelScope) -> None:
        result: tuple[list[HostAddress], str] = ([], f"no result after {LOOK_UP_S_MAX} s")
        with scope:
            result = await trio.to_thread.run_sync(_addresses, host, 0, abandon_on_cancel=True, limiter=self._threads)
        if scope in self._look_ups:  # Otherwise the dialler was closed.
            self._look_ups.remove(scope)
            self.found.append((host, *result))
            self.ring()

    def collect(self, now: Instant) -> None:
        """Continue the connection attempts whose host names have been looked up."""
        while self.found:
            self._names.look_up_ended(*self.found.popleft(), now)

    def _resolved(self, dial: Dial, addresses: Sequence[HostAddress], is_fresh: bool, now: Instant) -> None:
        attempt = self.attempts[dial.conn]
        attempt.addresses.extend((family, (ip, port or dial.port, *scope)) for family, (ip, port, *scope) in addresses)
        attempt.is_fresh = is_fresh
        if not is_fresh:
            attempt.by = min(attempt.by, now + self.ms_max * MS // OLD_ADDRESSES_DIVISOR)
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
            attempt.address_failed(error)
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
                attempt.address_failed(error)
                continue
            sock.settimeout(0)  # Non-blocking.
            code = sock.connect_ex(address)
            if code in (0, system.CONNECTING):
                attempt.sock = sock
                attempt.until = now + (attempt.by - now) // (len(attempt.addresses) + 1)
                self.by_fd[sock.fileno()] = attempt
                self.poller.register(sock.fileno(), system.WRITE)
                return
            attempt.address_failed(system.socket_error(code))
            sock.close()
        del self.attempts[attempt.dial.conn]
        self.failed(attempt.dial, attempt.why, attempt.was_refused)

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
        self._names.cancel(conn)
        if attempt.sock is not None:
            self._detach_socket(attempt).close()
        return True

    @property
    def deadline(self) -> Instant | None:
        """When `expire` must be called next; None for never."""
        times = [self._names.deadline, *(attempt.until for attempt in self.by_fd.values())]
        return min((time for time in times if time is not None), default=None)

    def expire(self, now: Instant) -> None:
        """Try the next address where the current one has timed out, and end the attempts whose time is over."""
        if not self.attempts:
            return
        self._names.expire(now)
        for attempt in [attempt for attempt in self.by_fd.values() if attempt.until <= now]:
            attempt.address_failed(OSError(ETIMEDOUT, "no answer in time"))
            self._detach_socket(attempt).close()
            self._try_next_address(attempt, now)

    def close(self) -> None:
        """Cancel everything, without calling `failed`."""
        for conn in list(self.attempts):
            self.give_up(conn)
        while self._look_ups:
            self._look_ups.pop().cancel()


def _addresses(host: str, flags: int) -> tuple[list[HostAddress], str]:
    """Return the addresses of a host, with the port 0. If it has none, the second value says why."""
    try:
        entries = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM, flags=flags)
    except (OSError, ValueError) as error:  # The name is unknown or invalid, or the resolver fails.
        return [], str(error)
    return [(family, address) for family, _, _, _, address in entries], ""


def _peer(sock: socket.socket) -> tuple[str, int]:
    """Return the peer address of a connecting socket. Raises OSError with the reason if the connection failed, or with
    ENOTCONN while it is still being opened."""
    code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if code:
        raise system.socket_error(code)
    peer = sock.getpeername()
    if peer == sock.getsockname():
        # No process listens there, and the system gave this port to this very socket.
        raise OSError(ECONNREFUSED, "the socket connected to itself")
    return str(peer[0]), int(peer[1])
