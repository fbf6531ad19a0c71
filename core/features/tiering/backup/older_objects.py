"""This module searches the bucket for objects that may have the records of an erasure, until they are gone.

Those are the earlier copies of a compacted log in the cluster's backup, the segments of a tier that has ended, and the
segments that the current tier no longer lists. The search deletes nothing: it waits for `BackupWriter` and the janitor
to do that. A tier that begins during the search cannot have the records, because no log is uploaded while it has them
(`Log.has_records_to_erase`).

Invariant: no such object has a name before `_ranges[0].after`. The search compares objects with the tier as it was at
the beginning, so it does not wait for the removal of the segments that retention deletes meanwhile.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.effects import ListObjects
from odradek.core.events import ObjectFailed
from odradek.core.features.tiering.bucket.listing import LISTED_MAX, NameRange, tiers_range
from odradek.core.features.tiering.bucket.store_requests import Completion, StoreRequests
from odradek.core.features.tiering.caching.downloads import DownloadQueue
from odradek.core.features.tiering.caching.pages import TierPages
from odradek.core.features.tiering.layout import backup_objects, names
from odradek.core.features.tiering.layout.backup_objects import WriterStamp
from odradek.core.log.partition.tier import Awaited
from odradek.core.types import MS, Instant, Now, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices

PAUSE_MS: Final = 5_000
"""The pause after the search has found an object, or a request has failed."""


class OlderObjects:
    """The search for one partition. Backup copies with a stamp above `last_stamp` were made after the records had left
    the log. If `last_stamp` is None, the backup is not searched."""

    def __init__(
        self,
        broker: TieringServices,
        store_requests: StoreRequests,
        partition: TopicPartition,
        last_stamp: WriterStamp | None,
    ) -> None:
        image = broker.metadata.image
        self._broker = broker
        self._store_requests = store_requests
        self._partition = partition
        self._last_stamp = last_stamp
        self._tier = image.tiers.get(partition)
        self._pages = TierPages(DownloadQueue(broker, store_requests, 1), on_loss=None)
        self._ranges: deque[NameRange] = deque()
        """The names that remain to be searched. A cluster without an incarnation has stored nothing in the bucket."""
        if image.incarnation:
            self._ranges.append(tiers_range(image.incarnation, partition))
        if image.incarnation and last_stamp is not None:
            folder = backup_objects.folder_of(image.incarnation)
            self._ranges.append(NameRange(f"{folder}/{backup_objects.subject_of(partition)}"))
        self._listed: deque[str] = deque()
        self._is_last_page = False
        self._next_at: Instant | None = 0
        """When the search goes on; None while it waits for a response."""
        self._is_cancelled = False

    def has_found_none(self, now: Now, out: Out) -> bool:
        """Return whether the search is complete. Otherwise continue it, if that is due."""
        if self._next_at is not None and now.mono >= self._next_at:
            self._list(now, out)
        return not self._ranges

    def cancel(self) -> None:
        """Send no further request."""
        self._is_cancelled = True

    def _list(self, now: Now, out: Out) -> None:
        self._next_at = None
        if self._ranges:
            folder, after, _ = self._ranges[0]
            request = ListObjects(folder.rstrip("/"), after, LISTED_MAX, None)
            self._store_requests.send_request(request, self._got_list, now, out)

    def _got_list(self, event: Completion, now: Now, out: Out) -> None:
        if isinstance(event, ObjectFailed):
            self._next_at = now.mono + PAUSE_MS * MS
            return
        self._listed = deque(name for name, _ in event.value if name < self._ranges[0].before)
        self._is_last_page = len(self._listed) < LISTED_MAX
        self.arrived(now, out)

    def arrived(self, now: Now, out: Out) -> None:
        """Skip the listed names up to the first object that may have the records. This is also called when an awaited
        download has arrived."""
        if self._is_cancelled:
            return
        try:
            while self._listed and not self._is_older(self._listed[0]):
                self._ranges[0] = self._ranges[0]._replace(after=self._listed.popleft())
        except Awaited as awaited:
            if not awaited.download.failure:
                awaited.wait(self)
                return
            # The janitor removes replaced manifests and the pages of deleted segments, so go on with the current tier.
            if awaited.download.broken:
                self._tier = self._broker.metadata.image.tiers.get(self._partition)
        if self._listed:
            self._next_at = now.mono + PAUSE_MS * MS
            return
        if self._is_last_page:
            self._ranges.popleft()
        self._list(now, out)

    def _is_older(self, text: str) -> bool:
        """Whether the object with this name may have the records. Raises `Awaited` if a page of the manifest must be
        downloaded first."""
        if (copy := backup_objects.parse_name(text)) is not None:
            return self._last_stamp is not None and copy.stamp <= self._last_stamp
        name, tier = names.parse_name(text), self._tier
        if name is None or not name.is_part:
            return False
        current = self._broker.metadata.image.tiers.get(self._partition)
        if current is None or name.generation != current.generation:
            return True
        # Such an object was uploaded for a later manifest than the search began with, so it has no erased record.
        if tier is None or name.generation != tier.generation or name.number > tier.number:
            return False
        # Of the earlier objects, only those that the manifest lists are known to be clean.
        segment = self._pages.first(tier, max(name.offset, tier.start))
        return segment is None or segment.name(name.folder, name.kind) != text
