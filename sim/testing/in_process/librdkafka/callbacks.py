"""This module turns Python functions into C functions that librdkafka can call in place of the system's.

C code cannot be unwound, so no exception may leave a replacement, and none may enter it:

* An `OSError` becomes `errno` and the result -1. Any other exception ends the run, and the thread never runs again.
* confluent-kafka may call librdkafka while a Python exception is pending, for example after a callback of the
  application has raised. Python code cannot run in that state. So a replacement first moves such an exception to
  `NativeThread.exception`, and `clients.py` raises it when the method of the client returns.
"""

import ctypes
import errno
import os
import traceback
from collections.abc import Callable
from functools import cache
from typing import Any, Final, NoReturn

from odradek.sim.testing.network.addresses import Network
from odradek.sim.testing.network.escapes import USE_REAL_TIME, Escaped
from odradek.sim.testing.network.scheduler import SimulatedThread, current, scheduler

EX_SOFTWARE: Final = 70

libc: Final = ctypes.PyDLL(None)
"""The real functions. They are called with the GIL held, because none of those that this package uses blocks."""
_errno_location: Final = libc["__errno_location"]
_errno_location.restype = ctypes.POINTER(ctypes.c_int)
_raise_pending_exception: Final = ctypes.pythonapi["Py_IsInitialized"]
"""A harmless function of Python's C API, called only to raise a pending exception: ctypes does that after each call
into `pythonapi`."""

REPLACEMENTS: Final[dict[str, Any]] = {}
"""The C function for each name that is replaced."""


class NativeThread:
    """This class holds what the replacements know about a simulated thread that runs code of librdkafka."""

    def __init__(self) -> None:
        self.id = 0
        """The thread's `thrd_t` and `pthread_t`, once it has one. The real value is an address, which varies."""
        self.exception: BaseException | None = None
        """The exception with which the thread's call of a client's method is going to end."""
        self.clock_reads = 0
        """How often it has read the clock since it last waited, or called a method of a client."""
        self.short_waits = 0
        """How many of its latest waits for a condition variable had a very short timeout."""
        self.productive_calls = 0
        """How many of this thread's calls of confluent-kafka client methods have produced or received records."""


@cache
def native(thread: SimulatedThread) -> NativeThread:
    """Return the state of a thread, which lasts until the process of the run exits."""
    return NativeThread()


def c_function(function: Callable[..., object], result_type: Any, *argument_types: Any) -> Any:
    """Return a C function that calls `function`. It is valid as long as the caller keeps it."""

    def called_from_c(*arguments: object) -> object:
        try:
            _raise_pending_exception()
        except BaseException as pending:
            keep_exception(pending.__cause__ or pending if type(pending) is SystemError else pending)
        try:
            return function(*arguments)
        except OSError as error:
            _errno_location()[0] = error.errno or errno.EIO
            return -1
        except BaseException as error:
            _end_run(error)

    return ctypes.CFUNCTYPE(result_type, *argument_types)(called_from_c)


def replaces[Function: Callable[..., object]](
    names: str, result_type: Any, *argument_types: Any
) -> Callable[[Function], Function]:
    """Register the decorated function as the replacement of the C functions with these names and this signature."""

    def register(function: Function) -> Function:
        REPLACEMENTS.update(dict.fromkeys(names.split(), c_function(function, result_type, *argument_types)))
        return function

    return register


@cache
def trap(name: str) -> Any:
    """Return a C function that ends the run, for an import that is neither harmless nor replaced."""

    def trapped() -> NoReturn:
        raise Network.active.escapes.escaped(f"made librdkafka call {name}(), which is not simulated: {USE_REAL_TIME}")

    return c_function(trapped, None)


def keep_exception(exception: BaseException) -> None:
    """Store an exception that cannot pass through C code, so that it is raised when the running thread returns from its
    confluent-kafka method. An exception that was stored earlier takes precedence."""
    state = native(current())
    state.exception = state.exception or exception


def wait_in_c(reached: Callable[[], object], timeout_s: float | None) -> bool:
    """Block a thread that is inside librdkafka until a condition holds; False after the timeout.

    As in a real process, a signal handler does not run until the thread is back in Python.
    """
    thread = current()
    native(thread).clock_reads = 0
    thread.defers_interrupts = True
    try:
        return thread.block_until(reached, timeout_s)
    finally:
        thread.defers_interrupts = False


def _end_run(error: BaseException) -> NoReturn:
    if scheduler().current is None:  # The world cannot stop and report, because it is the thread that reports.
        traceback.print_exception(error)
        os._exit(EX_SOFTWARE)
    if not isinstance(error, Escaped):
        traceback.print_exception(error)
        Network.active.escapes.escaped(f"made a call in librdkafka that the simulator failed to handle ({error!r})")
    while True:
        wait_in_c(lambda: False, None)
