"""An inventory lists the cluster's folder in the bucket, to find what the bucket has and the metadata lacks.

The names in the folder of a partition begin with an offset, so the listing skips the segments that the metadata knows.
That leaves about one request for each large partition. `reconciler.py` decides when an inventory is taken.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import pairwise
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.work import Sweep
from odradek.core.features.tiering.bucket.listing import Listing, ListingPage, NameRange
from odradek.core.features.tiering.bucket.store_requests import StoreRequests
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.layout.era_marks import EraMarks
from odradek.core.features.tiering.layout.names import ObjectName
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.features.tiering.reconciling.folders import ListedFolder
from odradek.core.features.tiering.reconciling.receipts import Receipt, Receipts, parse_receipt
from odradek.core.types import Now, TopicPartition

LISTINGS_MAX: Final = 16
"""The most ranges of names that are listed at a time."""
TIERS_PER_LISTING_MIN: Final = 16
UNKNOWN_PARTITIONS_MAX: Final = 1000
"""An inventory remembers this many partitions that only the bucket has. The folders of further ones are kept too."""
GENERATIONS_MAX: Final = 16
"""The most folders that an inventory remembers for one partition."""
TIER_WORK: Final = 5


class BucketInventory:
    """One listing of the bucket. It calls `then` when `folders` and `marks` are complete."""

    def __init__(
        self,
        broker: TieringServices,
        store_requests: StoreRequests,
        receipts: Receipts,
        then: Callable[[BucketInventory, Now, Out], None],
        now: Now,
    ) -> None:
        image = broker.metadata.image
        self._broker = broker
        self._store_requests = store_requests
        self._receipts = receipts
        self._then = then
        self._incarnation = image.incarnation
        self._tiers = dict(image.tiers)
        """The metadata from before the listing, whose manifests the listing must show."""
        self._paths: list[str] = []
        """The folders of `_tiers`."""
        self._listings: dict[NameRange, Listing] = {}
        self._unknown_partitions = 0
        self._is_cancelled = False
        self.folders: dict[TopicPartition, dict[int, ListedFolder]] = {}
        """The folders of each partition, by generation, without those that the metadata records as ended."""
        self.marks = EraMarks(image.incarnation, image.era)
        self.began = now.mono
        self.last_response = now.mono

    def begin(self, is_folder_new: bool, now: Now, out: Out) -> None:
        """Begin the listing. A folder whose name the controller has only just drawn needs none."""
        scheduler = self._broker.scheduler
        then = partial(self._then, self) if is_folder_new else self._list
        scheduler.run(self, Sweep(scheduler, self._tiers, self._expect_folder, then), now, out)

    def cancel(self) -> None:
        self._is_cancelled = True
        for listing in self._listings.values():
            listing.cancel()

    def _expect_folder(self, partition: TopicPartition, now: Now, out: Out) -> int:
        tier = self._tiers[partition]
        path = names.folder_of(self._incarnation, partition, tier.generation)
        self.folders[partition] = {tier.generation: ListedFolder(path, tier.generation, tier.manifest)}
        self._paths.append(path)
        return TIER_WORK

    def _list(self, now: Now, out: Out) -> None:
        if self._is_cancelled:
            return
        step = max(TIERS_PER_LISTING_MIN, len(self._paths) // LISTINGS_MAX + 1)
        for after, before in pairwise(["", *sorted(self._paths)[step::step], "~"]):
            self._list_range(NameRange(names.logs_of(self._incarnation), after, before), self._take_objects, now, out)
        self._list_range(NameRange(self.marks.folder), self._take_marks, now, out)

    def _list_range(
        self, listed: NameRange, take: Callable[[ListingPage, Now], str | None], now: Now, out: Out
    ) -> None:
        self._listings[listed] = Listing(
            self._broker, self._store_requests, listed, take, partial(self._range_ended, listed)
        )
        self._listings[listed].request_page(now, out)

    def _range_ended(self, listed: NameRange, now: Now, out: Out) -> None:
        del self._listings[listed]
        if not self._listings:
            self._then(self, now, out)

    def _take_marks(self, page: ListingPage, now: Now) -> None:
        for text, _ in page:
            self.marks.add(text)

    def _take_objects(self, page: ListingPage, now: Now) -> str:
        """Add a page to `folders`. Returns the name up to which no object is of interest."""
        self.last_response = now.mono
        skip_to = ""
        for text, size in page:
            listed = None if text < skip_to else names.parse_name(text) or parse_receipt(text)
            if listed is None:
                continue
            if isinstance(listed, Receipt):
                self._receipts.remember(listed)
            name = listed.stem if isinstance(listed, Receipt) else listed
            folder, tier = self._folder_of(name), self._tiers.get(name.partition)
            if folder is None or self._broker.metadata.image.partition(name.partition) is None:
                skip_to = f"{name.folder}~"
                continue
            folder.add(listed, size)
            if tier is not None and tier.generation >= name.generation:
                skip_to = f"{name.folder}{tier.end:020}"
        return skip_to

    def _folder_of(self, name: ObjectName) -> ListedFolder | None:
        """Return the entry of `folders` for an object, which is created if necessary; None if it gets no entry."""
        image, partition = self._broker.metadata.image, name.partition
        folders = self.folders.get(partition, {})
        if name.generation in folders:
            return folders[name.generation]
        if (partition, name.generation) in image.ended_tiers or len(folders) >= GENERATIONS_MAX:
            return None
        if not folders and image.partition(partition) is None:
            self._unknown_partitions += 1
            if self._unknown_partitions > UNKNOWN_PARTITIONS_MAX:
                return None
        self.folders[partition] = folders
        folders[name.generation] = ListedFolder(name.folder, name.generation, "")
        return folders[name.generation]
