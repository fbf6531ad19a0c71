"""This module defines the signals that stop a process, and postpones them.

Windows cannot block a signal. There a handler notes each one, and `unblock` raises it again.
"""

import signal
from collections.abc import Iterator
from contextlib import contextmanager

CAN_BLOCK = hasattr(signal, "pthread_sigmask")

_noted: list[int] = []
"""The signals that have arrived on Windows since `block`."""


def endings() -> tuple[signal.Signals, ...]:
    """Return the signals that stop the process: SIGTERM, SIGINT, and SIGHUP unless it is ignored, as under `nohup`.
    Windows has SIGBREAK in its place.

    SIGINT is included even if the process was started with it ignored, which shells do for the background commands of a
    script.
    """
    if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        return signal.SIGTERM, signal.SIGINT, signal.SIGHUP
    if hasattr(signal, "SIGBREAK"):
        return signal.SIGTERM, signal.SIGINT, signal.SIGBREAK
    return signal.SIGTERM, signal.SIGINT


def block() -> None:
    """Let the signals that stop the process wait until `unblock`."""
    if CAN_BLOCK:
        signal.pthread_sigmask(signal.SIG_BLOCK, endings())
    else:
        for number in endings():
            signal.signal(number, lambda arrived, _: _noted.append(arrived))


def unblock() -> None:
    """Deliver the signals that have waited, and all later ones. The caller has set their handlers."""
    if CAN_BLOCK:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, endings())
    while _noted:
        signal.raise_signal(_noted.pop())


def drain() -> None:
    """Discard blocked signals that have arrived: the process is already stopping."""
    _noted.clear()
    while CAN_BLOCK and (arrived := signal.sigpending().intersection(endings())):
        signal.sigwait(arrived)


@contextmanager
def blocked() -> Iterator[None]:
    """Call `block`. At the end, discard the signals that still wait, and restore the earlier mask."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, ()) if CAN_BLOCK else ()
    block()
    try:
        yield
    finally:
        drain()
        if CAN_BLOCK:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)
