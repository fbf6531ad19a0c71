"""This cooperative scheduler splits long work into turns, so that other clients are served in between.

A node runs on one thread, so a long step delays every client.  Work is counted, never timed, which keeps the node
deterministic: one unit is about a microsecond.  A turn consists of all steps with the same `now`, which a driver reads
anew whenever it has polled its sockets.  Each turn has a budget of `Limits.work_per_turn`, and work that does not fit
waits as a task.  Tasks are queued in lanes, as a rule one lane for each connection, and the lanes are served
round-robin.

Invariant: the tasks of one lane run in their order.  At most `Limits.computations_max` interrupted computations hold
their memory at a time.
"""

from collections import deque
from collections.abc import Callable, Generator, Hashable, Iterable
from typing import Any, Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.errors import Refused
from odradek.core.limits import Limits
from odradek.core.types import Instant, Now

type Sliced[T] = Generator[int, None, T]
"""A computation over bytes that reads and changes no state of the node.  After each slice it yields the work of that
slice; it may raise `Refused`."""

REFUSAL_WORK: Final = 500
"""The units of work (about a microsecond each) that the scheduler charges for a slice of a computation that raised
`Refused`. Such a slice cannot yield its own count."""

SWEEP_WORK_MIN: Final = 500
"""The units of work (about a microsecond each) that a `Sweep` over many items may do each time it advances, even if the
scheduler's budget for this turn is used up."""


def finished[T](computation: Sliced[T]) -> T:
    """Run a computation to its end without interruption, and return its result."""
    try:
        while True:
            next(computation)
    except StopIteration as stop:
        return stop.value  # type: ignore[no-any-return]


class Interrupted(Exception):
    """The budget of the turn is used up, and the computation is not finished."""


class Task(Protocol):
    """A task is work that the scheduler advances in one or more turns."""

    partial: Sliced[Any] | None
    """The computation that was interrupted, if any. If too many of them hold their memory, `Scheduler` sets this to
    None, and the task begins the computation again later.
    """

    def advance(self, now: Now, out: Out) -> bool:
        """Make some progress, and continue while `Scheduler.left` is above 0. Returns whether the task is done."""


class Scheduler:
    """The scheduler of one node shares a work budget per turn (one round of the event loop) among long-running tasks.

    While tasks wait, the scheduler keeps itself in `clocked`, the node's list of objects to wake, with a deadline that
    is already due.
    """

    __slots__ = (
        "_clocked",
        "_holding",
        "_limits",
        "_ready",
        "_starved",
        "_turn",
        "deadline",
        "lanes",
        "left",
        "spent",
        "suspended",
    )

    def __init__(self, limits: Limits, clocked: list[Any]) -> None:
        self._limits = limits
        self._clocked = clocked
        self._turn: Instant = -1
        """The monotonic time that identifies the current turn."""
        self.left = limits.work_per_turn
        """The units of work that remain in the budget of this turn. It can become negative."""
        self.spent = 0
        """The work of all computations so far."""
        self.deadline: Instant | None = None
        self.lanes: dict[Hashable, deque[Task]] = {}
        """The unfinished tasks by their key: a connection, or a machine of the node."""
        self.suspended: dict[Hashable, list[Task]] = {}
        """The lanes that wait for `resume`, with their tasks. They are not in `lanes`, and do not wake the node."""
        self._ready: dict[Hashable, None] = {}
        """The lanes that can run, in round-robin order."""
        self._holding: dict[Hashable, None] = {}
        """The lanes (queues of tasks, as a rule one for each connection) that are allowed to keep an interrupted
        computation in memory."""
        self._starved: dict[Hashable, None] = {}
        """The lanes (queues of tasks) whose interrupted computation was dropped to bound memory. They wait for a free
        place in `_holding`, and then compute again from the start."""

    def begin(self, now: Now) -> None:
        """Renew the budget if a new turn has begun. Call this before `left` is used outside of a task."""
        if now.mono != self._turn:
            self._turn, self.left = now.mono, self._limits.work_per_turn

    def compute[T](self, computation: Sliced[T]) -> T:
        """Run a computation and return its result.

        Raises `Interrupted` when the budget of the turn is used up.  The computation can then be continued.
        """
        try:
            while self.left > 0:
                work = next(computation)
                self.left -= work
                self.spent += work
        except StopIteration as stop:
            return stop.value  # type: ignore[no-any-return]
        except Refused:
            self.left -= REFUSAL_WORK
            self.spent += REFUSAL_WORK
            raise
        raise Interrupted

    def run(self, key: Hashable, task: Task, now: Now, out: Out) -> bool:
        """Start `task` now, or queue it if an earlier task with the same `key` is unfinished. Returns whether the task
        is already done."""
        if key in self.lanes or key in self.suspended:
            self.add(key, task)
            return False
        if now.mono != self._turn:
            self._turn, self.left = now.mono, self._limits.work_per_turn
        if task.advance(now, out):
            return True
        self.add(key, task)
        return False

    def add(self, key: Hashable, task: Task) -> None:
        """Queue a task at the end of the lane `key`, without running it now."""
        if key in self.suspended:
            self.suspended[key].append(task)
            return
        if key in self.lanes:
            self.lanes[key].append(task)
            return
        self.lanes[key] = deque((task,))
        self._schedule(key)
        if self.deadline is None:
            self.deadline = self._turn
            self._clocked.append(self)

    def suspend(self, key: Hashable) -> None:
        """Run no task of this lane until `resume`. Only the lane's running task may call this. It must then return
        False from `advance`, and keep no interrupted computation."""
        assert key not in self.suspended
        lane = self.lanes.get(key, deque())
        self.suspended[key] = list(lane)
        lane.clear()

    def resume(self, key: Hashable) -> None:
        """Let the tasks of a suspended lane run again, in their order."""
        for task in self.suspended.pop(key):
            self.add(key, task)

    def cancel(self, key: Hashable, task: Task) -> None:
        """Remove a waiting task from its lane. A task that does not wait is ignored."""
        if task in self.suspended.get(key, ()):
            self.suspended[key].remove(task)
        lane = self.lanes.get(key)
        if lane is not None and task in lane:
            lane.remove(task)
            task.partial = None
            if not lane:
                self._ready.pop(key, None)
                self._starved.pop(key, None)
                self._schedule(key)

    def wake(self, now: Now, out: Out) -> None:
        """Start a new turn, and advance the queued tasks until the work budget of the turn is used up."""
        self._turn, self.left = now.mono, self._limits.work_per_turn
        while self._ready and self.left > 0:
            key = next(iter(self._ready))
            del self._ready[key]
            lane = self.lanes[key]
            task = lane[0]
            if task.advance(now, out) and lane and lane[0] is task:
                lane.popleft()
            if self.lanes.get(key) is lane:
                self._schedule(key)
        if not self.lanes:
            self.deadline = None
            self._clocked.remove(self)

    def _schedule(self, key: Hashable) -> None:
        """Move a lane to the end of the queue of lanes, or remove the lane if it is empty."""
        lane, holding = self.lanes[key], self._holding
        if not lane or lane[0].partial is None:
            holding.pop(key, None)
            if self._starved and len(holding) < self._limits.computations_max:
                first = next(iter(self._starved))
                del self._starved[first]
                holding[first] = self._ready[first] = None
            if lane:
                self._ready[key] = None
            else:
                del self.lanes[key]
        elif key in holding or len(holding) < self._limits.computations_max:
            holding[key] = self._ready[key] = None
        else:
            lane[0].partial = None
            self._starved[key] = None


