"""Clocks, sleeps and timers: `alarm`, `setitimer`, POSIX timers and timerfd."""

import signal
import struct
from collections.abc import Callable
from errno import EINVAL
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Final

from odradek.sim.testing.network.scheduler import BOOT_NS, SECOND
from odradek.sim.testing.traced.calls.table import Word, handles, unsupported
from odradek.sim.testing.traced.channels import Channel, Message
from odradek.sim.testing.traced.memory import NOW
from odradek.sim.testing.traced.threads import SHORT_WAIT_NS, Thread, Waiting

if TYPE_CHECKING:
    from odradek.sim.testing.traced.life import TracedLife

WALL_CLOCKS: Final = (0, 5, 11)
"""CLOCK_REALTIME, CLOCK_REALTIME_COARSE and CLOCK_TAI. The others show the monotonic or the processor time."""
CLOCK_MONOTONIC: Final = 1
PROCESSOR_CLOCKS: Final = (2, 3)
ABSOLUTE: Final = 1
MICROSECOND: Final = 1000
ALARM: Final = -1
"""The id in `Process.timers` of the timer of `alarm` and `setitimer`."""
SIGEV_SIGNAL: Final = 0
SIGEV_NONE: Final = 1


@handles("clock_gettime")
def clock_gettime(thread: Thread, clock: int, address: Word) -> int:
    time_ns = thread.tree.shared.read_clock(clock in WALL_CLOCKS)
    if clock in PROCESSOR_CLOCKS or clock < 0:
        time_ns = thread.tree.shared.read_processor_time()
    thread.memory.pack("2q", address, *divmod(time_ns, SECOND))
    return 0


