"""This module performs the effects on objects in threads, under clauses 11 to 17 of the contract in `core/effects.py`.

A put succeeds only after the object was read back with the size and the checksum of what was sent.  Checksum headers
would be cheaper, but some S3 servers ignore them, and an ETag is no checksum on Azure or under a KMS key.

Invariant: the hub never waits for the store.  Each effect has one completion, even if its thread never returns.
"""

import os
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from threading import Condition, RLock, Thread
from typing import Any

from crc32c import crc32c

from odradek.core import effects as ef
from odradek.core.events import DAMAGED, LOCAL, MISSING, TIMED_OUT, UNAVAILABLE, Event, ObjectDone, ObjectFailed
from odradek.core.types import Buffer, FileName
from odradek.io.broker.objects.pacing import Pacing
from odradek.io.broker.objects.store import ObjectStore, StoreFailure
from odradek.io.broker.storage.disk_operations import DiskOperations

PUTTERS = 8
"""The number of threads for puts."""
OTHERS = 64
"""The number of threads for all object store operations other than puts. Puts have their own threads, so that uploads
never delay a read. There are enough for the consumers' downloads beside those of a reassignment or of local retention
(`core/features/tiering/evidence/read_backs.py`). A thread begins only when it is needed."""

PIECE_BYTES = 1 << 20
READ_BACK_BYTES = 4 << 20
"""After an upload, the object is read back to verify it. This is the size of each read, which every thread
for puts may hold in memory."""
LINGER_S = 30.0
"""An idle thread ends after this time."""


class Transfer:
    """A `Transfer` is one operation on the object store, such as a put or a get, that is queued or running."""

    __slots__ = ("effect", "moved_at", "sent_crc", "spoiled")

    def __init__(self, effect: ef.ObjectEffect, delay_s: float) -> None:
        self.effect = effect
        self.moved_at = time.monotonic() + delay_s
        """When the transfer last made progress. While it is delayed, this is in the future."""
        self.spoiled = False
        """Whether a file that the put reads from was truncated, removed or replaced."""
        self.sent_crc = 0
        """The CRC-32C of the bytes of a put that the store has taken so far."""


class Crew:
    """A `Crew` is a pool of up to `most` threads with one queue. A transfer that times out leaves the queue, so the
    queue is bounded even while all threads hang."""

    def __init__(self, most: int, lock: RLock) -> None:
        self.most = most
        self.queue: dict[Transfer, None] = {}
        self.queued = Condition(lock)
        self.threads = 0
        self.busy = 0


