"""This module removes the objects that no tier names, and never will.

These are deleted segments, old manifests, the remains of failed uploads, and whole tiers that have ended. The janitor
works with a horizon: the tiers as they were at one offset of the metadata log.

An object is made for one decision, whose number is in its name, and later manifests only keep or drop it. So it is
garbage when its tier has reached that number and does not name it. In a tier that exists, nothing is removed unless its
manifest was read with the right checksum, so a janitor with the wrong bucket or a lost manifest keeps its records. A
whole folder is removed only if the metadata records that its tier has ended, and its topic has left the trash. That the
metadata lacks a folder proves nothing, because the metadata may have gone back in time.

Invariant: nothing is removed that the metadata names at the horizon or later. A janitor with old metadata is therefore
safe, and needs no knowledge of leaders or of uploads in progress.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.controller.state.image import Image
from odradek.core.effects import DeleteObject, ListObjects
from odradek.core.events import ObjectFailed
from odradek.core.features.tiering.bucket.listing import LISTED_MAX, NameRange, tiers_range
from odradek.core.features.tiering.bucket.store_requests import Completion, StoreRequests
from odradek.core.features.tiering.caching.pages import TierPages
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.layout.names import ObjectName
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.features.tiering.reconciling.receipts import Receipts, parse_receipt
from odradek.core.features.tiering.reconciling.reconciler import Reconciler, Timeline
from odradek.core.log.partition.tier import Awaited, Tier
from odradek.core.types import MS, Instant, Now, Offset, TopicPartition

DELETES_MAX: Final = 8

REMOVING: Final = "uploaded segments that no tier names any more are removed from the bucket"
UNKNOWN: Final = "a folder of the bucket is kept: the metadata has no record of its tier"


class Horizon(NamedTuple):
    """The metadata of all partitions' uploaded records, as the metadata log gave it before the offset `applied`. The
    janitor deletes no object that this or any later metadata names."""

    applied: Offset
    tiers: Mapping[TopicPartition, Tier]
    ended: frozenset[tuple[TopicPartition, int]]
    """The partition and the generation of each tier that has ended for good."""
    erasing: tuple[TopicPartition, ...]
    """The partitions that have or had a tier, and a pending erasure. That waits for all their garbage, which may lie
    anywhere in their folders."""
    timeline: Timeline
    """The horizon holds only while the broker has this timeline."""

    @staticmethod
    def of(image: Image, applied: Offset, timeline: Timeline) -> Horizon:
        ended = frozenset(key for key in image.ended_tiers if key[0].topic_id not in image.trash)
        pending = {partition for partition, erasures in image.erasures.items() if erasures.is_pending}
        erasing = pending and pending & {*image.tiers, *(partition for partition, _ in image.ended_tiers)}
        return Horizon(applied, dict(image.tiers), ended, tuple(sorted(erasing)), timeline)


class Janitor:
    """The garbage collector of the bucket. Each node has a janitor, but a cluster uses only one at a time.

    It lists the ranges of object names in which a partition's metadata has changed, and once in `tier_scan_ms` all
    names.
    """

    __slots__ = (
        "_broker",
        "_busy",
        "_horizon",
        "_is_disputed",
        "_listed",
        "_next",
        "_pages",
        "_ranges",
        "_receipts",
        "_reconciler",
        "_removed",
        "_scan_at",
        "_store_requests",
        "_tiers",
        "deleted",
        "errors",
    )

    def __init__(
        self,
        broker: TieringServices,
        store_requests: StoreRequests,
        pages: TierPages,
        receipts: Receipts,
        reconciler: Reconciler,
        is_disputed: Callable[[], bool],
    ) -> None:
        self._broker = broker
        self._store_requests = store_requests
        self._pages = pages
        self._receipts = receipts
        self._reconciler = reconciler
        self._is_disputed = is_disputed
        self._horizon: Horizon | None = None
        self._tiers: dict[str, Tier] = {}
        """The metadata of each partition's uploaded records as of the oldest snapshot that is still needed (the
        `Horizon`), by the partition's folder in the bucket."""
        self._next: Horizon | None = None
        """The next snapshot of the metadata by which to find garbage. It is used when the queued ranges of object names
        have been processed."""
        self._ranges: deque[NameRange] = deque()
        self._listed: deque[str] = deque()
        self._removed: dict[str, list[Offset]] = {}
        """By folder, the base offsets of the segments of the current listing whose removal has begun."""
        self._busy = 0
        """The number of requests in flight."""
        self._scan_at: Instant | None = None
        self.deleted = 0
        self.errors = 0

    def release(self, horizon: Horizon, now: Now, out: Out) -> None:
        """Let the janitor delete the objects that neither the metadata in `horizon` nor any later metadata names. The
        caller guarantees that nothing needs older metadata any more."""
        self._next = horizon
        self.proceed(now, out)

    def _plan(self, horizon: Horizon, now: Now) -> None:
        broker = self._broker
        incarnation, before = broker.metadata.image.incarnation, self._tiers
        previous = self._horizon or horizon
        if not incarnation or horizon.timeline != self._reconciler.timeline or horizon.applied < previous.applied:
            return
        is_first = self._horizon is None
        self._horizon = horizon
        self._tiers = {names.folder_of(incarnation, at, tier.generation): tier for at, tier in horizon.tiers.items()}
        if self._scan_at is None:
            self._scan_at = now.mono + broker.limits.tier_scan_ms * MS // 8
        if now.mono >= self._scan_at:
            self._scan_at = now.mono + broker.limits.tier_scan_ms * MS
            self._ranges.append(NameRange(names.logs_of(incarnation)))
            return
        self._ranges += [
            NameRange(names.folder_of(incarnation, *key)) for key in sorted(horizon.ended - previous.ended)
        ]
        self._ranges += [tiers_range(incarnation, partition) for partition in horizon.erasing]
        for folder, tier in self._tiers.items():
            old = before.get(folder, tier if is_first else Tier(tier.generation, 0, 0, 0))
            if tier != old:
                self._ranges.append(NameRange(folder, f"{folder}{old.end:020}"))
            if tier.start > old.start:
                self._ranges.append(NameRange(folder, "", f"{folder}{tier.start + 1:020}"))

    def proceed(self, now: Now, out: Out) -> None:
        """Delete the listed objects that are garbage, then list more objects."""
        store_requests = self._store_requests
        if self._horizon is not None and self._horizon.timeline != self._reconciler.timeline:
            self._listed.clear()
            if self._busy:
                return
            self._ranges.clear()
            self._horizon, self._tiers = None, {}
        if self._is_disputed():
            self._scan_at, self._next = now.mono, None
            self._listed.clear()
            return
        while self._listed and self._busy < DELETES_MAX:
            receipt = parse_receipt(self._listed[0])
            name = names.parse_name(self._listed[0]) if receipt is None else receipt.stem
            try:
                if name is not None and self.is_garbage(name):
                    if not self._has_receipt(name):
                        return
                    if name.kind == names.INDEX:
                        self._removed.setdefault(name.folder, []).append(name.offset)
                    self._busy += 1
                    store_requests.send_request(DeleteObject(name.text, None), self._deleted, now, out)
            except Awaited as awaited:
                if not awaited.download.failure:
                    awaited.wait(self)
                    return
                if not awaited.download.broken:
                    self._give_up(now)
                    break
            self._listed.popleft()
        if self._busy:
            return
        for folder, bases in self._removed.items():
            out.note(REMOVING, folder=folder, count=len(bases), first_base=bases[0], last_base=bases[-1])
        self._removed.clear()
        if not self._ranges and self._next is not None:
            horizon, self._next = self._next, None
            self._plan(horizon, now)
        if self._ranges:
            self._busy += 1
            folder, after, _ = self._ranges[0]
            store_requests.send_request(
                ListObjects(folder.rstrip("/"), after, LISTED_MAX, None), self._got_list, now, out
            )

    arrived = proceed

    def is_garbage(self, name: ObjectName) -> bool:
        """Whether this object may be deleted: neither the janitor's snapshot of the metadata nor any later metadata
        names it. Raises `Awaited` if a download is needed to tell."""
        tier = self._tiers.get(name.folder)
        if tier is None:
            return self._horizon is not None and (name.partition, name.generation) in self._horizon.ended
        if (receipt := parse_receipt(name.text)) is not None:
            return not receipt.covers(tier)
        if name.number > tier.number:
            return False
        if name.kind == names.MANIFEST:
            self._pages.root(tier)  # If this bucket lacks the newest manifest, an older one is the only map.
            return name.text != tier.manifest
        is_page = name.kind == names.PAGE
        if is_page and name.offset <= tier.start:
            return True
        for entries, at in self._pages.path(tier, name.offset - 1 if is_page else max(name.offset, tier.start)):
            entry = entries[at]
            if bool(entry.level) == is_page and entry.name(name.folder, name.kind) == name.text:
                return False
        return True

    def _has_receipt(self, name: ObjectName) -> bool:
        """Whether the bucket has the receipt that must precede the deletion of this object. If not, it is requested."""
        tier, current = self._tiers.get(name.folder), self._broker.metadata.image.tiers.get(name.partition)
        if tier is None or current is None or current.generation != tier.generation:
            return True
        return self._receipts.require(name.partition, tier)

    def _got_list(self, event: Completion, now: Now, out: Out) -> None:
        self._busy -= 1
        if isinstance(event, ObjectFailed):
            self._give_up(now)
            return
        scanned = self._ranges.popleft()
        self._listed += [name for name, _ in event.value if name < scanned.before]
        if len(self._listed) >= LISTED_MAX:
            self._ranges.appendleft(scanned._replace(after=self._listed[-1]))
        for receipt in filter(None, map(parse_receipt, self._listed)):
            self._receipts.remember(receipt)
        self._warn_of_unknown_folders(scanned, out)
        self.proceed(now, out)

    def _warn_of_unknown_folders(self, scanned: NameRange, out: Out) -> None:
        image = self._broker.metadata.image
        for folder, name in {name.folder: name for name in filter(None, map(names.parse_name, self._listed))}.items():
            tier = image.tiers.get(name.partition)
            is_known = (tier is not None and tier.generation == name.generation) or scanned.after.startswith(folder)
            if not is_known and (name.partition, name.generation) not in image.ended_tiers:
                out.note(UNKNOWN, level="warning", folder=folder)

    def _deleted(self, event: Completion, now: Now, out: Out) -> None:
        """Count a completed deletion, and continue. One failure does not stop the others, because a store that
        throttles still lets some pass (inkless#715)."""
        self._busy -= 1
        if isinstance(event, ObjectFailed):
            self.errors += 1
            self._scan_at = now.mono
        else:
            self.deleted += 1
        self.proceed(now, out)

    def _give_up(self, now: Now) -> None:
        """Abandon this garbage collection because the store fails. The next call of `release` begins a scan of all
        object names."""
        self.errors += 1
        self._scan_at, self._next = now.mono, None
        self._listed.clear()
        self._ranges.clear()
