"""This module runs the trio tasks of a node, such as its HTTP server, as a guest of the hub (`driver.py`).

A wake-up through trio costs as much as a small request, and every request and every sync causes one. So the hub
sleeps in its own poller, and trio runs in its *guest mode*: a thread of trio waits for the sockets and timers of the
tasks, and wakes the hub when one of them can continue.

Invariant: the tasks run in the hub's thread, between two rounds. So they may use the node and the hub without a lock.
"""

from collections.abc import Awaitable, Callable
from queue import SimpleQueue
from threading import Lock
from typing import TYPE_CHECKING

import trio

if TYPE_CHECKING:
    from outcome import Outcome


class Guest:
    """A `Guest` is one run of trio, with `main` as its first task. It calls `wake_hub`, from any thread, whenever the
    hub must call `run_tasks`."""

    def __init__(self, main: Callable[[], Awaitable[object]], wake_hub: Callable[[], None]) -> None:
        self.callbacks: SimpleQueue[Callable[[], object]] = SimpleQueue()
        """The callback with which trio continues its run. There is at most one at a time."""
        self._wake_hub = wake_hub
        self._waking = Lock()
        """Is held during each call of `wake_hub`, so that none is in progress when `close` returns."""
        self._scope = trio.CancelScope()
        self._outcome: Outcome[None] | None = None
        """How the run has ended; None while it runs. If `main` returns, the hub goes on without tasks."""
        trio.lowlevel.start_guest_run(self._run, main, run_sync_soon_threadsafe=self._queue, done_callback=self._ended)

    def run_tasks(self) -> None:
        """Run each task that is ready up to its next checkpoint. Raises the exception of `main` if that has failed.
        This blocks while `callbacks` is empty."""
        self.callbacks.get()()
        if self._outcome is not None:
            self._outcome.unwrap()

    def close(self) -> None:
        """Cancel the tasks, and run them until they have ended."""
        try:
            self._scope.cancel()
            while self._outcome is None:
                self.run_tasks()
        finally:
            with self._waking:
                pass  # The thread of trio has left `wake_hub`, so the hub may close its descriptors.

    async def _run(self, main: Callable[[], Awaitable[object]]) -> None:
        with self._scope:
            await main()

    def _queue(self, callback: Callable[[], object]) -> None:
        with self._waking:
            self.callbacks.put(callback)
            self._wake_hub()

    def _ended(self, outcome: Outcome[None]) -> None:
        self._outcome = outcome
