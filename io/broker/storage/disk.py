"""This module performs the node's disk effects on a real file system, under the contract in `core/effects.py`.

Invariant: appends, truncates, removes and reads of cached bytes happen inline and in order.  Syncs, replaces and all
other reads run in other threads.  While a file is being replaced, all other effects on it wait.

A read in a thread returns the bytes that the file had when the read was requested, because its range ends where the
file ended then, and it keeps the file open.  Only a truncation could change these bytes, so that waits for the read.

When descriptors are scarce, an effect whose file cannot be opened waits (`Disk.waiting`) until another file is closed.
The least recently used files are synced in the background and then closed; effects on such a file wait meanwhile.

An effect whose file another program holds waits too, and is repeated (`held_files.py`).

The completions of one file keep their order among the inline effects, and among the syncs of one kind (commit or
background).  A sync in flight does not delay the completion of a later append or read, so no response waits for a sync
that it does not need.
"""

import errno
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Protocol

from odradek.core.effects import Append, FileSlice, HardLink, List, Read, Release, Remove, Replace, Sync, Truncate
from odradek.core.events import Done, Event, Failed
from odradek.core.types import Buffer, FileName, Instant, made
from odradek.io.base import page_cache
from odradek.io.base.errors import FileHeld
from odradek.io.base.file_calls import file_calls
from odradek.io.broker.storage.disk_operations import DiskOperations
from odradek.io.broker.storage.failed_sync import forget_last_run, record_failure
from odradek.io.broker.storage.files import NO_DESCRIPTOR, Files, OpenFile, check, parents
from odradek.io.broker.storage.held_files import HeldFiles
from odradek.io.broker.storage.presence import Presence
from odradek.io.broker.storage.reading import Readers, ReadJob
from odradek.io.broker.storage.syncing import (
    HELD_AFTER_WRITE,
    HELD_BEFORE_WRITE,
    CloseJob,
    Health,
    Job,
    ReplaceJob,
    Syncer,
    SyncJob,
)

IOV_MAX: Final = 1024
"""The kernel's limit on the number of buffers in one `writev`."""

ARRIVALS: Final = 64
"""Open files leave some descriptors free, so that new connections can be accepted at once. This is the upper bound on
their number."""

ARRIVALS_PART: Final = 16
"""The descriptors that are kept free for new connections are at most the total budget of descriptors divided by this
number."""

TAIL_BYTES: Final = 256 << 10
"""This many bytes at the end of a file count as cached if they were appended in this second or the last. That saves
readers at the end of a log the system calls of a check."""

PROMPT_READ_BYTES: Final = 1 << 20
"""When a round of the hub has read this many cached bytes, the completions of further reads wait until the hub has time
for them. A completion often causes the next read, and such a chain must not hold up the other connections."""

INLINE_READ_BYTES: Final = 8 << 20
"""When a round has read this many cached bytes, further large reads go to the threads as if they were not cached."""

SMALL_READ_BYTES: Final = 16 << 10
"""A smaller read counts as one of this size towards these two limits."""

FILES_ARE_GONE: Final = (
    "files of the data directory are gone: {}. Find out what has changed them, such as a cleaner of temporary files,"
    " before you start the node again"
)

Syncs = dict[OpenFile | FileName, SyncJob]
"""The sync jobs that one batch of disk effects has requested, one for each file. The key is the open file if there is
one, and otherwise its name, so that a file that was removed and created again under the same name gets a job of its
own."""


class Named(Protocol):
    """A disk effect on one file."""

    @property
    def file(self) -> FileName: ...
    @property
    def then(self) -> Any: ...


