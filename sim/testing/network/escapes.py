"""This module detects escapes: uses of real sockets, processes or threads by a simulated application.

Invariant: an escape that would make a result wrong ends the run, even if the application catches the exception.
"""

import os
import stat
import sys
import traceback
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType
from typing import Any, Final, Protocol

from odradek.sim.testing.network.scheduler import Scheduler, SimulatedThread, scheduler

USE_REAL_TIME: Final = "run the scenario in real time, with simulate(..., real=Cluster)"
"""The advice for an escape that an application cannot avoid."""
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
SHARED_FILE_ADVICE: Final = "All seeds share it, so a seed may not repeat: keep it in world.home ({home} in --env)"
THREADS: Final = "/proc/self/task"
OWN_CODE: Final = os.path.dirname(os.path.dirname(__file__))
PYTHON: Final = (os.path.dirname(os.__file__), "<", os.path.dirname(sys.executable) + os.sep)
"""How the names of Python's own files begin, and those of generated code and of installed commands."""


class Escaped(BaseException):
    """This is raised when a simulated application uses a real socket, process or thread (an escape). It is not an
    `Exception`, so that a retry loop does not catch it."""


class Caller(Protocol):
    def describe(self, what: str) -> str:
        """Return a sentence that says which process and thread did this."""


class Escapes:
    """This class watches one run for escapes: uses of real sockets, processes or threads by the simulated
    application."""

    def __init__(self) -> None:
        self.found = ""
        """The description of the first escape."""
        self.warnings: dict[str, None] = {}
        self.traced_caller: Caller | None = None
        """The thread of a traced program whose turn it is."""
        self._warned_at: set[str] = set()
        self._free_descriptor = 0
        sys.addaudithook(self._audit)

    def escaped(self, what: str, frame: FrameType | None = None) -> Escaped:
        """Record that the running thread has left the simulation in the way that `what` describes, such as by opening a
        real socket. Returns the exception to raise."""
        self.record(self.describe(what, frame))
        return Escaped(self.found)

    def describe(self, what: str, frame: FrameType | None = None) -> str:
        """Return a sentence that says which process did this, and at which line."""
        active = Scheduler.active
        if self.traced_caller is not None:
            return self.traced_caller.describe(what)
        who = active.current.process.name if active and active.current else "the application"
        return f"{who} {what}, at {application_line(frame)}"

    def record(self, description: str) -> None:
        """End the run with this escape, unless it has an earlier one."""
        self.found = self.found or description
        if Scheduler.active is not None:
            Scheduler.active.world.interrupt()

    def watch(self, thread: SimulatedThread, held_s: float) -> None:
        """Examine a thread that has run for `held_s` real seconds without waiting on simulated time. Raises `Escaped`
        if the process has a thread that Python did not start, or if `held_s` has reached `HELD_S_MAX`."""
        frame = sys._current_frames().get(thread.ident)
        if not thread.trusted:
            self.check_threads(frame)
        if held_s >= HELD_S_MAX:
            what = f"ran for {held_s:g} real seconds without waiting for simulated time: it spins, or blocks in C"
            raise self.escaped(what, frame)

    def check_threads(self, frame: FrameType | None = None) -> None:
        """Raises if the process has a thread that Python did not start; only Linux shows that."""
        active = Scheduler.active
        running = os.listdir(THREADS) if os.path.isdir(THREADS) else ()
        if active is not None and len(running) > len(active.native_ids) + 1:  # One may be just starting.
            raise self.escaped("uses a library with threads in C: run it in real time", frame)

    def warn_once(self, what: str, advice: str, location: str = "") -> None:
        """Warn that the running thread did this, unless its `location` has a warning already. By default that is its
        line of code."""
        location = location or application_line()
        if location not in self._warned_at:
            self._warned_at.add(location)
            self.warnings[f"a service {what}, at {location}. {advice}"] = None

    def before_turn(self) -> None:
        """Note the lowest free file descriptor before an application thread is resumed. A real socket that C code opens
        before the thread blocks again gets that descriptor, so `after_turn` can detect it."""
        self._free_descriptor = _lowest_free_descriptor()
        _Trust.used = False

    def after_turn(self, thread: SimulatedThread) -> None:
        """Record an escape if the thread has opened a socket in C. It has most likely blocked to wait for it."""
        if _Trust.used or thread.trusted:
            return
        for descriptor in range(self._free_descriptor, _lowest_free_descriptor()):
            with suppress(OSError):
                if stat.S_ISSOCK(os.fstat(descriptor).st_mode):
                    location = thread.origin or application_line(sys._current_frames()[thread.ident])
                    what = "opened a real socket through a library in C, which the simulation does not support"
                    self.record(f"{thread.process.name} {what}, at {location} or just before")

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event in AUDITED and Scheduler.active is not None:
            thread = Scheduler.active.current
            if thread is not None and not thread.trusted:
                raise self.escaped(AUDITED[event])


class _Trust:
    used = False
    """Whether the running thread has entered a `trusted` block, where it may use real sockets, since it was last
    resumed."""


def _lowest_free_descriptor() -> int:
    descriptor = os.dup(1)
    os.close(descriptor)
    return descriptor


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
        _Trust.used = True


def application_line(frame: FrameType | None = None) -> str:
    """Return the running thread's innermost line in the application, or else in a library, or else in Python's."""
    thread = Scheduler.active.current if Scheduler.active else None
    if thread is not None and thread.origin:
        return thread.origin
    return innermost_line(traceback.walk_stack(frame or sys._getframe()))


def innermost_line(frames: Iterable[tuple[FrameType, int]]) -> str:
    """Return the first of these lines that is in the application, or else in a library, or else in Python's code."""
    lines = [(caller.f_code.co_filename, line) for caller, line in frames]
    lines = [(file, line) for file, line in lines if not file.startswith(OWN_CODE)]
    in_libraries = [(file, line) for file, line in lines if "-packages" in file]
    in_application = [(file, line) for file, line in lines if "-packages" not in file and not file.startswith(PYTHON)]
    return next((f"{file}:{line}" for file, line in (*in_application, *in_libraries, *lines)), "an unknown line")
