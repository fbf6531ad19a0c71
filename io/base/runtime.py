"""This module is the one place where the client and the tools read the clock, wait, and connect to a broker.

A test replaces the `Runtime` with a simulated one, and then runs unchanged commands against simulated nodes.

Invariant: the client, the tools, the commands and the console take `monotonic`, `time` and `sleep` from here or from
`client/tasks.py`, and never from the module `time`.
"""

import selectors
import socket
import threading
import time as system_clock
from collections.abc import Callable, Collection
from math import inf
from typing import Protocol

from odradek.io.base import connecting


class Selectable(Protocol):
    def fileno(self) -> int: ...


class Runtime:
    """The clocks, the sockets and the threads of the operating system."""

    def monotonic(self) -> float:
        return system_clock.monotonic()

    def time(self) -> float:
        return system_clock.time()

    def sleep(self, seconds: float) -> None:
        system_clock.sleep(seconds)

    def connect(self, address: tuple[str, int], timeout_s: float) -> socket.socket:
        return connecting.connect(address, timeout_s)

    def readable[S: Selectable](self, sockets: Collection[S], timeout_s: float) -> list[S]:
        """Wait for up to `timeout_s` until a socket has input or is closed, and return those that do."""
        with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
            for candidate in sockets:
                selector.register(candidate, selectors.EVENT_READ, candidate)
            return [key.data for key, _ in selector.select(None if timeout_s == inf else timeout_s)]

    def in_background(self, act: Callable[[], None]) -> socket.socket:
        """Begin a call that blocks, and return a socket that becomes readable when the call has ended."""
        signal, finished = socket.socketpair()

        def run() -> None:
            with finished:
                act()

        try:
            threading.Thread(target=run, name="client connect", daemon=True).start()
        except RuntimeError:  # The system allows no further thread.
            run()
        return signal


current = Runtime()


def monotonic() -> float:
    """Seconds on a clock that never goes back."""
    return current.monotonic()


def time() -> float:
    """Seconds since 1970."""
    return current.time()
