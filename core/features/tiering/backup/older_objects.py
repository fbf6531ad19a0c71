"""This module searches the bucket for objects that may have records which a leader has erased from its log.

Those are the earlier copies of a compacted log, and the segments of a tier that has ended. `BackupWriter` and the
janitor delete them in their usual way. A tier that has begun since the request has only thinned batches
(`Log.has_records_to_erase`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.features.tiering.bucket.listing import Listing, ListingPage, NameRange
from odradek.core.features.tiering.bucket.store_requests import StoreRequests
from odradek.core.features.tiering.layout import backup_objects, names
from odradek.core.features.tiering.layout.backup_objects import WriterStamp
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, Now

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices

PAUSE_MS: Final = 5_000
"""The pause after a search that has found an object."""


class OlderObjects:
    """The search for one partition (see `BucketSearch`). Copies with a stamp above `last_stamp` are from the thinned
    log."""

    def __init__(
        self, broker: TieringServices, store_requests: StoreRequests, leader: Leader, last_stamp: WriterStamp
    ) -> None:
        self._broker = broker
        self._store_requests = store_requests
        self.leader = leader
        self._last_stamp = last_stamp
        self._listing: Listing | None = None
        self._has_found_some = False
        self._is_complete = False
        self._next_at: Instant = 0

    def has_found_none(self, now: Now, out: Out) -> bool:
        """Return whether a search has found no such object. Otherwise begin the next one, if it is due."""
        incarnation = self._broker.metadata.image.incarnation
        if self._is_complete or not incarnation:  # Without an incarnation, the cluster has stored nothing.
            return True
        if self._listing is None and now.mono >= self._next_at:
            self._has_found_some = False
            folder = f"{backup_objects.folder_of(incarnation)}/{backup_objects.subject_of(self.leader.partition)}"
            self._list(NameRange(folder), self._list_tiers, now, out)
        return False

    def cancel(self) -> None:
        """Send no further request."""
        if self._listing is not None:
            self._listing.cancel()

    def _list(self, name_range: NameRange, then: Callable[[Now, Out], None], now: Now, out: Out) -> None:
        self._listing = Listing(self._broker, self._store_requests, name_range, self._take, then)
        self._listing.request_page(now, out)

    def _list_tiers(self, now: Now, out: Out) -> None:
        incarnation = self._broker.metadata.image.incarnation
        prefix = names.tiers_of(incarnation, self.leader.partition)
        self._list(NameRange(names.logs_of(incarnation), after=prefix, before=f"{prefix}~"), self._finish, now, out)

    def _take(self, page: ListingPage, now: Now) -> None:
        tier = self._broker.metadata.image.tiers.get(self.leader.partition)
        for text, _ in page:
            if (copy := backup_objects.parse_name(text)) is not None:
                self._has_found_some |= copy.stamp <= self._last_stamp
            elif (upload := names.parse_name(text)) is not None and upload.is_part:
                self._has_found_some |= tier is None or upload.generation != tier.generation

    def _finish(self, now: Now, out: Out) -> None:
        self._listing = None
        self._is_complete = not self._has_found_some
        self._next_at = now.mono + PAUSE_MS * MS