class Computation[T]:
    """This task runs one computation, which must not raise `Refused`, and passes its result to `then`."""

    __slots__ = ("_begin", "_scheduler", "_then", "partial")

    def __init__(
        self, scheduler: Scheduler, begin: Callable[[], Sliced[T]], then: Callable[[T, Now, Out], None]
    ) -> None:
        self._scheduler = scheduler
        self._begin = begin
        self._then = then
        self.partial: Sliced[Any] | None = None

    def advance(self, now: Now, out: Out) -> bool:
        """Continue the computation within the budget of this turn. Returns whether it is done."""
        if self._scheduler.left <= 0:
            return False
        self.partial = self.partial or self._begin()
        try:
            result = self._scheduler.compute(self.partial)
        except Interrupted:
            return False
        self.partial = None
        self._then(result, now, out)
        return True


class Sweep[T]:
    """A sweep is a task that calls `visit` for each item, spread over several turns of the scheduler, and finally calls
    `then`.

    `visit` returns its units of work, and must expect that the item has changed or is gone. The first `SWEEP_WORK_MIN`
    units are done even if the turn's budget is used up, so a sweep over few items finishes at once.
    """

    __slots__ = ("_items", "_scheduler", "_then", "_visit", "partial")

    def __init__(
        self,
        scheduler: Scheduler,
        items: Iterable[T],
        visit: Callable[[T, Now, Out], int],
        then: Callable[[Now, Out], None] | None = None,
    ) -> None:
        self._scheduler = scheduler
        self._items = deque(items)
        self._visit = visit
        self._then = then
        self.partial: Sliced[Any] | None = None

    def advance(self, now: Now, out: Out) -> bool:
        """Visit the next items. Returns whether all have been visited."""
        items, done, allowed = self._items, 0, max(self._scheduler.left, SWEEP_WORK_MIN)
        while items and done < allowed:
            done += self._visit(items.popleft(), now, out)
        self._scheduler.left -= done
        if not items and self._then is not None:
            self._then(now, out)
        return not items


class CallbackTask:
    """This task calls one function, whose units of work are known in advance, as soon as a turn has budget left."""

    __slots__ = ("_callback", "_scheduler", "_work", "partial")

    def __init__(self, scheduler: Scheduler, work: int, callback: Callable[[Now, Out], None]) -> None:
        self._scheduler = scheduler
        self._work = work
        self._callback = callback
        self.partial: Sliced[Any] | None = None

    def advance(self, now: Now, out: Out) -> bool:
        """Call the function if this turn has budget left. Returns whether it was called."""
        if self._scheduler.left <= 0:
            return False
        self._scheduler.left -= self._work
        self._callback(now, out)
        return True