class Transfers:
    """`Transfers` runs all transfers of a node whose data directory is `root`. `wake` is called from another thread
    when `collect` has completions. The reads of local files are timed in `operations`."""

    def __init__(
        self,
        store: ObjectStore,
        root: str,
        timeout_ms: int,
        wake: Callable[[], None],
        operations: DiskOperations | None = None,
    ) -> None:
        self._operations = operations or DiskOperations()
        self._store = store
        self._root = os.path.abspath(root)
        self._timeout_s = timeout_ms / 1000
        self._wake = wake
        lock = RLock()
        self._lock = Condition(lock)
        self._in_flight: dict[Transfer, Crew] = {}
        self._ended: deque[tuple[Transfer, Event]] = deque()
        self._put_pool, self._other_pool = Crew(PUTTERS, lock), Crew(OTHERS, lock)
        self._pacing = Pacing()
        self._watching = False
        self._reading: dict[Transfer, list[ef.FileSlice]] = {}
        """For each put in flight, the slices of local files that it reads. Only the hub uses this."""

    # In the hub --------------------------------------------------------------------------------------------------

    def join(self, acts: dict[type, Callable[[Any], None]]) -> None:
        """Add the handlers for object store effects to `acts`, the driver's table of handlers by effect type. Also wrap
        its handlers that truncate, remove or replace local files, so that an upload fails if the file that it reads is
        changed."""
        acts.update(dict.fromkeys((ef.PutObject, ef.GetObject, ef.DeleteObject, ef.ListObjects), self.begin))
        for kind in (ef.Truncate, ef.Remove, ef.Replace):
            acts[kind] = self._watched(acts[kind])

    def _watched(self, act: Callable[[Any], None]) -> Callable[[Any], None]:
        def watched(effect: ef.Truncate | ef.Remove | ef.Replace) -> None:
            if self._reading:
                self._invalidate_puts(effect.file, effect.size if isinstance(effect, ef.Truncate) else 0)
            act(effect)

        return watched

    def _invalidate_puts(self, file: FileName, size: int) -> None:
        for transfer, slices in self._reading.items():
            if any(part.file == file and part.at + part.size > size for part in slices):
                transfer.spoiled = True

    def begin(self, effect: ef.ObjectEffect) -> None:
        delay_s = self._pacing.delay_s(_size(effect)) if isinstance(effect, ef.PutObject) and effect.behind else 0
        transfer, pool = Transfer(effect, min(delay_s, self._timeout_s / 2)), self._other_pool
        if isinstance(effect, ef.PutObject):
            pool = self._put_pool
            self._reading[transfer] = [chunk for chunk in effect.chunks if isinstance(chunk, ef.FileSlice)]
        with self._lock:
            self._in_flight[transfer] = pool
            pool.queue[transfer] = None
            pool.queued.notify()
            try:
                if not self._watching and not self._store.has_timeouts:
                    Thread(target=self._watch, name="objects-timeouts", daemon=True).start()
                    self._watching = True
                if pool.threads < min(pool.most, pool.busy + len(pool.queue)):
                    Thread(target=self._work, args=(pool,), name="objects", daemon=True).start()
                    pool.threads += 1
            except RuntimeError:
                self._end(transfer, ObjectFailed(effect.then, UNAVAILABLE, "no thread can be started"))

    def collect(self) -> Iterator[Event]:
        """Yield the completions of the transfers that have ended since the last call."""
        while self._ended:
            transfer, event = self._ended.popleft()
            self._reading.pop(transfer, None)
            yield ObjectFailed(transfer.effect.then, LOCAL, "the file was cut") if transfer.spoiled else event

    def close(self) -> None:
        """Abandon all queued and running transfers. The callback `wake` is not called after this."""
        with self._lock:
            self._in_flight.clear()
            self._put_pool.queue.clear()
            self._other_pool.queue.clear()
            self._lock.notify()

    # In other threads --------------------------------------------------------------------------------------------

    def _end(self, transfer: Transfer, event: Event) -> None:
        with self._lock:
            if transfer in self._in_flight:
                self._in_flight.pop(transfer).queue.pop(transfer, None)
                self._ended.append((transfer, event))
                self._wake()

    def _watch(self) -> None:
        """Fail the transfers that make no progress in a store without timeouts, such as a network file system."""
        with self._lock:
            while self._in_flight:
                oldest = min(self._in_flight, key=lambda transfer: transfer.moved_at)
                left_s = oldest.moved_at + self._timeout_s - time.monotonic()
                if left_s > 0:
                    self._lock.wait(left_s)
                else:
                    self._end(oldest, ObjectFailed(oldest.effect.then, TIMED_OUT))
            self._watching = False

    def _work(self, pool: Crew) -> None:
        while True:
            with self._lock:
                if not pool.queued.wait_for(lambda: pool.queue, LINGER_S):
                    pool.threads -= 1
                    return
                transfer = next(iter(pool.queue))
                del pool.queue[transfer]
                pool.busy += 1
            event = self._completion(transfer)
            with self._lock:
                pool.busy -= 1
                self._end(transfer, event)
            del transfer, event  # An idle thread must not keep their bytes.

    def _completion(self, transfer: Transfer) -> Event:
        then = transfer.effect.then
        if (delay_s := transfer.moved_at - time.monotonic()) > 0:
            time.sleep(delay_s)
        transfer.moved_at = time.monotonic()
        try:
            return ObjectDone(then, self._perform(transfer))
        except StoreFailure as failure:
            return ObjectFailed(then, failure.why, failure.detail)
        except BaseException as error:  # A panic of the library is no `Exception`.  Its text might quote a key.
            return ObjectFailed(then, UNAVAILABLE, type(error).__name__)

    def _perform(self, transfer: Transfer) -> object:
        match transfer.effect:
            case ef.PutObject(name, chunks) as put:
                self._store.put(name, self._pieces(transfer, chunks), _size(put))
                self._read_back(transfer, name, _size(put))
            case ef.GetObject(name, at, size):
                return self._store.get(name, at, size)
            case ef.DeleteObject(name):
                self._store.delete(name)
            case ef.ListObjects(folder, after, most):
                return self._store.listing(folder, after, most)
        return None

    def _read_back(self, transfer: Transfer, name: str, size: int) -> None:
        """Raise `StoreFailure` unless the store returns the bytes that were put, and no more."""
        stored_crc = stored_size = 0
        for at in range(0, size, READ_BACK_BYTES):
            transfer.moved_at = time.monotonic()
            is_last = at + READ_BACK_BYTES >= size
            try:
                data = self._store.get(name, at, READ_BACK_BYTES + is_last)
            except StoreFailure as failure:
                if failure.why == MISSING:
                    raise StoreFailure(DAMAGED, "the object is missing after its upload") from None
                raise StoreFailure(failure.why, f"reading it back: {failure.detail or failure.why}") from None
            stored_crc = crc32c(data, stored_crc)
            stored_size += len(data)
            del data  # Otherwise it would stay in memory during the next read.
        if (stored_size, stored_crc) != (size, transfer.sent_crc):
            raise StoreFailure(DAMAGED, "the stored bytes differ from those that were sent")

    def _pieces(self, transfer: Transfer, chunks: ef.Chunks) -> Iterator[Buffer]:
        """Yield the bytes of a put. A store takes the next piece when it can buffer it, so each piece counts as
        progress."""
        for chunk in chunks:
            for piece in self._read(chunk) if isinstance(chunk, ef.FileSlice) else (chunk,):
                if transfer.spoiled or transfer not in self._in_flight:
                    raise StoreFailure(LOCAL, "the put was abandoned")
                transfer.moved_at = time.monotonic()
                transfer.sent_crc = crc32c(piece, transfer.sent_crc)
                yield piece

    def _read(self, part: ef.FileSlice) -> Iterator[bytes]:
        reading = self._operations.timed("read", part.file)
        try:
            with ExitStack() as stack:
                with reading:
                    file = stack.enter_context(open(os.path.join(self._root, part.file), "rb", buffering=0))
                at, end = part.at, part.at + part.size
                while at < end:
                    with reading:
                        piece = os.pread(file.fileno(), min(PIECE_BYTES, end - at), at)
                    if not piece:
                        raise StoreFailure(LOCAL, f"{part.file} ends at byte {at}")
                    at += len(piece)
                    yield piece
        except OSError as error:
            raise StoreFailure(LOCAL, f"{part.file}: {error.strerror}") from None


def _size(put: ef.PutObject) -> int:
    return sum(chunk.size if isinstance(chunk, ef.FileSlice) else len(chunk) for chunk in put.chunks)
