"""This module is a watchdog: a process that hangs prints the stacks of its threads to stderr, and exits.

It uses Python's fault handler, whose thread does not need the GIL.
Invariant: while `watched` is open, no thread can stop the whole process for much longer than FROZEN_S, and the
watched block does not last much longer than its `bound_s`.
"""

import contextlib
import faulthandler
import threading
import time
from collections.abc import Iterator

FROZEN_S = 60.0
"""How long the whole process may stand still.  A library that waits while it holds the GIL stops every thread, and so
every timeout in Python."""

PULSE_S = 5.0
"""How often a thread restarts the timer of the fault handler, which shows that the process is not frozen."""
HUNG = "Timeout ("
"""The beginning of the fault handler's report on stderr."""


@contextlib.contextmanager
def watched(bound_s: float) -> Iterator[None]:
    """End the process with exit code 1 if it freezes during this block, or if the block takes longer than `bound_s`.
    Such blocks must not overlap, because the fault handler has only one timer."""
    until, over = time.monotonic() + bound_s, threading.Event()

    def watch() -> None:
        while not over.is_set():
            faulthandler.dump_traceback_later(max(1.0, min(FROZEN_S, until - time.monotonic())), exit=True)
            over.wait(PULSE_S)

    pulse = threading.Thread(target=watch, daemon=True)
    pulse.start()
    try:
        yield
    finally:
        over.set()
        pulse.join()
        faulthandler.cancel_dump_traceback_later()


def watch_exit() -> None:
    """Give the process FROZEN_S to end.  Python destroys the remaining clients as it exits, which has no bound.
    Call this after `watched` has closed, because both use the same timer."""
    faulthandler.dump_traceback_later(FROZEN_S, exit=True)
