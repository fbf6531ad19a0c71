"""This module decides, for a tiered partition that this node leads, what is due for upload and what has expired.

The leader never changes its tier directly. It proposes the result of an upload, or a new log start offset, to the
controller, and learns the decision from the metadata.

Invariant: uploads begin at the tiered end, and end at or before the last stable offset. The start of a tiered log moves
only by a decision of the quorum.
"""

from __future__ import annotations

from bisect import bisect_left
from random import Random
from typing import TYPE_CHECKING, Protocol

from odradek.core.base.machine import Out
from odradek.core.base.traffic import TierTraffic
from odradek.core.config.values import TopicConfig
from odradek.core.features.tiering.bucket.store_requests import StoreRequests
from odradek.core.features.tiering.caching.pages import TierPages
from odradek.core.features.tiering.evidence.evidence import BucketChecks
from odradek.core.features.tiering.layout.formats import ManifestEntry
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.features.tiering.reconciling.proposals import TierProposals
from odradek.core.features.tiering.reconciling.receipts import Receipts
from odradek.core.features.tiering.reconciling.reconciler import Reconciler
from odradek.core.features.tiering.uploading.rewrite import SegmentRewrite, TierThinning
from odradek.core.features.tiering.uploading.upload import TierUpload, Upload
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import NO_GENERATION, Awaited, Tier, is_locally_older, untiered_bytes
from odradek.core.log.segments.segment import Segment
from odradek.core.maintenance.retention import log_emptied
from odradek.core.replica.leader import Leader
from odradek.core.replica.throttle import Throttle
from odradek.core.types import MS, Instant, Now, Offset, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.tiering.uploading.backlog import UploadBacklog


class UploadServices(Protocol):
    """What leaders and their uploads may use of the tiered storage of their node (`tiering/service.py`)."""

    broker: TieringServices
    rng: Random
    store_requests: StoreRequests
    pages: TierPages
    checks: BucketChecks
    proposals: TierProposals
    receipts: Receipts
    reconciler: Reconciler
    backlog: UploadBacklog
    throttle: Throttle
    led: dict[TopicPartition, TierLeader]

    def traffic_of(self, log: Log) -> TierTraffic:
        """The counters of a log's topic."""

    def queue_upload(self, led: TierLeader, now: Now, out: Out) -> None:
        """Queue a partition for an upload slot."""

    def release_upload_slot(self, now: Now, out: Out) -> None:
        """Free the slot of an upload that has ended, and give it to the next partition in the queue."""


