"""This module has the threads that read from the disk what is not in the page cache.

The hub, which is the node's event loop, submits a `ReadJob`. A thread performs it, adds it to `Readers.finished`, and
wakes the hub. The hub takes the finished jobs one by one, and serves its connections in between.

A read that hangs keeps its thread, and clients repeat their requests. So each file gets only a share of the threads
(`ReadQueue`), and the reads for which a write waits have threads of their own.

Invariant: at most `THREADS_MAX` jobs of each of the two queues were given to threads and not yet taken back. That
bounds the memory of their results, however many jobs wait.
"""

import errno
from collections import OrderedDict, deque
from collections.abc import Callable
from queue import SimpleQueue
from threading import Lock, Thread
from typing import Final

from odradek.core.errors import Broken
from odradek.core.types import FileName
from odradek.io.base.file_calls import file_calls
from odradek.io.broker.storage.disk_operations import DiskOperations
from odradek.io.broker.storage.files import OpenFile

THREADS_MAX: Final = 16
"""The number of reads of one queue that can wait for the disk at once. A thread is started when all others are busy."""

THREADS_PER_FILE: Final = 4
"""The most threads for one file. It gets more than one only while less than half of `THREADS_MAX` are busy."""

QUEUED_MAX: Final = 100_000
"""If this many jobs wait for a thread, the hub performs further ones itself, which slows their source down."""


class ReadJob:
    """A read of `size` bytes from position `at`. The hub calls `on_done` when it has taken the finished job."""

    __slots__ = ("at", "data", "delays_truncation", "file", "on_done", "queue", "size", "why")

    def __init__(self, file: OpenFile, at: int, size: int, on_done: Callable[[ReadJob], None]) -> None:
        self.file = file
        self.at = at
        self.size = size
        self.on_done = on_done
        self.delays_truncation = False
        """Whether a truncation of these bytes must wait for the job."""
        self.queue: ReadQueue | None = None
        """The queue through which the job gets its thread; None if the hub performs it."""
        self.data = b""
        """The bytes that were read. They are fewer than `size` if the file ends there, or if the read failed there."""
        self.why = ""
        """The errno name of the failure, if the read has failed."""

    def perform(self) -> None:
        """Read the bytes, and wait for the disk if necessary."""
        try:
            while (done := len(self.data)) < self.size:
                piece = file_calls.pread(self.file.fd, self.size - done, self.at + done)
                if not piece:
                    return
                self.data += piece
        except OSError as error:
            self.why = errno.errorcode.get(error.errno or 0, "EIO")


class ReadQueue:
    """A queue that shares `THREADS_MAX` threads among files, which take turns. A file is known by its inode, because it
    may be open several times, and a new file may get the name of one that hangs."""

    def __init__(self) -> None:
        self.waiting_count = 0
        self._waiting: OrderedDict[tuple[int, int] | None, deque[ReadJob]] = OrderedDict()
        """The jobs that wait for a thread, by inode, in the order of the files' turns."""
        self._running: list[tuple[int, int] | None] = []
        """The inode of each job that has a thread."""

    def add(self, job: ReadJob) -> None:
        job.queue = self
        self._waiting.setdefault(job.file.inode, deque()).append(job)
        self.waiting_count += 1

    def admit(self) -> ReadJob | None:
        """Remove and return the next job that may have a thread now. Only files that have a thread are passed over."""
        if len(self._running) >= THREADS_MAX:
            return None
        share = THREADS_PER_FILE if len(self._running) < THREADS_MAX // 2 else 1
        jobs = next((jobs for inode, jobs in self._waiting.items() if self._running.count(inode) < share), None)
        if jobs is None:
            return None
        job = jobs.popleft()
        if jobs:
            self._waiting.move_to_end(job.file.inode)
        else:
            del self._waiting[job.file.inode]
        self.waiting_count -= 1
        self._running.append(job.file.inode)
        return job

    def release(self, job: ReadJob) -> None:
        """Take back the thread of a finished job."""
        self._running.remove(job.file.inode)


class Readers:
    """The reader threads of one data directory, and their jobs. A thread calls `wake` when it has finished a job.

    A submitted job pins its file, so it still reads the same bytes after the file was removed or replaced. The hub
    passes the file to `unpin` when it takes the job back.
    """

    def __init__(self, wake: Callable[[], None], unpin: Callable[[OpenFile], None], operations: DiskOperations) -> None:
        self.finished: deque[ReadJob] = deque()
        """The jobs that wait for `take`. The hub adds those that it has performed itself, and has no time for yet."""
        self.submitted: dict[FileName, dict[ReadJob, None]] = {}
        """The submitted jobs of each file that `take` has not returned yet, the oldest first."""
        self._wake = wake
        self._unpin = unpin
        self._operations = operations
        self._ordinary = ReadQueue()
        self._urgent = ReadQueue()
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
        """Have a thread perform a job. An urgent job, for which a write waits, never waits for an ordinary one."""
        job.file.pins += 1
        self.submitted.setdefault(job.file.name, {})[job] = None
        queue = self._urgent if is_urgent else self._ordinary
        if queue.waiting_count >= QUEUED_MAX:
            job.perform()
            self.finished.append(job)
        else:
            queue.add(job)
            self._start_jobs(queue)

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
        if job.queue is not None:
            self._busy_threads -= 1
            job.queue.release(job)
            self._start_jobs(job.queue)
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

    def _start_jobs(self, queue: ReadQueue) -> None:
        while (job := queue.admit()) is not None:
            self._busy_threads += 1
            self._started.put(job)
            if self._threads < self._busy_threads:
                self._threads += 1
                Thread(target=self._run, name="read", daemon=True).start()

    def _run(self) -> None:
        while (job := self._started.get()) is not None:
            try:
                with self._operations.timed("read", job.file.name):
                    job.perform()
            except Exception as bug:
                self._bug = bug
            with self._closing:
                if self._is_closed:
                    return
                self.finished.append(job)
                self._wake()
            del job  # An idle thread must not keep the bytes in memory.
