"""This module downloads byte ranges of objects, a few at a time, and each only once however many readers wait for it.

Code that needs an object is written as if the object were there. If it is not, `Awaited` is raised, and the caller runs
the same code again when the object has arrived.

Invariant: a failed download is retried only if it is requested again, and not within `RETRY_MS`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.effects import GetObject
from odradek.core.events import ARCHIVED, DAMAGED, MISSING, ObjectFailed
from odradek.core.features.tiering.bucket.store_requests import Completion, StoreRequests
from odradek.core.features.tiering.layout.formats import DamagedObject
from odradek.core.log.partition.tier import ObjectWaiter
from odradek.core.replica.throttle import Throttle
from odradek.core.types import MS, Buffer, Instant, Now

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices

RETRY_MS: Final = 500

ByteRange = tuple[str, int, int]
"""A byte range of an object: the object's name, the position of the first byte, and the size."""

OnLoss = Callable[["ChunkDownload", str, Now, Out], None]
"""A callback that gets a download whose object is missing or damaged, and the reason in words."""


class ChunkDownload:
    """The download of one byte range of an object, with the readers that wait for it."""

    __slots__ = ("broken", "failure", "key", "owner", "take", "waiters")

    def __init__(
        self, owner: Downloads, key: ByteRange, take: Callable[[ChunkDownload, Buffer, Now, Out], None]
    ) -> None:
        self.owner = owner
        self.key = key
        self.take = take
        """The callback that receives the bytes. It must call `finish`, or raise `DamagedObject`."""
        self.failure = ""
        """Why the last attempt has failed; empty while one is in progress."""
        self.broken = ""
        """`MISSING`, `DAMAGED` or `ARCHIVED` if the store responds, but not with the bytes that were put."""
        self.waiters: dict[ObjectWaiter, None] = {}

    def finish(self, now: Now, out: Out, failure: str = "") -> None:
        """End the attempt and wake the waiters. `failure` is empty if the attempt has succeeded."""
        self.failure = failure
        self.owner.finished(self, now)
        self._wake(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """End the pause after a failure, and wake the waiters so that they can request the range again."""
        del self.owner.known[self.key]
        self._wake(now, out)

    def _wake(self, now: Now, out: Out) -> None:
        waiters, self.waiters = self.waiters, {}
        for waiter in waiters:
            waiter.arrived(now, out)


class RejectedWaiters:
    """The waiters of all downloads that were rejected because the queue was full.

    A rejected download never begins or ends, so this timer wakes the waiters after `RETRY_MS`, and they request their
    ranges again.
    """

    __slots__ = ("_broker", "_retry_at", "_waiters")

    def __init__(self, broker: TieringServices) -> None:
        self._broker = broker
        self._waiters: dict[ObjectWaiter, None] = {}
        self._retry_at: Instant | None = None
        """When the waiters are woken; None until the first wake-up after a rejection, which supplies the time."""

    def reject(self, download: ChunkDownload) -> None:
        """Fail a download for which the queue has no space. All rejected downloads share one collection of waiters, so
        that no memory is kept for each byte range."""
        download.failure = "too many downloads wait"
        download.waiters = self._waiters
        if self._retry_at is None:
            self._broker.timers.set(self, 0)

    def expire(self, now: Now, out: Out) -> None:
        """Begin the pause of RETRY_MS at the first wake-up after a rejection; at the end of that pause, wake the
        waiters."""
        if self._retry_at is None:
            self._retry_at = now.mono + RETRY_MS * MS
            self._broker.timers.set(self, self._retry_at)
            return
        self._retry_at = None
        waiters, self._waiters = self._waiters, {}
        for waiter in waiters:
            waiter.arrived(now, out)


class DownloadQueue:
    """A queue of downloads, of which at most `most`, with `limits.tier_download_bytes`, are in flight or in memory.
    Reading ahead leaves `reserved` of these slots free."""

    __slots__ = (
        "_most",
        "_reserved",
        "_running",
        "_running_bytes",
        "_store_requests",
        "_waiting",
        "broker",
        "throttle",
    )

    def __init__(self, broker: TieringServices, store_requests: StoreRequests, most: int, reserved: int = 0) -> None:
        self.broker = broker
        self._store_requests = store_requests
        self._most = most
        self._reserved = reserved
        self._waiting: dict[ChunkDownload, None] = {}
        self._running = 0
        self._running_bytes = 0
        self.throttle = Throttle()

    @property
    def has_slot_to_read_ahead(self) -> bool:
        return self._running + len(self._waiting) < self._most - self._reserved

    def add(self, download: ChunkDownload) -> None:
        """Queue a download. If a slot is free, it begins at the node's next wake-up, which is due at once."""
        self._waiting[download] = None
        self._schedule()

    def remove(self, download: ChunkDownload) -> None:
        """Remove a download from the queue, unless it has begun."""
        self._waiting.pop(download, None)
        self._schedule()

    def free_slot(self, download: ChunkDownload) -> None:
        """Free the slot of a download that has ended."""
        self._running -= 1
        self._running_bytes -= download.key[2]
        self._schedule()

    @property
    def _can_begin_next(self) -> bool:
        if not self._waiting or self._running >= self._most:
            return False
        size = next(iter(self._waiting)).key[2]
        return not self._running or self._running_bytes + size <= self.broker.limits.tier_download_bytes

    def _schedule(self) -> None:
        if self._can_begin_next:
            self.broker.timers.set(self, self.throttle.free_at)

    def expire(self, now: Now, out: Out) -> None:
        """Begin the next downloads."""
        while self._can_begin_next and not self.throttle.is_over(now.mono):
            download = next(iter(self._waiting))
            del self._waiting[download]
            self._running += 1
            self._running_bytes += download.key[2]
            self.throttle.record(download.key[2], now.mono)
            self._store_requests.send_request(
                GetObject(*download.key, None), partial(download.owner.got, download), now, out
            )
        self._schedule()


class Downloads:
    """The downloads of one cache or of one check of the bucket. Several of these can share a `DownloadQueue`.

    `on_loss` logs a missing or damaged object, and queues a check of the bucket for it. Without `on_loss`, the
    downloads belong to such a check, which reports its results itself.
    """

    __slots__ = ("_broker", "_on_loss", "_rejected", "known", "queue")

    def __init__(self, queue: DownloadQueue, on_loss: OnLoss | None) -> None:
        self._on_loss = on_loss
        self._broker = queue.broker
        self.queue = queue
        self._rejected = RejectedWaiters(queue.broker)
        self.known: dict[ByteRange, ChunkDownload] = {}
        """The downloads that are queued, running, or pausing after a failure."""

    def is_known_or_can_begin(self, key: ByteRange) -> bool:
        """Whether a request for this range would delay no other download."""
        return key in self.known or self.queue.has_slot_to_read_ahead

    def want(self, key: ByteRange, take: Callable[[ChunkDownload, Buffer, Now, Out], None]) -> ChunkDownload:
        """Return the download of a range, and queue it if it is new."""
        download = self.known.get(key)
        if download is None:
            download = ChunkDownload(self, key, take)
            if len(self.known) >= self._broker.limits.tier_downloads_waiting:
                self._rejected.reject(download)
                return download
            self.known[key] = download
            self.queue.add(download)
        return download

    def abandon(self) -> None:
        """Give up the downloads that have not begun. This object must not be used afterwards."""
        for download in self.known.values():
            self.queue.remove(download)

    def got(self, download: ChunkDownload, event: Completion, now: Now, out: Out) -> None:
        """Handle the completion of a download's request."""
        if isinstance(event, ObjectFailed):
            why = event.why
            download.broken = why if why in (MISSING, ARCHIVED) else ""
        else:
            try:
                download.take(download, event.value, now, out)
            except DamagedObject as damage:
                download.broken, why = DAMAGED, str(damage)
            else:
                return
        if download.broken and self._on_loss is not None:
            self._on_loss(download, why, now, out)
        download.finish(now, out, why)

    def finished(self, download: ChunkDownload, now: Now) -> None:
        """Free the slot of a download. A failed download stays in `known` for `RETRY_MS`."""
        if download.failure:
            self._broker.timers.set(download, now.mono + RETRY_MS * MS)
        else:
            del self.known[download.key]
        self.queue.free_slot(download)
