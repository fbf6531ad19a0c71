"""This module opens a blocking TCP connection to a host name, which may have several addresses.

An address that drops packets, as IPv6 behind a firewall does, must not use up the time of the others. So the next
address is tried after a short delay, while the earlier attempts go on, and the first connection wins (RFC 8305).

Invariant: every address is tried within the timeout, and only the returned socket stays open.
"""

import selectors
import socket
from collections import deque
from contextlib import suppress
from time import monotonic
from typing import Any

NEXT_ADDRESS_S = 0.25
"""The longest time for which an attempt runs before the next one begins."""

HostAddress = tuple[int, Any]
"""An address family, and a socket address of that family."""


def connect(address: tuple[str, int], timeout_s: float) -> socket.socket:
    """Return a socket that is connected to this host and port, and has the timeout `timeout_s`. Raises OSError, and
    UnicodeError for a host that cannot be a name."""
    entries = socket.getaddrinfo(*address, type=socket.SOCK_STREAM)
    if len(entries) == 1:
        return _connect_to_only_address(entries[0][0], entries[0][4], timeout_s)
    attempts = _Attempts([(family, host_address) for family, *_, host_address in entries])
    try:
        sock = attempts.first_connected(timeout_s)
    finally:
        attempts.close()
    sock.settimeout(timeout_s)
    return sock


def _connect_to_only_address(family: int, address: Any, timeout_s: float) -> socket.socket:
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.settimeout(timeout_s)
        sock.connect(address)
    except BaseException:
        sock.close()
        raise
    return sock


class _Attempts:
    """The attempts to connect to the addresses of one host."""

    def __init__(self, addresses: list[HostAddress]) -> None:
        self._untried = deque(addresses)
        self._in_flight: dict[int, socket.socket] = {}
        """The sockets that are connecting, by descriptor."""
        self._selector = selectors.DefaultSelector()
        self._last_error = OSError("the name has no address")

    def first_connected(self, timeout_s: float) -> socket.socket:
        by = monotonic() + timeout_s
        while self._untried or self._in_flight:
            if self._untried and not self._begin(*self._untried.popleft()):
                continue
            left_s = max(0.0, by - monotonic())
            wait_s = min(NEXT_ADDRESS_S, left_s / (len(self._untried) + 1)) if self._untried else left_s
            ended = self._selector.select(wait_s)
            if not ended and not self._untried:
                raise TimeoutError("timed out")
            for key, _ in ended:
                self._selector.unregister(key.fd)
                sock = self._in_flight.pop(key.fd)
                code = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if not code:
                    return sock
                sock.close()
                from odradek.io.base.system import system  # noqa: PLC0415 - start-up time

                self._last_error = system.socket_error(code)
        raise self._last_error

    def _begin(self, family: int, address: Any) -> bool:
        """Begin to connect to one address. Returns False if that has failed at once."""
        sock = None
        try:
            sock = socket.socket(family, socket.SOCK_STREAM)
            sock.settimeout(0)  # Non-blocking.
            with suppress(BlockingIOError):
                sock.connect(address)
        except OSError as error:
            self._last_error = error
            if sock is not None:
                sock.close()
            return False
        self._in_flight[sock.fileno()] = sock
        self._selector.register(sock, selectors.EVENT_WRITE)
        return True

    def close(self) -> None:
        self._selector.close()
        for sock in self._in_flight.values():
            sock.close()
