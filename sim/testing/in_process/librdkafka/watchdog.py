"""The watchdog ends the process of a run when C code has crashed, or has stopped all Python code.

The simulator reports a thread that keeps the baton for too long, but it needs the GIL for that. Some methods of
confluent-kafka keep the GIL while they take a lock of librdkafka. If they never get the lock, only the kernel can act.
So a timer of the kernel sends a fatal signal, unless the world keeps postponing it.
"""

import ctypes
import faulthandler
import signal
from ctypes import c_int, c_long, c_void_p
from functools import cache, partial
from typing import Final

from odradek.sim.testing.network.scheduler import SECOND, scheduler

FROZEN_S_MAX: Final = 60
"""The real seconds for which simulated time may stand still before the kernel kills the run's process. It is above the
limit for one thread that never blocks, which the simulator reports itself."""
FROZEN_SIGNAL: Final = 26
"""This is `SIGVTALRM`, which Windows lacks. It ends a process without a core dump, and has no other use in a run."""
POSTPONE_EVERY_NS: Final = SECOND // 20
CLOCK_MONOTONIC: Final = 1
SIGEV_SIGNAL: Final = 0
STDERR: Final = 2


class SignalEvent(ctypes.Structure):
    """This is `struct sigevent`."""

    _fields_ = (("value", c_void_p), ("signal", c_int), ("notify", c_int), ("padding", c_int * 12))


def describe_death(signal_number: int) -> str:
    """Complete the sentence "the process of the run ..." for a process that this signal has ended."""
    if signal_number == FROZEN_SIGNAL:
        return f"stood still for {FROZEN_S_MAX} real seconds: code in C, such as librdkafka, is in a deadlock or spins"
    return f"was ended by signal {signal_number} ({signal.strsignal(signal_number)})"


@cache
def start_watchdog() -> None:
    """Watch this process from now on. A crash prints the Python stack of its thread before the process ends."""
    # A report shows only the end of the output, from which C's frames would push those of the user's code.
    faulthandler.enable(STDERR, all_threads=False, c_stack=False)
    librt = ctypes.CDLL("librt.so.1", use_errno=True)
    timer = c_void_p()
    event = SignalEvent(signal=FROZEN_SIGNAL, notify=SIGEV_SIGNAL)
    if librt.timer_create(CLOCK_MONOTONIC, ctypes.byref(event), ctypes.byref(timer)):
        raise OSError(ctypes.get_errno(), "the timer that watches librdkafka could not be created")
    _postpone(librt, timer)


def _postpone(librt: ctypes.CDLL, timer: c_void_p) -> None:
    interval_and_delay = (c_long * 4)(0, 0, FROZEN_S_MAX, 0)  # This is `struct itimerspec`.
    librt.timer_settime(timer, 0, interval_and_delay, None)
    scheduler().world.after(POSTPONE_EVERY_NS, "", partial(_postpone, librt, timer))