@handles("gettimeofday")
def gettimeofday(thread: Thread, address: Word) -> int:
    seconds, rest_ns = divmod(thread.tree.shared.read_clock(is_wall=True), SECOND)
    thread.memory.pack("2q", address, seconds, rest_ns // MICROSECOND)
    return 0


@handles("time")
def time(thread: Thread, address: Word) -> int:
    seconds = thread.tree.shared.read_clock(is_wall=True) // SECOND
    thread.memory.pack("q", address, seconds)
    return seconds


@handles("clock_getres")
def clock_getres(thread: Thread, clock: int, address: Word) -> int:
    thread.memory.pack("2q", address, 0, 1)
    return 0


@handles("clock_nanosleep")
def clock_nanosleep(thread: Thread, clock: int, flags: int, duration: Word, remaining: Word) -> Waiting:
    deadline = thread.deadline_at(duration, bool(flags & ABSOLUTE), clock in WALL_CLOCKS)
    if deadline - thread.clock[NOW] < SHORT_WAIT_NS:
        yield max(deadline, thread.give_way()[0]), ()
    result = yield from thread.retry(lambda: 0, (), deadline)
    if result and not flags & ABSOLUTE:
        thread.memory.pack("2q", remaining, *divmod(deadline - thread.clock[NOW], SECOND))
    return result


@handles("nanosleep")
def nanosleep(thread: Thread, duration: Word, remaining: Word) -> Waiting:
    return clock_nanosleep(thread, CLOCK_MONOTONIC, 0, duration, remaining)


class Timer:
    """A timer calls `expired` with the number of its intervals that have passed, which exceeds 1 after a pause."""

    def __init__(self, life: TracedLife, clock: int, expired: Callable[[int], object]) -> None:
        self._life = life
        self._is_wall = clock in WALL_CLOCKS
        self._expired = expired
        self._deadline: int | None = None
        self._interval_ns = 0

    @property
    def remaining_ns(self) -> int:
        return 0 if self._deadline is None else max(MICROSECOND, self._deadline - self._life.tree.shared.clock[NOW])

    def start(self, deadline: int | None, interval_ns: int = 0) -> None:
        """Let the timer expire at a monotonic time, or stop it with None."""
        self._deadline = deadline
        self._interval_ns = interval_ns
        if deadline is not None:
            self._life.world.at(deadline - BOOT_NS, "", partial(self._life.soon, partial(self._expire, deadline)))

    def exchange(self, thread: Thread, new: int, old: int, flags: int = 0, unit_ns: int = 1) -> int:
        """Store the timer's `itimerspec` at the address `old`, and apply that at `new`. Either may be null."""
        parts = [divmod(time_ns // unit_ns, SECOND // unit_ns) for time_ns in (self._interval_ns, self.remaining_ns)]
        if new:
            interval_ns = thread.duration_at(new, unit_ns)
            deadline = thread.deadline_at(new + 16, bool(flags & ABSOLUTE), self._is_wall, unit_ns)
            if interval_ns < 0:
                return -EINVAL
            self.start(deadline if any(thread.memory.unpack("2q", new + 16)) else None, interval_ns)
        thread.memory.pack("4q", old, *parts[0], *parts[1])
        return 0

    def _expire(self, deadline: int) -> None:
        if deadline == self._deadline:
            interval_ns = self._interval_ns
            intervals = 1 + (self._life.tree.shared.clock[NOW] - deadline) // interval_ns if interval_ns else 1
            self.start(deadline + intervals * interval_ns if interval_ns else None, interval_ns)
            self._expired(intervals)


# Timers that send a signal ---------------------------------------------------------------------------------------


def _signalling_timer(thread: Thread, timer_id: int, clock: int, number: int) -> Timer:
    """Return the timer of the caller's process with this id. A new one sends the signal `number`, unless that is 0."""
    life, process = thread.life, thread.process
    return process.timers.setdefault(timer_id, Timer(life, clock, lambda _: life.send_signal(process, number)))


@handles("alarm")
def alarm(thread: Thread, seconds: int) -> int:
    timer = _signalling_timer(thread, ALARM, CLOCK_MONOTONIC, signal.SIGALRM)
    remaining_s = -(-timer.remaining_ns // SECOND)
    timer.start(thread.clock[NOW] + seconds * SECOND if seconds > 0 else None)
    return remaining_s


@handles("setitimer")
def setitimer(thread: Thread, kind: int, new: Word, old: Word) -> int:
    if kind != signal.ITIMER_REAL:  # Computing takes no simulated time, so the timer of a profiler never expires.
        thread.memory.pack("4q", old, 0, 0, 0, 0)
        return 0
    return _signalling_timer(thread, ALARM, CLOCK_MONOTONIC, signal.SIGALRM).exchange(thread, new, old, 0, MICROSECOND)


@handles("getitimer")
def getitimer(thread: Thread, kind: int, old: Word) -> int:
    return setitimer(thread, kind, 0, old)


@handles("timer_create")
def timer_create(thread: Thread, clock: int, event: Word, id_address: Word) -> int:
    number, notification = thread.memory.unpack("8x2i", event) if event else (signal.SIGALRM, SIGEV_SIGNAL)
    if notification == SIGEV_NONE or clock in PROCESSOR_CLOCKS or clock < 0:
        number = 0
    elif notification != SIGEV_SIGNAL:
        return unsupported(thread, "with SIGEV_THREAD")
    elif not 0 < number < signal.NSIG:
        return -EINVAL
    timer_id = next(candidate for candidate in count() if candidate not in thread.process.timers)
    _signalling_timer(thread, timer_id, clock, number)
    thread.memory.pack("i", id_address, timer_id)
    return 0


@handles("timer_settime")
def timer_settime(thread: Thread, timer_id: int, flags: int, new: Word, old: Word) -> int:
    timer = thread.process.timers.get(timer_id)
    return timer.exchange(thread, new, old, flags) if timer else -EINVAL


@handles("timer_gettime")
def timer_gettime(thread: Thread, timer_id: int, old: Word) -> int:
    return timer_settime(thread, timer_id, 0, 0, old)


@handles("timer_delete")
def timer_delete(thread: Thread, timer_id: int) -> int:
    if timer := thread.process.timers.pop(timer_id, None):
        timer.start(None)
    return 0 if timer else -EINVAL


# timerfd ---------------------------------------------------------------------------------------------------------


class TimerChannel(Channel):
    """This is a timerfd. It has at most one message: how often the timer has expired since it was last read."""

    def __init__(self, life: TracedLife, clock: int) -> None:
        super().__init__(life)
        self.timer = Timer(life, clock, self._expired)

    def _expired(self, intervals: int) -> None:
        if self.messages:
            (unread,) = struct.unpack("Q", self.messages[0].data)
            self.messages[0] = Message(struct.pack("Q", unread + intervals))
        else:
            self.deliver(Message(struct.pack("Q", intervals)))

    def close(self) -> None:
        super().close()
        self.timer.start(None)


@handles("timerfd_create")
def timerfd_create(thread: Thread, clock: int, flags: int) -> int:
    return thread.life.channels.open(thread, TimerChannel(thread.life, clock), flags)


@handles("timerfd_settime")
def timerfd_settime(thread: Thread, descriptor: int, flags: int, new: Word, old: Word) -> int:
    channel = thread.file(descriptor).channel
    if not isinstance(channel, TimerChannel):
        return -EINVAL
    if new and channel.messages:
        channel.take(thread, descriptor)
    return channel.timer.exchange(thread, new, old, flags)


@handles("timerfd_gettime")
def timerfd_gettime(thread: Thread, descriptor: int, old: Word) -> int:
    return timerfd_settime(thread, descriptor, 0, 0, old)
