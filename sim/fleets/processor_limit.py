"""A limit for the processor time of a run with a planted bug, which may make the core loop for ever."""

import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from odradek.sim.world import Violation


@contextmanager
def processor_limit(seconds: float) -> Iterator[None]:
    """Raise Violation in the block when it has used this much processor time. Windows has no timer for that."""

    def interrupt(number: int, frame: object) -> None:
        raise Violation("RunEnds", f"the run has taken {seconds:.0f} processor seconds")

    if sys.platform == "win32":
        yield
        return
    previous = signal.signal(signal.SIGPROF, interrupt)
    signal.setitimer(signal.ITIMER_PROF, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, previous)