class Disk:
    """A `Disk` performs effects on the files below `root`, and collects their completions in `events` for the hub
    (`driver.py`).

    `wake` is called from a thread when `collect` or `finish_read` has a completion to take.  Only one process uses the
    directory.
    """

    def __init__(self, root: str, wake: Callable[[], None], descriptors: int) -> None:
        self.events: list[Event] = []
        self.cumulated = 0
        """A lower bound on how many of `events` are the `Done` of a cumulative append, whose completion also counts for
        the cumulative appends to the file directly before it. The event loop (`Hub`) resets the count when it takes the
        events."""
        self.root = root
        self.descriptors = descriptors
        """The budget of descriptors that files and connections share. Connections have priority (`make_way`)."""
        self.health = Health(lambda: record_failure(root))
        self.files = Files(root, descriptors)
        self.presence = Presence(root, self.files.root)
        self.operations = DiskOperations()
        self.commit = Syncer("commit", self.files, self.health, self.operations, wake)
        """The thread for all syncs and replacements of files, except those that are requested in the background."""
        self.behind = Syncer("behind", self.files, self.health, self.operations, wake, paced=True)
        """The thread for background syncs and replacements, and for closing removed files."""
        self.readers = Readers(wake, self._unpin_in_background, self.operations)
        self.round_read_bytes = 0
        """The cached bytes that the present round has read. The hub resets the count."""
        self.now_s = 0
        """The monotonic time in seconds, which the hub updates about once a second."""
        self.awaited_reads: dict[FileName, ReadJob] = {}
        """For each file whose next append or truncation must wait for a read in a thread: that read."""
        self.resumed: Named | None = None
        """The effect that has waited for a read, while it is performed."""
        self.cut_files: dict[FileName, tuple[OpenFile, ...]] = {}
        """The old descriptors of truncated files, which unsent responses may still use (see `truncate`)."""
        self.dirty: dict[FileName, OpenFile] = {}
        """Files with appends to write."""
        self.full: list[OpenFile] = []
        """Files in which an append has failed. Further appends to them fail until the next `flush`."""
        self.syncs: tuple[Syncs, Syncs] = ({}, {})
        """The sync jobs that the next `flush` will submit, as a pair: the jobs for the commit thread (`commit`), and
        the jobs for the background thread (`behind`)."""
        self.replaces: list[Job] = []
        self.owed = False
        """Whether `flush` has pending work other than writing appends."""
        self.held: dict[FileName, deque[Named]] = {}
        """The postponed effects of each file that is being replaced, is being closed, or is waiting for a file
        descriptor, a read or another program."""
        self.held_files = HeldFiles(wake)
        """The files that other programs hold."""
        self.replacing: dict[FileName, None] = {}
        self.waiting: dict[FileName, None] = {}
        """Files that wait for a descriptor, in the order in which they get one."""
        self.system_exhausted = False
        """Whether the operating system refused to open a file although this process was below its own limit of
        descriptors. An immediate retry would then fail too."""
        self.closing: dict[OpenFile, None] = {}
        """Files that are being synced in order to be closed."""
        self.lists: list[List] = []
        """The `List` effects that are postponed until all earlier effects are performed, because the listing must
        reflect those."""
        self.lent = 0
        """The number of references (pins) that keep files open because unsent responses contain byte ranges of those
        files."""
        self.acts: dict[type, Callable[[Any], None]] = {
            Append: self.append,
            Sync: self.sync,
            Read: self.read,
            Truncate: self.truncate,
            Replace: self.replace,
            Remove: self.remove,
            HardLink: self.link,
            Release: self.release,
            List: self.list,
        }
        """The method that performs each type of effect."""

    # Effects -----------------------------------------------------------------------------------------------------

    def append(self, effect: Append) -> None:
        """Queue the chunks of an append; `flush` writes all chunks of a file together."""
        name, chunks, then, cumulative = effect
        if (self.held or self.health.dead) and self._hold_or_fail(effect):
            return
        file = self.dirty.get(name)
        if file is None:
            try:
                file = self.files.created(name)
            except OSError as error:
                self._wait_or_fail(effect, error)
                return
            if file.appended_in_s != self.now_s:
                if file.appended_in_s < self.now_s - 1 and self._waits_for_page(effect, file, file.size):
                    return
                file.appended_in_s = self.now_s
                file.fresh_from = file.size
            self.dirty[name] = file
        elif cumulative and file.pending[-1][2]:
            before = file.pending[-1][0]
            before += chunks
            file.pending[-1] = (before, then, True)
            return
        file.pending.append(([*chunks], then, cumulative))

    def sync(self, effect: Sync) -> None:
        """Queue the sync of a file; `flush` submits it, after the appends that were requested before."""
        if self._hold_or_fail(effect):
            return
        try:
            file = self.files.existing(effect.file)
        except OSError as error:
            self._wait_or_fail(effect, error)
            return
        self.owed = True
        jobs = self.syncs[effect.behind]
        job = jobs.get(file or effect.file)
        if job is not None:
            job.thens.append(effect.then)
            return
        if file is not None:
            file.pins += 1
        jobs[file or effect.file] = made(SyncJob, (file, 0, (), [effect.then]))

    def read(self, effect: Read) -> None:
        """Read a range of a file: at once if it is cached, and otherwise in a thread. A missing file reads as empty."""
        if self._hold_or_fail(effect):
            return
        try:
            self._write_pending(effect.file)
            file = self.files.borrowed(effect.file)
        except OSError as error:
            self._wait_or_fail(effect, error)
            return
        if file is None:
            self.events.append(Done(effect.then, b""))
            return
        size = max(0, min(effect.size, file.size - effect.at))
        job = ReadJob(file, effect.at, size, partial(self._complete_read, effect.then))
        fits_round = size <= SMALL_READ_BYTES or self.round_read_bytes < INLINE_READ_BYTES
        if size == 0 or (fits_round and self.is_cached(file, effect.at, size)):
            self._read_inline(job)
        elif self.files.table.get(effect.file) is file:
            job.delays_truncation = True
            self.readers.submit(job)
        else:
            self._wait_for_descriptor(effect)  # The file was opened beyond the limit, so it cannot stay open.
        self.files.unpin(file)

    def truncate(self, effect: Truncate) -> None:
        """Shorten a file. Unsent responses that contain ranges of the file keep its old descriptor. The new size is
        recorded in that descriptor's `OpenFile.cut`, so that ranges beyond it are not sent."""
        if self._hold_or_fail(effect):
            return
        try:
            file = self._open_written(effect.file)
            if file is not None and file.size > effect.size:
                if (read := self.readers.delaying_truncation(effect.file, effect.size)) is not None:
                    self._wait_for_read(effect, read)
                    return
                if self._waits_for_page(effect, file, effect.size):
                    return
                self._before_change(file)
                file_calls.ftruncate(file.fd, effect.size)
                file.size = effect.size
                file.written += 1
                if file.pins > 1:
                    self.cut_files[effect.file] = (*self.cut_files.get(effect.file, ()), file)
                    self.files.forget(effect.file)
                for old in self.cut_files.get(effect.file, ()):
                    old.cut = min(old.cut, effect.size)
        except OSError as error:
            self._wait_or_fail(effect, error)
            return
        self.events.append(Done(effect.then))

    def replace(self, effect: Replace) -> None:
        """Queue the replacement of a file for a sync thread. Other effects on the file wait until it is done."""
        if self._hold_or_fail(effect):
            return
        try:
            check(effect.file)
            self._write_pending(effect.file)
            self.files.make_directories(effect.file)
        except OSError as error:
            self._wait_or_fail(effect, error)
            return
        self.presence.forget(effect.file)
        self.files.forget(effect.file)  # Windows replaces no file that is open.
        directories = parents(effect.file)
        self.files.changed_entry(directories[0])
        self.replacing[effect.file] = None
        self.held[effect.file] = deque()
        self.owed = True
        job = ReplaceJob(effect.file, effect.data, self.files.unsynced(directories), effect.then)
        if effect.behind:
            self.behind.submit([job])
        else:
            self.replaces.append(job)

    def remove(self, effect: Remove) -> None:
        """Unlink a file at once. The background thread frees its blocks, unless a reader still has it open, and makes
        the removal durable."""
        if self._hold_or_fail(effect):
            return
        check(effect.file)
        directory = parents(effect.file)[0]
        if directory in self.held_files.removing_in:
            self._wait_for_holder(effect)
            return
        try:
            self._open_written(effect.file)
            file = self.files.remove(effect.file, keep=any(parents(name)[0] == directory for name in self.replacing))
        except OSError as error:
            self._wait_or_fail(effect, error)
            return
        self.presence.forget(effect.file)
        if file is not None:
            self._unpin_in_background(file)
        self.owed = True
        self.syncs[True].setdefault(effect.file, SyncJob(None, 0, (), [])).thens.append(effect.then)

    def link(self, effect: HardLink) -> None:
        """Make a hard link at once. Both threads sync its directories, so that no later sync overtakes that."""
        if self.health.dead:
            self.events.append(Failed(effect.then, "EIO"))
            return
        self._write_pending(effect.file)
        try:
            self.files.link(effect.file, effect.to)
        except OSError as error:
            self.events.append(Failed(effect.then, errno.errorcode.get(error.errno or 0, "EIO")))
            return
        self.owed = True
        self.syncs[False].setdefault(effect.to, SyncJob(None, 0, (), []))
        self.syncs[True].setdefault(effect.to, SyncJob(None, 0, (), [])).thens.append(effect.then)

    def release(self, effect: Release) -> None:
        """Close a file, unless it is in use or has unsynced writes."""
        file = self.files.table.get(effect.file)
        if file is not None and file.idle and file.closable and effect.file not in self.held:
            self.files.forget(effect.file)

    def list(self, effect: List) -> None:
        """List the directory; all effects requested before are visible."""
        if self.health.dead:
            self.events.append(Failed(effect.then, "EIO"))
            return
        if self.held:
            self.lists.append(effect)
            return
        self.write_appends()
        try:
            listing = self.files.listing()
        except OSError as error:
            self.events.append(Failed(effect.then, self._reason(error)))
            return
        self.presence.listed(listing)
        self.events.append(Done(effect.then, listing))

    # Slices to send ----------------------------------------------------------------------------------------------

    def pin(self, name: FileName) -> OpenFile | None:
        """Open a file from which a response will send a byte range (a slice), or return None if it cannot be opened.
        The file stays readable until `unpin`, even after it was removed."""
        if self.health.dead or name in self.replacing:
            return None
        try:
            self._write_pending(name)
            file = self.files.borrowed(name)
        except OSError:
            return None
        if file is not None:
            self.lent += 1
        return file

    def unpin(self, file: OpenFile) -> None:
        """Release a file that `pin` kept open for a response, after that response's byte range was sent or
        discarded."""
        self.lent -= 1
        self.files.unpin(file)

    def is_cached(self, file: OpenFile, at: int, size: int) -> bool:
        """Whether these bytes, at least one, can be read without waiting for the disk."""
        if file.appended_in_s >= self.now_s - 1 and at >= file.fresh_from and file.size - at <= TAIL_BYTES:
            return True
        return page_cache.is_cached(file.fd, at, size)

    def read_cached(self, slice_: FileSlice) -> bytes | None:
        """Return the bytes of a slice if its file is open, and they can be read without waiting. Otherwise, also after
        an error, or if they are still queued for writing, return None: the caller must then use `pin`."""
        name, at, size = slice_
        file = self.files.table.get(name)
        if file is None or self.health.dead or name in self.replacing or not self.is_cached(file, at, size):
            return None
        self.files.existing(name)  # The file now counts as recently used.
        try:
            data = file_calls.pread(file.fd, size, at)
        except OSError:
            return None
        return data if len(data) == size else None

    def load(self, job: ReadJob) -> None:
        """Have a thread read a part of a slice that is not cached."""
        self.readers.submit(job)

    def scarce(self, file: OpenFile) -> bool:
        """Whether a file that was just pinned for a response should be read into memory and unpinned at once, so that
        slow readers do not use up the file descriptors."""
        return self.lent > self.files.limit // 2 or self.files.table.get(file.name) is not file

    def make_way(self, connections: int) -> bool:
        """Lower the limit of open files, so that descriptors remain for `connections` connections and a few more.
        Returns False if the open files do not yet leave enough descriptors for `connections`, so that some files must
        be closed first."""
        spare = min(ARRIVALS, self.descriptors // ARRIVALS_PART)
        self.files.limit = max(1, self.descriptors - connections - spare)
        return self.files.open + connections <= self.descriptors

    # Called by the hub -------------------------------------------------------------------------------------------

    def flush(self) -> None:
        """Write the queued appends, and start the queued syncs. Unlike the hub, first complete all finished reads."""
        while self.readers.finished:
            self.finish_read()
        self.round_read_bytes = 0
        self.perform()
        self.hand_over()

    def hand_over(self) -> None:
        """Wake the sync threads for the jobs that `perform` has submitted. This is the second half of `flush`."""
        if self.commit.submitted:
            self.commit.hand_over()
        if self.behind.submitted:
            self.behind.hand_over()

    def perform(self) -> None:
        """Write the queued appends, and submit the queued syncs. This is the first half of `flush`, which the hub calls
        after each batch of effects."""
        while True:
            if self.waiting:
                self.system_exhausted = False
                self._admit()
            if self.dirty:
                self.write_appends()
            if self.owed:
                self._submit_queued()
            if self.waiting or self.files.open > self.files.limit:
                self._free_descriptors()
            # These steps can free a descriptor without a thread, so no wake-up would come for the files that wait.
            if not self.waiting or self.system_exhausted or not self.files.room():
                break
        if self.lists and not self.held:
            lists, self.lists = self.lists, []
            for effect in lists:
                self.list(effect)

    def collect(self) -> None:
        """Move the completions of both sync threads to `events`, and repeat the effects on held files."""
        if self.held_files.attempts:
            self.held_files.retry(self.held.__contains__)
        for syncer in (self.commit, self.behind):
            for job, why in syncer.take():
                if isinstance(job, SyncJob):
                    self._synced(job, why)
                elif isinstance(job, ReplaceJob):
                    self._replaced(job, why, syncer)
                else:
                    self.files.open -= 1

    def finish_read(self) -> None:
        """Complete the first read in `readers.finished`, and perform the effects that have waited for it."""
        job = self.readers.take()
        job.on_done(job)
        name = job.file.name
        if self.awaited_reads.get(name) is job:
            del self.awaited_reads[name]
            self.resumed = self.held[name][0]
            self._release(name)
            self.resumed = None

    def set_time(self, now_s: int) -> None:
        """Set `now_s`, and forget the old descriptors of truncated files that were closed meanwhile."""
        self.now_s = now_s
        for name, files in tuple(self.cut_files.items()):
            self.cut_files[name] = tuple(file for file in files if file.pins)
            if not self.cut_files[name]:
                del self.cut_files[name]

    @property
    def busy(self) -> bool:
        """Whether a thread has jobs, or work waits for `flush` or for another program."""
        queued = self.dirty or self.syncs[0] or self.syncs[1] or self.replaces or self.held
        return bool(
            queued or self.readers.submitted or self.readers.finished or self.commit.waiting or self.behind.waiting
        )

    def check_files(self) -> bool:
        """Return False, and end all writing, if the files that the node writes to are gone (see `presence`)."""
        try:
            missing = self.presence.check()
        except OSError as error:
            if error.errno != errno.EIO:
                return True  # An error such as a lack of rights to the parent directory shows no loss.
            self.health.fail()  # The file system has shut down.
            return False
        if missing:
            self._files_are_gone(missing)
        return not missing

    def close(self, by: Instant | None = None) -> None:
        """Finish the jobs of the sync threads, as far as possible before the time `by`. Then close every file."""
        self.held_files.close()
        self.readers.close()
        self.commit.close(by)
        self.behind.close(by)
        self.files.close()

    # Reads -------------------------------------------------------------------------------------------------------

    def _read_inline(self, job: ReadJob) -> None:
        job.perform()
        if self.round_read_bytes < PROMPT_READ_BYTES:
            job.on_done(job)
        else:
            self.readers.finished.append(job)
        self.round_read_bytes += max(job.size, SMALL_READ_BYTES)

    def _complete_read(self, then: Any, job: ReadJob) -> None:
        # After a failure, only these bytes cannot be read; the node decides what follows (contract, clause 7).
        self.events.append(Failed(then, job.why) if job.why else Done(then, job.data))

    def _waits_for_page(self, effect: Named, file: OpenFile, position: int) -> bool:
        """Postpone an append or a truncation at `position`, and return True, if that is inside a page which is not
        cached. The kernel reads a page before it changes a part of it, so a thread reads the page first."""
        if effect is self.resumed or position % page_cache.PAGE_BYTES == 0 or self.is_cached(file, position - 1, 1):
            return False
        job = ReadJob(file, position - 1, 1, lambda _: None)
        self.readers.submit(job, is_urgent=True)
        self._wait_for_read(effect, job)
        return True

    def _wait_for_read(self, effect: Named, job: ReadJob) -> None:
        self.held[effect.file] = deque([effect])
        self.awaited_reads[effect.file] = job

    # Details -----------------------------------------------------------------------------------------------------

    def _unpin_in_background(self, file: OpenFile) -> None:
        """Release a reference to a file. The background thread closes a removed file, because that frees its blocks."""
        if file.is_removed and file.pins == 1:
            self.behind.submit([CloseJob(file)])
        else:
            self.files.unpin(file)

    def _before_change(self, file: OpenFile) -> None:
        """Raise OSError if the file that this one continues is gone."""
        if missing := self.presence.changing(file):
            self._files_are_gone(missing)
            raise OSError(errno.ENOENT, missing)

    def _files_are_gone(self, missing: str) -> None:
        self.health.give_up(FILES_ARE_GONE.format(missing))
        forget_last_run(self.files.root)

    def _submit_queued(self) -> None:
        self.owed = False
        for file in self.full:
            file.full = False
        self.full.clear()
        commits, background_syncs = self.syncs
        if commits:
            self._submit(commits, self.commit)
        if background_syncs:
            self._submit(background_syncs, self.behind)
        if self.replaces:
            self.commit.submit(self.replaces)
            self.replaces = []

    def _hold_or_fail(self, effect: Named) -> bool:
        """Fail the effect if the data directory has had a disk failure, or postpone it if its file is `held`.
        Returns True in these cases, and False if the caller can perform the effect now."""
        if self.health.dead:
            self.events.append(Failed(effect.then, "EIO"))
            return True
        held = self.held.get(effect.file)
        if held is None:
            return False
        held.append(effect)
        return True

    def _release(self, name: FileName) -> None:
        """Perform the postponed effects of a file in order. If one of them blocks the file again, the rest are
        postponed again."""
        held = self.held.pop(name)
        while held:
            effect = held.popleft()
            if name in self.held:
                self.held[name].append(effect)
            else:
                self.acts[type(effect)](effect)

    def _admit(self) -> None:
        """Open the files that have waited longest for a descriptor, and perform their effects, for as long as
        descriptors are available."""
        for _ in range(len(self.waiting)):
            if not self.health.dead and not self.files.room():
                return
            name = next(iter(self.waiting))
            del self.waiting[name]
            self._release(name)

    def _free_descriptors(self) -> None:
        """Sync the least recently used files in order to close them: only as many as are needed, and at most a quarter
        of the limit at once."""
        files = self.files
        if files.room() and not self.waiting:
            return
        wanted = len(self.waiting) + max(0, files.open - files.limit)
        jobs: list[Job] = []
        for file in files.take_idle(min(wanted, max(1, files.limit // 4)) - len(self.closing), keep=self.held):
            self.closing[file] = None
            self.held[file.name] = deque()
            jobs.append(SyncJob(file, file.written, (), []))
        if jobs:
            self.behind.submit(jobs)

    def _write_pending(self, name: FileName) -> None:
        """Write the queued appends of the file now, if it has any, instead of waiting for `flush`."""
        if name in self.dirty:
            self._write(self.dirty.pop(name))

    def _open_written(self, name: FileName) -> OpenFile | None:
        """Write the queued appends of a file, and return the open file; None if it does not exist."""
        self._write_pending(name)
        return self.files.existing(name)

    def held_append_bytes(self) -> int:
        """Return the size of the appends that stay in memory because their files are `held`."""
        appends = (effect for effects in self.held.values() for effect in effects if isinstance(effect, Append))
        return sum(len(chunk) for append in appends for chunk in append.chunks)

    def write_appends(self) -> None:
        """Write the queued appends now, which frees their buffers. Their completions are added to `events`."""
        dirty, self.dirty = self.dirty, {}
        for file in dirty.values():
            self._write(file)

    def _write(self, file: OpenFile) -> None:
        """Write the queued appends of one file in as few calls as possible. If the disk is full for an append, the
        later ones fail too: their position in the file depended on it."""
        pending, file.pending = file.pending, []
        kept_size = file.size
        why = "ENOSPC" if file.full else "EIO" if self.health.dead else ""
        if not why:
            try:
                if not file.change_is_known:
                    self._before_change(file)
                file.written += 1
                write_all(file, pending[0][0] if len(pending) == 1 else [c for chunks, _, _ in pending for c in chunks])
            except OSError as error:
                why = self._reason(error)
        if not why:
            for _, then, cumulative in pending:
                self.events.append(made(Done, (then, None)))
                self.cumulated += cumulative
            return
        complete_appends = 0
        for chunks, then, _ in pending:
            end = kept_size + sum(map(len, chunks))
            if end > file.size:
                break
            self.events.append(Done(then))
            kept_size = end
            complete_appends += 1
        self._undo_append(file, kept_size)
        self.events.extend(Failed(then, why) for _, then, _ in pending[complete_appends:])

    def _undo_append(self, file: OpenFile, size: int) -> None:
        """Restore the file to its state before the failed append. Until the node knows of the failure, no other append
        may be written at that position."""
        file.full = True
        self.full.append(file)
        self.owed = True
        if file.size > size:
            try:
                file_calls.ftruncate(file.fd, size)
            except OSError:
                self.health.fail()
            file.size = size

    def _submit(self, jobs: Syncs, syncer: Syncer) -> None:
        to_submit: list[Job] = []
        for key, job in jobs.items():
            file = job.file
            directories = self.files.unsynced(parents(key) if isinstance(key, str) else key.parents)
            if not directories and (file is None or file.clean):
                self._synced(job, "EIO" if self.health.dead else "")
                continue
            to_submit.append(made(SyncJob, (file, 0 if file is None else file.written, directories, job.thens)))
        jobs.clear()
        if to_submit:
            syncer.submit(to_submit)

    def _synced(self, job: SyncJob, why: str) -> None:
        if job.file is not None:
            if not why:
                job.file.synced = max(job.file.synced, job.upto)
            self.files.unpin(job.file)
            if job.file in self.closing:
                self._closed(job.file)
        if why:
            self.events.extend(Failed(then, why) for then in job.thens)
            return
        self.files.entries_durable(job.directories)
        for then in job.thens:
            self.events.append(made(Done, (then, None)))

    def _replaced(self, job: ReplaceJob, why: str, syncer: Syncer) -> None:
        if why in (HELD_BEFORE_WRITE, HELD_AFTER_WRITE):
            again: list[Job] = [job._replace(is_written=why == HELD_AFTER_WRITE)]
            self.held_files.add(job.name, partial(syncer.submit, again))
            return
        self.held_files.forget(job.name)
        if not why:
            self.files.entries_durable(job.directories)
        self.events.append(Failed(job.then, why) if why else Done(job.then))
        del self.replacing[job.name]
        self._release(job.name)

    def _closed(self, file: OpenFile) -> None:
        """Finish closing a file that was closed to free its descriptor. If effects on the file were requested
        meanwhile, it joins the end of the queue of files that wait for a descriptor."""
        del self.closing[file]
        if self.held[file.name]:
            self.waiting[file.name] = None
        else:
            del self.held[file.name]

    def _wait_or_fail(self, effect: Named, error: OSError) -> None:
        """Handle an error in performing an effect. The effect waits if another program holds its file, or if no
        descriptor is free. Any other error fails it."""
        if isinstance(error, FileHeld):
            self._wait_for_holder(effect)
        elif error.errno in NO_DESCRIPTOR and self.files.open:
            self.system_exhausted |= self.files.open < self.files.limit
            self._wait_for_descriptor(effect)
        else:
            self.events.append(Failed(effect.then, self._reason(error)))

    def _wait_for_holder(self, effect: Named) -> None:
        self.held[effect.file] = deque([effect])
        self.held_files.add(effect.file, partial(self._release, effect.file))
        if isinstance(effect, Remove):
            self.held_files.removing_in.add(parents(effect.file)[0])

    def _wait_for_descriptor(self, effect: Named) -> None:
        self.held[effect.file] = deque([effect])
        self.waiting[effect.file] = None

    def _reason(self, error: OSError) -> str:
        """Return the errno name of an error, such as "EIO". Any error but a full disk also marks the data directory as
        failed, so that all later effects on it fail."""
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            return "ENOSPC"
        if not self.health.dead:
            self.health.fail(error)
        return errno.errorcode.get(error.errno or 0, "EIO")


def read_at(fd: int, at: int, size: int) -> bytes:
    """At most `size` bytes from byte `at`; fewer only at the end of the file."""
    data = file_calls.pread(fd, size, at)
    if len(data) == size or not data:
        return data
    pieces = [data]
    bytes_read = len(data)
    while bytes_read < size:
        data = file_calls.pread(fd, size - bytes_read, at + bytes_read)
        if not data:
            break
        pieces.append(data)
        bytes_read += len(data)
    return b"".join(pieces)


def write_all(file: OpenFile, chunks: list[Buffer]) -> None:
    """Append all chunks to the file. `file.size` is kept up to date, so it shows how much was written even if this
    raises."""
    if len(chunks) == 1:
        wrote = file_calls.writev(file.fd, chunks)
        file.size += wrote
        if wrote == len(chunks[0]):
            return
        chunks = [memoryview(chunks[0])[wrote:]]
    while chunks:
        group = chunks[:IOV_MAX]
        wrote = file_calls.writev(file.fd, group)
        file.size += wrote
        if wrote == sum(map(len, group)):
            chunks = chunks[IOV_MAX:]
            continue
        passed = 0
        while wrote >= len(group[passed]):
            wrote -= len(group[passed])
            passed += 1
        chunks = [memoryview(group[passed])[wrote:], *chunks[passed + 1 :]]
