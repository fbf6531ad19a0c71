"""This is the process that copies segments for compaction and for erasures. It reads jobs from its standard input, and
writes results to its standard output.

Invariant: it changes no existing file, and a new file gets its name only when it is complete and durable.  The process
ends when its standard input closes, so at the latest with its parent.
"""

import contextlib
import errno
import os
import pickle
import signal
import sys
import time
from queue import SimpleQueue
from threading import Thread

from odradek.core.features.erasure.rewriting import ErasureJob, erase
from odradek.core.limits import MIB
from odradek.core.maintenance.compaction.copying import clean
from odradek.core.maintenance.compaction.job import CleaningJob, CleaningResult
from odradek.core.maintenance.compaction.streams import DamagedInput
from odradek.core.types import Buffer, FileName
from odradek.io.base.file_calls import file_calls, patiently
from odradek.io.base.private_files import FILE_MODE
from odradek.io.base.processes import processes
from odradek.io.base.system import system
from odradek.io.broker.storage.cleaning import unfinished
from odradek.io.broker.storage.disk import read_at, write_all
from odradek.io.broker.storage.files import FILE_FLAGS, Files, OpenFile, check

SYNC_BYTES = 8 * MIB
"""The output file is synced each time this many bytes have been written, so that the broker's own syncs never wait
behind a large one."""

SPARE_BYTES = 64 * MIB
SPARE_PART = 20
"""The reserve of free space is `SPARE_BYTES`, or the disk's size divided by this number if that is less. A compaction
pass fails rather than take the reserve from producers."""


class WorkerFiles:
    """`WorkerFiles` implements `CleaningFiles` for one job, on real files and within the job's rate limit."""

    def __init__(self, root: str, job: CleaningJob | ErasureJob) -> None:
        self._files = Files(root, 1)
        self._temporary = unfinished(job.revision)
        self._output: OpenFile | None = None
        self._unsynced = 0
        self._rate = job.bytes_per_second
        self._free_at = time.monotonic()

    def read(self, file: FileName, at: int, size: int) -> bytes:
        self._pace(size)
        opened = patiently(lambda: self._files.existing(file))
        try:
            return b"" if opened is None else read_at(opened.fd, at, size)
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            raise DamagedInput(f"reading {file} at byte {at} failed: EIO") from None

    def write(self, file: FileName, data: Buffer) -> None:
        self._pace(len(data))
        space = file_calls.statvfs(self._files.root)
        spare = min(SPARE_BYTES, space.f_blocks * space.f_frsize // SPARE_PART)
        if space.f_blocks and space.f_bavail * space.f_frsize - len(data) < spare:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        if self._output is None:
            fd = file_calls.open(
                self._temporary, FILE_FLAGS | os.O_CREAT | os.O_EXCL, FILE_MODE, dir_fd=self._files.root
            )
            self._output = OpenFile(file, fd, 0)
        write_all(self._output, [data])
        self._unsynced += len(data)
        if self._unsynced >= SYNC_BYTES:
            self._unsynced = 0
            system.sync_file(self._output.fd)

    def finish(self, file: FileName) -> None:
        assert self._output is not None
        check(file)
        system.sync_file(self._output.fd)
        os.close(self._output.fd)
        self._output, self._unsynced = None, 0
        parent, _, base_name = file.rpartition("/")
        directory = self._files.open_directory(parent)
        try:
            root = self._files.root
            patiently(lambda: file_calls.rename(self._temporary, base_name, src_dir_fd=root, dst_dir_fd=directory))
            system.sync_directory(directory)
        finally:
            os.close(directory)

    def close(self) -> None:
        if self._output is not None:
            os.close(self._output.fd)
            file_calls.unlink(self._temporary, dir_fd=self._files.root)
        self._files.close()

    def _pace(self, size: int) -> None:
        """Sleep as long as the job's rate limit requires, and count `size` bytes against it. Reads count like writes,
        as in Kafka."""
        now = time.monotonic()
        if self._free_at > now:
            time.sleep(self._free_at - now)
        self._free_at = max(self._free_at, now) + size / max(1.0, self._rate)


def perform(root: str, job: CleaningJob | ErasureJob) -> CleaningResult | str:
    """Run a job, and return its result, or the errno name of the error that ended it."""
    try:
        with contextlib.closing(WorkerFiles(root, job)) as files:
            return erase(job, files) if isinstance(job, ErasureJob) else clean(job, files)
    except OSError as error:
        return errno.errorcode.get(error.errno or 0, "EIO")
    except MemoryError:
        return "ENOMEM"


def _listen(jobs: SimpleQueue[CleaningJob | ErasureJob]) -> None:
    try:
        with processes.standard_input() as pipe:
            while True:
                jobs.put(pickle.load(pipe))
    finally:
        os._exit(0)


def main(root: str) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # A terminal sends it to the broker too, which ends this process.
    with contextlib.suppress(OSError):
        processes.lower_priority()
    jobs: SimpleQueue[CleaningJob | ErasureJob] = SimpleQueue()
    Thread(target=_listen, args=(jobs,), daemon=True).start()
    try:
        while True:
            pickle.dump(perform(root, jobs.get()), sys.stdout.buffer)
            sys.stdout.buffer.flush()
    except BrokenPipeError:  # The broker was killed, and `_listen` has not noticed that yet.
        os._exit(0)


if __name__ == "__main__":
    main(sys.argv[1])
