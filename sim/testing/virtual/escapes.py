"""This module detects escapes: uses of real sockets, processes, threads or clocks by a simulated application.

Invariant: an escape that would make a result wrong ends the run, even if the application catches the exception. A read
of the real clock is only a warning, because it is mostly for a log line.
"""

import os
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any, Final

from odradek.sim.testing.virtual.threads import Scheduler, SimulatedThread, scheduler

HELD_S_MAX: Final = 30.0
AUDITED: Final = {
    "socket.connect": "connected a real socket",
    "socket.bind": "bound a real socket",
    "socket.gethostbyname": "looked up a host name",
    "subprocess.Popen": "started a process",
    "os.fork": "started a process",
    "os.system": "started a process",
    "_thread.start_new_thread": "started a real thread",
    "_thread.start_joinable_thread": "started a real thread",
}
REAL_CLOCKS: Final = ("datetime.now", "datetime.utcnow", "clock_gettime", "clock_gettime_ns", "process_time")
THREADS: Final = "/proc/self/task"
OWN_CODE: Final = os.path.dirname(os.path.dirname(__file__))
LIBRARIES: Final = (os.path.dirname(os.__file__), "<frozen")


class Escaped(BaseException):
    """This is raised at an escape. It is not an `Exception`, so that a retry loop does not catch it."""


class Escapes:
    """This class watches one run for escapes."""

    def __init__(self) -> None:
        self.found = ""
        """The description of the first escape."""
        self.warnings: dict[str, None] = {}
        sys.addaudithook(self._audit)

    def escaped(self, what: str, frame: FrameType | None = None) -> Escaped:
        """Record that the running thread did this; returns the exception to raise."""
        self.record(self.describe(what, frame))
        return Escaped(self.found)

    def describe(self, what: str, frame: FrameType | None = None) -> str:
        """Return a sentence that says which process did this, and at which line."""
        active = Scheduler.active
        who = active.current.process.name if active and active.current else "the application"
        return f"{who} {what}, at {application_line(frame)}"

    def record(self, description: str) -> None:
        """End the run with this escape, unless it has an earlier one."""
        self.found = self.found or description
        if Scheduler.active is not None:
            Scheduler.active.world.interrupt()

    def watch(self, thread: SimulatedThread, held_s: float) -> None:
        """Look at a thread that has not blocked for so many real seconds."""
        frame = sys._current_frames().get(thread.ident)
        self.check_threads(frame)
        if held_s >= HELD_S_MAX:
            what = f"ran for {held_s:g} real seconds without waiting for simulated time: it spins, or blocks in C"
            raise self.escaped(what, frame)

    def check_threads(self, frame: FrameType | None = None) -> None:
        """Raises if the process has a thread that Python did not start; only Linux shows that."""
        active = Scheduler.active
        running = os.listdir(THREADS) if os.path.isdir(THREADS) else ()
        if active is not None and len(running) > len(active.native_ids) + 1:  # One may be just starting.
            raise self.escaped("uses a library with threads in C, such as confluent-kafka: run it in real time", frame)

    def profile(self, frame: FrameType, event: str, function: Any) -> None:
        """For `sys.setprofile`: finds the clocks that cannot be replaced."""
        if event == "c_call" and getattr(function, "__qualname__", "") in REAL_CLOCKS:
            location = f"{frame.f_code.co_filename}:{frame.f_lineno}"
            self.warnings[f"{function.__qualname__}() gives the real time, at {location}: use time.time()"] = None

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event in AUDITED and Scheduler.active is not None:
            thread = Scheduler.active.current
            if thread is not None and not thread.trusted:
                raise self.escaped(AUDITED[event])


@contextmanager
def trusted() -> Iterator[None]:
    """Let the running thread use real sockets and processes in this block. The world itself always may."""
    thread = scheduler().current
    if thread is None or thread.trusted:
        yield
        return
    thread.trusted = True
    try:
        yield
    finally:
        thread.trusted = False


def application_line(frame: FrameType | None = None) -> str:
    """Return the innermost line of the running thread that belongs neither to the simulator nor to Python's library."""
    thread = Scheduler.active.current if Scheduler.active else None
    if thread is not None and thread.origin:
        return thread.origin
    stack = [entry for entry in traceback.extract_stack(frame) if not entry.filename.startswith(OWN_CODE)]
    own = [
        caller for caller in stack if not caller.filename.startswith(LIBRARIES) or "-packages" in caller.filename
    ] or stack
    return f"{own[-1].filename}:{own[-1].lineno}" if own else "an unknown place"
