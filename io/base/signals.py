"""This module defines the signals that stop a process."""

import signal


def endings() -> tuple[signal.Signals, ...]:
    """The signals that stop the process: `kill`, ^C, and the end of its terminal unless `nohup` started it.

    SIGINT also stops it if a shell had it ignored, as shells do for commands that a script starts in the background.
    """
    if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        return signal.SIGTERM, signal.SIGINT, signal.SIGHUP
    return signal.SIGTERM, signal.SIGINT


def drain() -> None:
    """Discard blocked signals that have arrived: the process is already stopping."""
    while arrived := signal.sigpending().intersection(endings()):
        signal.sigwait(arrived)
