"""This module has the threads that read from the disk what is not in the page cache.

The hub, which is the node's event loop, submits a `ReadJob`. A thread performs it, adds it to `Readers.finished`, and
wakes the hub. The hub takes the finished jobs one by one, and serves its connections in between.

Invariant: at most `THREADS_MAX` jobs were given to threads and not yet taken back. That bounds the memory of their
results, however many jobs wait.
"""

import errno
import os
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from threading import Lock, Thread
from typing import Final

from odradek.core.errors import Broken
from odradek.core.types import FileName
from odradek.io.broker.files import OpenFile

THREADS_MAX: Final = 16
"""The number of reads that can wait for the disk at once. A thread is started when all others are busy."""

QUEUED_MAX: Final = 100_000
"""If this many jobs wait for a thread, the hub performs further ones itself, which slows their source down."""


class ReadJob:
    """A read of `size` bytes from position `at`. The hub calls `on_done` when it has taken the finished job."""

    __slots__ = ("at", "data", "delays_truncation", "file", "has_thread", "on_done", "size", "why")

    def __init__(self, file: OpenFile, at: int, size: int, on_done: Callable[["ReadJob"], None]) -> None:
        self.file = file
        self.at = at
        self.size = size
        self.on_done = on_done
        self.delays_truncation = False
        """Whether a truncation of these bytes must wait for the job."""
        self.has_thread = False
        """Whether the job was given to a thread."""
        self.data = b""
        """The bytes that were read. They are fewer than `size` if the file ends there, or if the read failed there."""
        self.why = ""
        """The errno name of the failure, if the read has failed."""

    def perform(self) -> None:
        """Read the bytes, and wait for the disk if necessary."""
        try:
            while (done := len(self.data)) < self.size:
                piece = os.pread(self.file.fd, self.size - done, self.at + done)
                if not piece:
                    return
                self.data += piece
        except OSError as error:
            self.why = errno.errorcode.get(error.errno or 0, "EIO")


class Readers:
    """The reader threads of one data directory, and their jobs. A thread calls `wake` when it has finished a job.

    A submitted job pins its file, so it still reads the same bytes after the file was removed or replaced. The hub
    passes the file to `unpin` when it takes the job back.
    """

    def __init__(self, wake: Callable[[], None], unpin: Callable[[OpenFile], None]) -> None:
        self.finished: deque[ReadJob] = deque()
        """The jobs that wait for `take`. The hub adds those that it has performed itself, and has no time for yet."""
        self.submitted: dict[FileName, dict[ReadJob, None]] = {}
        """The submitted jobs of each file that `take` has not returned yet, the oldest first."""
        self._wake = wake
        self._unpin = unpin
        self._queued: deque[ReadJob] = deque()
        """The jobs that wait for a thread."""
        self._started: SimpleQueue[ReadJob | None] = SimpleQueue()
        """Passes jobs to the threads. None ends a thread."""
        self._threads = 0
        self._busy_threads = 0
        self._bug: Exception | None = None
        """An exception in a thread other than the failure of a read."""
        self._is_closed = False
        self._closing = Lock()
        """Keeps a thread from calling `wake` after `close`."""

    def submit(self, job: ReadJob, is_urgent: bool = False) -> None:
        """Have a thread perform a job. An urgent job overtakes those that wait for a thread."""
        job.file.pins += 1
        self.submitted.setdefault(job.file.name, {})[job] = None
        if self._busy_threads < THREADS_MAX:
            self._start(job)
        elif len(self._queued) >= QUEUED_MAX:
            job.perform()
            self.finished.append(job)
        elif is_urgent:
            self._queued.appendleft(job)
        else:
            self._queued.append(job)

    def take(self) -> ReadJob:
        """Remove the first job from `finished`, release its file, and give its thread to the next job."""
        if self._bug is not None:
            raise Broken("a reader thread failed") from self._bug
        job = self.finished.popleft()
        jobs_of_file = self.submitted.get(job.file.name, {})
        if job in jobs_of_file:
            del jobs_of_file[job]
            if not jobs_of_file:
                del self.submitted[job.file.name]
            self._unpin(job.file)
        if job.has_thread:
            self._busy_threads -= 1
            if self._queued:
                self._start(self._queued.popleft())
        return job

    def delaying_truncation(self, name: FileName, size: int) -> ReadJob | None:
        """Return the newest job for which a truncation of this file to `size` bytes must wait, if there is one."""
        jobs = reversed(self.submitted.get(name, {}))
        return next((job for job in jobs if job.delays_truncation and job.at + job.size > size), None)

    def close(self) -> None:
        """Discard all jobs and release their files. This does not wait for the disk: a thread ends after its read."""
        with self._closing:
            self._is_closed = True
        for _ in range(self._threads):
            self._started.put(None)
        for jobs_of_file in self.submitted.values():
            for job in jobs_of_file:
                self._unpin(job.file)
        self.submitted.clear()

    def _start(self, job: ReadJob) -> None:
        job.has_thread = True
        self._busy_threads += 1
        self._started.put(job)
        if self._threads < self._busy_threads:
            self._threads += 1
            Thread(target=self._run, name="read", daemon=True).start()

    def _run(self) -> None:
        while (job := self._started.get()) is not None:
            try:
                job.perform()
            except Exception as bug:
                self._bug = bug
            with self._closing:
                if self._is_closed:
                    return
                self.finished.append(job)
                self._wake()
            del job  # An idle thread must not keep the bytes in memory.
