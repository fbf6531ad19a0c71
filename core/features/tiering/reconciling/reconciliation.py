"""A reconciliation finds the state that the metadata is to have for one partition whose bucket is ahead of it.

The elected replica runs it, because the result must fit its log. It lists the partition's folder, and examines the
manifests (the objects that list uploaded segments) that may have replaced the one in the metadata, newest first. It
proposes the first that is intact and agrees with the log, under a number above all in the folder. Only then do the
other objects become garbage. If that would give up committed records, it *holds* the partition instead.

In two cases the later uploads are not wanted: in a copy of a cluster, and when an operator has ended a hold in favour
of the local log. The manifest is then *cut* where the log takes over, and stored in this cluster's own folder.

Invariant: without an operator's decision, the result drops no upload that is proven to be committed.
`specs/BucketInventory.tla` specifies the rules.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.core.base.machine import Out
from odradek.core.controller.state.gate_records import NO_EVIDENCE
from odradek.core.effects import PutObject
from odradek.core.events import ObjectDone
from odradek.core.features.tiering.bucket.listing import Listing, ListingPage, NameRange
from odradek.core.features.tiering.bucket.store_requests import Completion, StoreRequests
from odradek.core.features.tiering.caching.downloads import RETRY_MS, ChunkDownload, DownloadQueue, Downloads
from odradek.core.features.tiering.caching.pages import TierPages, folder_in
from odradek.core.features.tiering.layout import formats, names
from odradek.core.features.tiering.layout.names import ObjectName
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.features.tiering.reconciling.comparison import BatchComparison
from odradek.core.features.tiering.reconciling.folders import ListedFolder, ListedManifest
from odradek.core.features.tiering.reconciling.receipts import parse_receipt
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import Awaited, Tier
from odradek.core.types import MS, NO_PRODUCER, Buffer, Now, Offset, TopicPartition

ABANDONED: Final = "an upload in the bucket is ignored: an unclean election has replaced its records"

DIVERGED: Final = "the log and the bucket have different records at the same offsets"
UPLOADS_END_EARLY: Final = "the uploads that can be read do not reach the first offset on the leader's disk"
UNREADABLE: Final = "the list of its committed uploads is missing or damaged"


@attrs.define(eq=False)
class ElectedReplica:
    """A replica on this broker that the metadata names as the leader. It may not have begun to lead."""

    partition: TopicPartition
    log: Log
    leader_epoch: int
    follows_recovery: bool
    """Whether the quorum was recovered, and the log has had no leader since."""
    assign_role: Callable[[Now, Out], None]
    """Tries again to make the replica the leader."""
    end_when_elected: Offset
    """The log end offset at the election, or at this process's start if that was later."""
    hold: str = ""
    """Why the partition is held; empty if it is not."""
    keeps_log: bool = False
    """Whether an operator has ended the hold in favour of the local log."""


class AttemptStage(Enum):
    LISTING = auto()
    EXAMINING = auto()
    STORING = auto()
    """A manifest that was cut is being stored."""
    ENDED = auto()


