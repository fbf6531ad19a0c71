"""Threads that do blocking work for the event loop, each one job after the other.

Invariant: its queue is bounded, a job that was cancelled while it waited does not run, and a job that hangs does not
keep the process from ending, as it would in a ThreadPoolExecutor.
"""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Any

from odradek.io.web.registry.errors import Code, RegistryError

JOBS_MAX = 1000


class Lane:
    """A queue of blocking jobs, and the threads that run them for the event loop. Each thread calls `last` when it
    ends."""

    def __init__(self, name: str, last: Callable[[], None] = lambda: None, threads: int = 1) -> None:
        self._jobs: SimpleQueue[tuple[Callable[[], Any], Future[Any]] | None] = SimpleQueue()
        for _ in range(threads):
            threading.Thread(target=self._work, args=(last,), name=f"registry {name}", daemon=True).start()

    def run[T](self, job: Callable[[], T]) -> asyncio.Future[T]:
        """Queue a job, and return a future for its result or exception. Raises `RegistryError` if `JOBS_MAX` jobs are
        already waiting."""
        return asyncio.wrap_future(self.submit(job))

    def submit[T](self, job: Callable[[], T]) -> Future[T]:
        """Like `run`, for a caller outside of the event loop."""
        if self._jobs.qsize() >= JOBS_MAX:
            raise RegistryError(Code.UNAVAILABLE, "Too many requests are waiting: try again")
        future: Future[T] = Future()
        self._jobs.put((job, future))
        return future

    def close(self) -> None:
        self._jobs.put(None)

    def _work(self, last: Callable[[], None]) -> None:
        for job, future in iter(self._jobs.get, None):
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(job())
                except Exception as error:
                    future.set_exception(error)
        self.close()  # For the next thread.
        last()
