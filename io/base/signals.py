"""This module defines the signals that stop a process."""

import signal


def endings() -> tuple[signal.Signals, ...]:
    """Return the signals that stop the process: SIGTERM, SIGINT, and SIGHUP unless it is ignored, as under `nohup`.

    SIGINT is included even if the process was started with it ignored, which shells do for the background commands of a
    script.
    """
    if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        return signal.SIGTERM, signal.SIGINT, signal.SIGHUP
    return signal.SIGTERM, signal.SIGINT


def drain() -> None:
    """Discard blocked signals that have arrived: the process is already stopping."""
    while arrived := signal.sigpending().intersection(endings()):
        signal.sigwait(arrived)