class TierLeader:
    """The state of uploads and retention at the leader of one tiered partition. Each election creates a new object."""

    __slots__ = (
        "_first", "_size_valid_at", "_waits_since", "_was_rewrite", "leader", "log", "partition", "proposed", "start",
        "thinning", "tiering", "traffic", "upload",
    )  # fmt: skip

    def __init__(self, tiering: UploadServices, leader: Leader) -> None:
        self.tiering = tiering
        self.leader = leader
        self.log = leader.log
        self.partition = leader.partition
        self.traffic = tiering.traffic_of(leader.log)
        self.start: Offset = 0
        """The log start offset that this leader wants for the partition, and proposes to the controller."""
        self.upload: Upload | None = None
        self.thinning: TierThinning | None = None
        """The erasure for which uploaded segments are to be rewritten."""
        self._was_rewrite = False
        """Whether the last upload was a `SegmentRewrite`. The two kinds take turns, so that neither starves."""
        self.proposed: Tier | None = None
        """The metadata of the uploaded records as the last upload left them, to be proposed to the controller. It is
        kept until the committed metadata has reached the same `Tier.number`."""
        self._waits_since: Instant | None = None
        """The time since which records have been waiting to be uploaded, or None."""
        self._first: tuple[int, ManifestEntry] | None = None
        """The oldest uploaded segment that retention has kept, with the `Tier.generation` that it belongs to. While
        that segment stays, retention needs to download no object."""
        self._size_valid_at: Offset = 0
        """A log start offset for which the metadata is known to have the right size and number of uploaded segments.
        They are computed again when the log start passes it."""

    @property
    def is_current(self) -> bool:
        """Whether the leader still leads, and its topic is tiered."""
        return self.leader.failure is None and self.tiering.led.get(self.partition) is self and not self.log.closed

    @property
    def leader_epoch(self) -> int:
        return self.leader.epoch

    @property
    def config(self) -> TopicConfig:
        """The topic's settings."""
        return self.tiering.broker.topics_by_id[self.partition.topic_id].config

    @property
    def _may_move_start(self) -> bool:
        """Whether retention and DeleteRecords may go on. They also do while the bucket cannot be listed, so that a disk
        can be freed during an outage, unless the log itself shows that the metadata lacks uploads."""
        reconciler, tier = self.tiering.reconciler, self.log.tier
        if reconciler.has_inventory:
            return reconciler.is_settled(self.partition)
        return tier is not None and self.log.start <= tier.end

    @property
    def proposal(self) -> Tier | None:
        """The new metadata of the partition's uploaded records that this leader wants, and that the controller has not
        committed yet; None if there is nothing to propose."""
        log, tier = self.log, self.log.tier
        if not self.is_current or not self._may_move_start:
            return None
        if tier is None:
            return Tier(NO_GENERATION, 0, max(self.start, log.start), 0)
        start = max(self.start, log.earliest)
        if self.proposed is not None and self.proposed[:2] == (tier.generation, tier.number + 1):
            return self.proposed._replace(start=start)
        return tier._replace(start=start) if start > tier.start else None

    def visit(self, now: Now, out: Out) -> None:
        """Do what is due for this partition: propose a finished upload or a new log start offset to the controller, or
        queue for an upload."""
        tier = self.log.tier
        if not self.is_current or not self._may_move_start:
            return
        if tier is not None:
            self.tiering.receipts.require(self.partition, tier)
        resize = False
        if tier is not None and self.log.start <= tier.end:
            try:
                retained = self._retained_from(tier, now)
                # A new leader's high watermark may lie before the tiered end.
                if retained <= self.leader.high_watermark:
                    if max(self.start, tier.start) < self.log.end <= retained:
                        log_emptied(self.leader, tier.start, out)
                    self.start = max(self.start, retained)
                else:
                    out.note("tiered retention waits for the high watermark", level="debug", log=self.log.name)
                resize = self._size_valid_at < tier.start and self.tiering.pages.live_size(tier) != (
                    tier.size,
                    tier.segments,
                )
                self._size_valid_at = self._size_valid_at if resize else tier.start
            except Awaited as awaited:
                if not awaited.download.failure:
                    awaited.wait(self)
        if self.proposal is not None:
            self.tiering.proposals.want(self, now)
        elif tier is not None and self.upload is None and (resize or self._is_due(tier, now)):
            self.tiering.queue_upload(self, now, out)

    arrived = expire = visit

    def _is_due(self, tier: Tier, now: Now) -> bool:
        return self._unfinished_thinning(tier) is not None or self.due(tier.end, now) is not None

    def _unfinished_thinning(self, tier: Tier) -> TierThinning | None:
        thinning = self.thinning
        if thinning is None or thinning.generation != tier.generation:
            return None
        thinning.follow(tier)
        return None if thinning.is_complete else thinning

    def propose_start(self, offset: Offset, now: Now) -> None:
        """Propose to the controller that the partition begins at `offset` or later."""
        self.start = max(self.start, offset)
        self.tiering.proposals.want(self, now)

    def begin_upload(self, now: Now, out: Out) -> bool:
        """Begin an upload in a free slot, if that is still possible. Returns whether the slot was taken."""
        if not self.is_current or self.upload is not None or self.log.tier is None or self.proposal is not None:
            return False
        if not self.tiering.reconciler.is_settled(self.partition):
            return False
        tier = self.log.tier
        thinning = self._unfinished_thinning(tier)
        if thinning is None or (self._was_rewrite and self.due(tier.end, now) is not None):
            self.upload = TierUpload(self, tier)
        else:
            self.upload = SegmentRewrite(self, tier, thinning)
        self._was_rewrite = isinstance(self.upload, SegmentRewrite)
        self.tiering.broker.timers.set(self.upload, now.mono)
        return True

    def upload_ended(self, upload: Upload, succeeded: bool, now: Now, out: Out) -> None:
        """Free the slot of an upload, and propose its result. After a failure the next check tries again."""
        if self.upload is not upload:
            return
        self.upload = None
        self.tiering.release_upload_slot(now, out)
        if succeeded:
            self.proposed = upload.new
            self._waits_since = None if upload.uploaded else self._waits_since
            self.tiering.proposals.want(self, now)
            out.note("segments uploaded", log=self.log.name, count=upload.uploaded, end=upload.new.end)

    # Uploads -----------------------------------------------------------------------------------------------------

    def due(self, offset: Offset, now: Now) -> Offset | None:
        """Return the end offset of the next segment to upload, assuming that everything below `offset` is uploaded.
        Returns None if no upload is due."""
        log = self.log
        segment, stable = log.segment_of(offset), log.last_stable_offset(self.leader.high_watermark)
        stable = min(stable, log.disputed_gap_from)
        is_held = log.cleaning or log.has_records_to_erase or self.config.remote_log_copy_disable
        if segment is None or stable <= offset or is_held:
            return None
        if self._waits_since is None:
            self._waits_since = now.mono
        expired = self._is_older(segment, log.config.local_retention_ms, now) or log.config.local_retention_bytes == 0
        if not expired and not self._has_lagged(segment, now):
            return None
        if segment is not log.active and segment.next <= stable:
            return segment.next
        # A part of a segment is uploaded only by time, so that a busy topic does not make many small objects.
        config = self.tiering.broker.config
        ms = config.remote_log_manager_task_interval_ms if expired else config.remote_storage_upload_interval_ms
        is_first = log.tier is not None and offset == log.tier.end
        return min(segment.next, stable) if is_first and 0 <= ms * MS <= now.mono - self._waits_since else None

    def _is_older(self, segment: Segment, ms: int, now: Now) -> bool:
        return is_locally_older(self.log, bisect_left(self.log.bases, segment.base), ms, now.wall)

    def _has_lagged(self, segment: Segment, now: Now) -> bool:
        """Return whether a segment has waited for `remote.copy.lag.ms` or `remote.copy.lag.bytes`, and may be uploaded
        (KIP-1241)."""
        log, config = self.log, self.config
        ms = log.config.local_retention_ms if config.remote_copy_lag_ms < 0 else config.remote_copy_lag_ms
        size = log.config.local_retention_bytes if config.remote_copy_lag_bytes < 0 else config.remote_copy_lag_bytes
        if ms == 0 or size == 0 or (ms < 0 and size < 0) or self._is_older(segment, ms, now):
            return True
        return 0 < size <= sum(later.size for later in log.segments if later.base > segment.base)

    # Retention ---------------------------------------------------------------------------------------------------

    def _retained_from(self, tier: Tier, now: Now) -> Offset:
        """Return the log start offset that retention requires for the remote and local data together, by the rules of
        `log.partition.retention`. Each record counts once, and counts as remote only once the controller has accepted
        its upload (KAFKA-15479, KAFKA-17062). Raises `Awaited` if a manifest must be downloaded first."""
        log, config, pages = self.log, self.log.config, self.tiering.pages
        retention_ms = config.retention_ms if now.may_expire else -1
        if log.mirrored or not config.deletes or (retention_ms < 0 and config.retention_bytes < 0):
            return tier.start
        # Bytes at the end of the tier that must stay.  If negative, local segments are too many as well.
        needed = config.retention_bytes - untiered_bytes(log) if config.retention_bytes >= 0 else 1 << 62
        if tier.manifest and needed > 0:
            oldest = now.wall - retention_ms if retention_ms >= 0 else -1
            first = self._first[1] if self._first is not None and self._first[0] == tier.generation else None
            is_first = first is not None and first.base <= tier.start < first.next
            if first is not None and is_first and first.retention_time >= oldest and tier.size - first.size < needed:
                return tier.start
            last = pages.root(tier)[-1]
            position = last.position + last.size - needed
            by_size = pages.first(tier, tier.start, lambda entry: entry.position + entry.size > position)
            assert by_size is not None
            kept = pages.first(tier, max(tier.start, by_size.base), lambda entry: entry.retention_time >= oldest)
            if kept is not None:
                self._first = (tier.generation, kept)
                return max(tier.start, kept.base)
        start, stable = tier.end, log.last_stable_offset(self.leader.high_watermark)
        excess = -needed
        for segment in log.segments:
            if segment.next <= tier.end:
                continue
            too_many = excess >= segment.size
            if segment.next > stable or not (too_many or segment.is_older(retention_ms, now.wall)):
                break
            excess -= segment.size
            start = segment.next
        return start