class Reconciliation:
    """One attempt to reconcile a partition with `folder`. It ends with a `result`, or with the reason for a `hold`."""

    def __init__(
        self,
        broker: TieringServices,
        store_requests: StoreRequests,
        rng: Random,
        review: Callable[[TopicPartition, Now, Out], object],
        elected: ElectedReplica,
        folder: ListedFolder,
        is_after_recovery: bool,
    ) -> None:
        image = broker.metadata.image
        self._broker = broker
        self._store_requests = store_requests
        self._rng = rng
        self._review = review
        self.elected = elected
        self.partition = elected.partition
        self.leader_epoch = elected.leader_epoch
        self._log = elected.log
        self._is_after_recovery = is_after_recovery
        self.replaced = image.tiers.get(self.partition)
        """The tier in the metadata."""
        self._known = Tier(folder.generation, 0, 0, 0)
        """What the metadata knows of the folder."""
        if self.replaced is not None and self.replaced.generation == folder.generation:
            self._known = self.replaced
        self._folder = ListedFolder(folder.path, folder.generation, self._known.manifest)
        self._own_path = names.folder_of(image.incarnation, self.partition, folder.generation)
        self._cuts = elected.keeps_log or folder.path != self._own_path
        self._listing = Listing(broker, store_requests, NameRange(folder.path), self._take_page, self._listed)
        self._pages = TierPages(DownloadQueue(broker, store_requests, broker.limits.tier_downloads), on_loss=None)
        self._existence_checks = Downloads(DownloadQueue(broker, store_requests, 1), on_loss=None)
        self._candidates: list[ListedManifest] = []
        """The manifests that remain to be examined. The last one is being examined."""
        self._exists_until: Offset = 0
        """The offset before which the records of that manifest's upload are known to be stored."""
        self._comparison: BatchComparison | None = None
        self.stage = AttemptStage.LISTING
        self.result: Tier | None = None
        self.hold = ""

    @property
    def proposal(self) -> Tier | None:
        """The result, until the controller has committed it or it is outdated."""
        return self.result if self.is_current else None

    @property
    def is_current(self) -> bool:
        """Whether the attempt still runs, with the metadata and the log with which it began."""
        is_same = self._broker.metadata.image.tiers.get(self.partition) == self.replaced
        return is_same and not (self._listing.is_cancelled or self._log.closed or self._log.quarantined)

    @property
    def _is_examining(self) -> bool:
        return self.stage is AttemptStage.EXAMINING and self.is_current

    @property
    def _number(self) -> int:
        return max(self._known.number, self._folder.highest_number) + 1

    @property
    def _start(self) -> Offset:
        """The log start offset. In a folder without receipts, only the absence of segments shows their deletion."""
        receipt = self._folder.receipt
        return max(self._known.start, (self._folder.first or 0) if receipt is None else receipt.start)

    def begin(self, now: Now, out: Out) -> None:
        self._listing.request_page(now, out)

    def cancel(self) -> None:
        self._listing.cancel()

    def _take_page(self, page: ListingPage, now: Now) -> None:
        for text, size in page:
            if (listed := names.parse_name(text) or parse_receipt(text)) is not None:
                self._folder.add(listed, size)

    def _listed(self, now: Now, out: Out) -> None:
        self._candidates = self._folder.successors(self._known)
        if (named := names.parse_name(self._known.manifest)) is not None:
            position = len(self._candidates) if self._cuts else 0
            self._candidates.insert(position, ListedManifest(named, self._known.manifest_size))
        self.stage = AttemptStage.EXAMINING
        self.proceed(now, out)

    def proceed(self, now: Now, out: Out) -> None:
        """Examine manifests until an object must be downloaded, or the attempt has ended."""
        while self._is_examining:
            if not self._candidates:
                self._end_without_manifest()
                break
            try:
                self._examine(self._candidates[-1], now, out)
            except Awaited as awaited:
                if not awaited.download.broken:
                    awaited.wait(self)
                    return
            if self.stage is AttemptStage.STORING:
                return
            self._candidates.pop()
            self._exists_until = 0
        self._review(self.partition, now, out)

    arrived = expire = proceed

    # One manifest ------------------------------------------------------------------------------------------------

    def _examine(self, manifest: ListedManifest, now: Now, out: Out) -> None:
        """End the attempt if this manifest decides it. Raises `Awaited`."""
        name, known = manifest.name, self._known
        tier = self._tier_of(manifest)
        if tier is None or tier.end < self._log.start:
            return
        if self._cuts and name.number != self._number:
            self._store_cut(tier, now, out)
            return
        is_committed = name.text == known.manifest or self._folder.has_receipt_for(name)
        if not is_committed:
            self._check_upload_exists(tier, name.number)
        # Leader epochs never fall along a log.
        is_outdated = not is_committed and tier.end >= known.end and tier.epoch < known.epoch
        if not is_outdated and not self._contradicts_log(tier, now, out):
            size, segments = self._pages.live_size(tier)
            self._end_with(tier._replace(size=size, segments=segments, producer_max=self._producer_max(tier)))
        elif not is_outdated and not self._cuts and self._folder.proves_commit(name, known):
            self._end_with_hold(DIVERGED)
        else:
            out.note(ABANDONED, level="warning", log=self._log.name, manifest=name.text, end=tier.end)

    def _tier_of(self, manifest: ListedManifest) -> Tier | None:
        """Return the tier that a manifest would give, or None if it has no records after the log start offset."""
        tier = Tier(self._known.generation, self._number, self._start, manifest.name.offset)
        tier = tier._replace(manifest=manifest.name.text, manifest_size=manifest.size)
        root = self._pages.root(tier) if manifest.size and tier.start < tier.end else ()
        if not root or root[-1].next != tier.end:
            return None
        max_time = max(entry.max_time for entry in root)
        return tier._replace(start=max(tier.start, root[0].base), epoch=root[-1].epoch, max_time=max_time)

    def _check_upload_exists(self, tier: Tier, number: int) -> None:
        """Raise `Awaited` until all objects with records of the upload `number` are known to exist. An upload that was
        never committed may have been removed in part."""
        offset = max(tier.start, self._exists_until)
        segment = self._pages.first(tier, offset, lambda entry: entry.number == number)
        if segment is not None:
            part, chunk, index = self._pages.chunk_at(tier, max(offset, segment.base))
            part_end = max(other.next for other in index.chunks if other.part == chunk.part)
            raise Awaited(self._existence_checks.want((part, 0, 1), partial(self._part_exists, part_end)))

    def _part_exists(self, part_end: Offset, download: ChunkDownload, data: Buffer, now: Now, out: Out) -> None:
        self._exists_until = part_end
        download.finish(now, out)

    def _contradicts_log(self, tier: Tier, now: Now, out: Out) -> bool:
        """Whether the log has records that the uploads would replace. Two logs that have diverged never agree again, so
        the last common offset decides. Raises `Awaited`."""
        log = self._log
        last = min(log.end, tier.end) - 1
        if last < max(log.start, self._known.end):
            return False
        if self._is_after_recovery and log.epochs.at(last) <= tier.epoch:
            # A recovery uses no epoch again. The log is a prefix of the uploads, or ends with the records of an earlier
            # leader that were never committed.
            return False
        if self._comparison is None or (self._comparison.tier, self._comparison.offset) != (tier, last):
            self._comparison = BatchComparison(self._broker, self._store_requests, log, tier, last)
        return self._comparison.differs(self._pages, now, out)

    def _producer_max(self, tier: Tier) -> int:
        """Return `Tier.producer_max`. Raises `Awaited`.

        A cluster that is put back from a snapshot may issue a producer id again. So it must not take over the
        producers of later uploads: the batches of a new producer would be taken for retries.
        """
        if tier.end == self._known.end:
            return self._known.producer_max
        if tier.end > self._log.end and not self._is_after_recovery:
            return NO_PRODUCER
        try:
            if not self._pages.index(tier, self._pages.segment_at(tier, tier.end - 1)).producers:
                return NO_PRODUCER
            return max(self._pages.producers(tier._replace(producer_max=0)), default=NO_PRODUCER)
        except Awaited as awaited:
            if not awaited.download.broken:
                raise
            return NO_PRODUCER

    def _store_cut(self, tier: Tier, now: Now, out: Out) -> None:
        """Store a manifest with only those segments of `tier` that the metadata knows, or that precede the log."""
        last = max(self._known.end, self._log.start) - 1
        if not tier.start <= last < tier.end or tier.start > max(self._known.start, self._log.start):
            return
        kept = [entry for entries, at in self._pages.path(tier, last) for entry in entries[:at]]
        kept.append(self._pages.segment_at(tier, last))
        if folder_in(tier) != self._own_path:
            kept = list(formats.inherited(kept, names.incarnation_in(tier.manifest)))
        data = formats.encode_manifest(kept)
        name = ObjectName(self._own_path, kept[-1].next, self._number, self._rng.getrandbits(64), names.MANIFEST)
        self.stage = AttemptStage.STORING
        stored = partial(self._cut_stored, ListedManifest(name, len(data)))
        self._store_requests.send_request(PutObject(name.text, (data,), None), stored, now, out)

    def _cut_stored(self, manifest: ListedManifest, event: Completion, now: Now, out: Out) -> None:
        self.stage = AttemptStage.EXAMINING
        if isinstance(event, ObjectDone):
            self._candidates[-1] = manifest
            self.proceed(now, out)
        else:
            self._broker.timers.set(self, now.mono + RETRY_MS * MS)

    # The end -----------------------------------------------------------------------------------------------------

    def _end_without_manifest(self) -> None:
        """Begin again with an empty tier, unless that gives up records which were never deleted."""
        known, log, receipt = self._known, self._log, self._folder.receipt
        start = known.start if receipt is None else self._start
        has_original_deleted = self._cuts and self._start >= max(log.start, known.start + 1)
        if self.elected.keeps_log or has_original_deleted:
            start = max(known.start, log.start)
        elif start < known.end and log.start <= known.end:
            self._end_with_hold(UNREADABLE)
            return
        elif start < log.start:
            self._end_with_hold(UPLOADS_END_EARLY)
            return
        self._end_with(Tier(known.generation, self._number, start, start))

    @property
    def _unverified_from(self) -> Offset:
        """The first offset that this or an earlier leader may have given to a record since the metadata went back."""
        recorded = self._broker.metadata.image.copy_evidence.get(self.partition, NO_EVIDENCE).unverified_from
        return self.elected.end_when_elected if recorded < 0 else min(recorded, self.elected.end_when_elected)

    def _end_with(self, tier: Tier) -> None:
        receipt, log = self._folder.receipt, self._log
        # Records that were appended without a look at the bucket cannot be compared with uploads that are deleted.
        appended_from = max(self._unverified_from, self._known.end, log.start)
        if not self._cuts and appended_from < min(log.end, tier.start):
            self._end_with_hold(DIVERGED)
        elif not self._cuts and receipt is not None and receipt.end > tier.end:
            self._end_with_hold(UNREADABLE)
        else:
            self.result = tier
            self.stage = AttemptStage.ENDED

    def _end_with_hold(self, why: str) -> None:
        self.hold = why
        self.stage = AttemptStage.ENDED
