"""This module has one broker's part in removing the records of an erasure from the bucket, and from its cache.

It begins when the broker's own log has none of the records. The steps run in this order:

1. The leader replaces the uploaded segments by copies without the records (`uploading/rewrite.py`). The other brokers
   begin only after its report, so their metadata already lists these copies.
2. The broker waits for its downloads in flight, and evicts the partition from its cache.
3. It waits until its earlier puts can no longer take effect. A deposed leader may still be uploading the records.
4. It waits until the bucket has no object that may have them (`backup/older_objects.py`).

These are the last guards of `Report` in `specs/Erasure.tla`.

Assumptions: a put takes effect within `tier_late_put_ms` of its failure, and a listing has all objects whose puts are
done. If the store breaks these, no manifest lists the object that was missed, so the janitor's next full scan removes
it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.features.tiering.backup.cluster_backup import BackupWriter
from odradek.core.features.tiering.backup.older_objects import OlderObjects
from odradek.core.features.tiering.caching.cache import ChunkCache
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.layout.backup_objects import WriterStamp
from odradek.core.features.tiering.uploading.leader import UploadServices
from odradek.core.features.tiering.uploading.rewrite import TierThinning
from odradek.core.kernel.features import RecordEraser
from odradek.core.types import Now, TopicPartition

NO_STORE: Final = "cannot rewrite uploaded segments: it needs remote.storage.url"
UNSETTLED: Final = "waits until the partition's metadata agrees with the bucket: see `odradek cluster health`"
REWRITING: Final = "is rewriting uploaded segments"
EVICTING: Final = "is removing uploaded segments from its cache"
PUTS_MAY_ARRIVE: Final = "waits until its earlier uploads can no longer reach the bucket"
IN_BUCKET: Final = "waits until the older objects of the log are removed from the bucket"

Step = Callable[[Now, Out], str]
"""A step returns what it waits for, and is then called again later. It returns an empty string when it is done."""


class ErasingServices(UploadServices, Protocol):
    """What an erasure may use of the tiered storage of its node."""

    cache: ChunkCache
    backup_writer: BackupWriter | None
    has_started: bool


class TierErasure:
    """The steps for one erasure, in one leader epoch (see `BucketErasure`). Only the leader has an `eraser`."""

    def __init__(self, tiering: ErasingServices, partition: TopicPartition, eraser: RecordEraser | None) -> None:
        self._tiering = tiering
        self._partition = partition
        self._eraser = eraser
        self._thinning: TierThinning | None = None
        self._last_stamp: WriterStamp | None = None
        """Copies of a compacted log in the cluster's backup may have the records up to this stamp. Only the leader
        knows it."""
        self._search: OlderObjects | None = None
        self._steps: deque[Step] = deque([self._begin])

    def obstacle(self, now: Now, out: Out) -> str:
        """See `BucketErasure.obstacle`."""
        while self._steps:
            if explanation := self._steps[0](now, out):
                return explanation
            self._steps.popleft()
        return ""

    def cancel(self) -> None:
        """See `BucketErasure.cancel`."""
        led = self._tiering.led.get(self._partition)
        if led is not None and led.thinning is self._thinning:
            led.thinning = None
        if self._search is not None:
            self._search.cancel()

    def _begin(self, now: Now, out: Out) -> str:
        """Wait until tiering is ready, and then plan the other steps."""
        tiering, partition = self._tiering, self._partition
        broker, image = tiering.broker, tiering.broker.metadata.image
        if not broker.config.remote_storage_url:
            return NO_STORE
        # Tiering's first periodic check removes the files that the previous process has left in the cache. And until
        # the metadata is reconciled with the bucket, the partition may still get another tier.
        if not tiering.has_started or not tiering.reconciler.is_settled(partition):
            return UNSETTLED
        was_tiered = partition in image.tiers or any(ended == partition for ended, _ in image.ended_tiers)
        has_copies = False
        if self._eraser is not None:
            writer = tiering.backup_writer
            self._last_stamp = (
                WriterStamp(broker.metadata.applied, broker.epoch, 0) if writer is None else writer.renew(partition)
            )
            policy = broker.topics_by_id[partition.topic_id].config.cleanup_policy
            has_copies = writer is not None and "compact" in policy
            self._steps.append(partial(self._thin_tier, self._eraser))
        self._steps += [self._await_downloads, self._evict]
        if was_tiered or has_copies:
            self._steps += [self._await_puts, self._await_late_puts]
        if was_tiered or self._eraser is not None:
            self._steps.append(self._search_bucket)
        return ""

    def _thin_tier(self, eraser: RecordEraser, now: Now, out: Out) -> str:
        tier = self._tiering.broker.metadata.image.tiers.get(self._partition)
        led = self._tiering.led.get(self._partition)
        if tier is None:
            return ""
        # For a purge, the controller may not have committed the tier's new start offset yet.
        if led is None or tier.start < eraser.purged_before:
            return REWRITING
        if led.thinning is not self._thinning or self._thinning is None or self._thinning.generation != tier.generation:
            led.thinning = self._thinning = TierThinning(eraser, tier.generation)
            led.visit(now, out)
        self._thinning.follow(tier)
        if lost := self._thinning.lost_object:
            return f"cannot rewrite an uploaded segment without {lost}: put it back, or delete its records"
        return "" if self._thinning.is_complete else REWRITING

    def _wait_while(self, is_waiting: Callable[[Now], object], explanation: str) -> str:
        """End the present step, and let a wait be the next one."""
        self._steps.insert(1, lambda now, out: explanation if is_waiting(now) else "")
        return ""

    def _await_downloads(self, now: Now, out: Out) -> str:
        known = self._tiering.cache.downloads.known
        older = {download for key, download in known.items() if names.partition_in(key[0]) == self._partition}
        return self._wait_while(lambda now: not older.isdisjoint(known.values()), EVICTING)

    def _evict(self, now: Now, out: Out) -> str:
        cache = self._tiering.cache
        cache.evict(self._partition, out)
        older = set(cache.removals)
        return self._wait_while(lambda now: older & cache.removals, EVICTING)

    def _await_puts(self, now: Now, out: Out) -> str:
        requests = self._tiering.store_requests
        older = requests.puts_in_flight()
        return self._wait_while(lambda now: older & requests.waiting.keys(), PUTS_MAY_ARRIVE)

    def _await_late_puts(self, now: Now, out: Out) -> str:
        settled_at = self._tiering.store_requests.puts_settle_at
        return self._wait_while(lambda now: now.mono < settled_at, PUTS_MAY_ARRIVE)

    def _search_bucket(self, now: Now, out: Out) -> str:
        tiering = self._tiering
        if self._search is None:
            self._search = OlderObjects(tiering.broker, tiering.store_requests, self._partition, self._last_stamp)
        return "" if self._search.has_found_none(now, out) else IN_BUCKET
