"""This module finds the uploads that the metadata has forgotten, so that the leader can propose them again.

That happens when the metadata quorum is rebuilt from a surviving node, after most voters were lost. Each upload ends
with a manifest, the object that lists the partition's uploaded segments. The leader lists the partition's folder in the
bucket, and checks the manifests that are newer than the metadata, newest first.

The survivor may also name a manifest that was never committed, and that the lost quorum has deleted in favour of
another one. So a different manifest with the same end offset and number counts as newer too.

The manifests that end beyond the leader's log are the subject of an earlier search, in `before_leading.py`.

Invariant: a manifest is adopted only if all objects of its upload are stored, and the leader's log continues it or the
leader has not begun to lead.

It is unknown which manifests the lost voters had decided. That seldom matters, because every upload holds only
committed records, and builds on a manifest that was decided.

The exception is an upload that was never decided, and whose offsets were given to new records after an unclean
election. Leader epochs never fall along a log. So a manifest is ignored if its last record has an earlier epoch than
the last uploaded record in the metadata. If none of the new records was uploaded, this case cannot be detected.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.effects import ListObjects
from odradek.core.events import ObjectFailed
from odradek.core.features.tiering import names
from odradek.core.features.tiering.downloads import ChunkDownload, Downloads
from odradek.core.features.tiering.names import ObjectName
from odradek.core.features.tiering.store_requests import Completion
from odradek.core.log.log import Log
from odradek.core.log.tier import Awaited, ObjectWaiter, Tier, continues
from odradek.core.types import NO_PRODUCER, Buffer, Now, Offset, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.tiering.service import Tiering

LISTED_MAX: Final = 250
CANDIDATES_MAX: Final = 64

ADOPTED: Final = "uploads that the recovered quorum lacks were found in the bucket"
ABANDONED: Final = "an upload in the bucket is ignored: an unclean election has replaced its records"
STRANDED: Final = "the bucket does not reach the local start: the partition neither uploads nor deletes objects"


class Searcher(ObjectWaiter, Protocol):
    """The leader, or the elected replica, for which an `Adoption` searches."""

    tiering: Tiering
    partition: TopicPartition
    log: Log

    def visit(self, now: Now, out: Out) -> None:
        """Call `Adoption.proceed`, because a page of the listing has arrived."""


class Adoption:
    """One search of the bucket for a manifest (a list of a partition's uploaded segments) that the metadata lost in a
    recovery of the quorum. Each call of `proceed` continues the search, also after a failure of the store.

    It looks for a manifest that the log continues or, with `beyond_log`, for one that ends after the log does.
    """

    def __init__(self, searcher: Searcher, tier: Tier, beyond_log: bool = False) -> None:
        tiering = searcher.tiering
        self._searcher = searcher
        self._beyond_log = beyond_log
        self.tier = tier
        self._folder = names.folder_of(tiering.broker.metadata.image.incarnation, searcher.partition, tier.generation)
        self._after: str | None = ""
        """The object name after which the listing continues; None after its last page."""
        self._is_listing = False
        self._candidates: list[tuple[ObjectName, int]] = []
        """Newer manifests with their sizes, the newest last."""
        self._first: Offset | None = None
        """The base offset of the first segment that is still stored."""
        self._probes = Downloads(tiering.broker, tiering.calls, 1)
        self._stored: set[str] = set()
        self.saw_manifest = False
        """Whether the folder has a manifest."""
        self.found: Tier | None = None
        """The range of uploaded records that the leader is to propose to the controller; None until the search has
        found a forgotten manifest."""
        self.is_over = False

    def proceed(self, now: Now, out: Out) -> None:
        """List the next page of the tier's objects or, once the listing is complete, validate the candidate manifests,
        newest first."""
        if self._after is not None:
            if not self._is_listing:
                self._is_listing = True
                listing = ListObjects(self._folder.rstrip("/"), self._after, LISTED_MAX, None)
                self._searcher.tiering.calls.send_request(listing, self._listed, now, out)
            return
        while self._candidates and self.found is None:
            try:
                self.found = self._checked(*self._candidates[-1], out)
            except Awaited as awaited:
                if not awaited.download.broken:
                    awaited.wait(self._searcher)
                    return
            self._candidates.pop()
            self._stored.clear()
        self.is_over = True
        if self.found is not None:
            log_name = self._searcher.log.name
            out.note(ADOPTED, level="warning", log=log_name, known_end=self.tier.end, end=self.found.end)

    def _listed(self, event: Completion, now: Now, out: Out) -> None:
        self._is_listing = False
        if isinstance(event, ObjectFailed):
            return
        tier = self.tier
        known = names.parse_name(tier.manifest)
        newest = (tier.end, tier.number if known is None else known.number)
        lowest_end = self._searcher.log.end + 1 if self._beyond_log else 0
        for text, size in event.value:
            name = names.parse_name(text)
            if name is not None and name.kind == names.INDEX and self._first is None:
                self._first = name.offset
            if name is not None and name.kind == names.MANIFEST:
                self.saw_manifest = True
                is_forgotten = name.number > tier.number and text != tier.manifest
                if is_forgotten and (name.offset, name.number) >= newest and name.offset >= lowest_end:
                    self._candidates.append((name, size))
        self._candidates = sorted(self._candidates)[-CANDIDATES_MAX:]
        self._after = event.value[-1][0] if len(event.value) == LISTED_MAX else None
        if self._after is not None and self._first is not None:
            # Names begin with an offset, so the listing of a large tier can skip those that are too low.
            self._after = max(self._after, f"{self._folder}{lowest_end:020}")
        self._searcher.visit(now, out)

    def _checked(self, name: ObjectName, size: int, out: Out) -> Tier | None:
        """Return the `Tier` (the metadata of the partition's uploaded records) that adopting this manifest would give,
        or None if those records do not fit the leader's log. Raises `Awaited` until all objects of the
        manifest's upload are known to be stored."""
        tiering, log, old = self._searcher.tiering, self._searcher.log, self.tier
        if not size or name.offset < log.start or self._first is None:
            return None
        pages = tiering.pages
        tier = Tier(old.generation, old.number + 1, old.start, name.offset, manifest=name.text, manifest_size=size)
        root = pages.root(tier)
        if not root:
            return None
        start = max(old.start, root[0].base, self._first)
        tier = tier._replace(start=start, epoch=root[-1].epoch, max_time=max(top.max_time for top in root))
        if tier.epoch < old.epoch:
            out.note(ABANDONED, level="warning", log=log.name, manifest=name.text, end=tier.end, known_end=old.end)
            return None
        if start >= tier.end or not (self._beyond_log or continues(log, tier)):
            return None
        size, segments = tiering.live_size(tier)
        offset, producer_max = start, NO_PRODUCER
        while segment := pages.first(tier, offset, lambda entry: entry.number == name.number):
            offset = segment.next
            for chunk in pages.index(tier, segment).chunks:
                self._probe(segment.name(self._folder, names.part_kind(chunk.part)))
        last = pages.first(tier, tier.end - 1)
        if last is not None and pages.index(tier, last).producers:
            producer_max = max(pages.producers(tier._replace(producer_max=0)), default=NO_PRODUCER)
        return tier._replace(size=size, segments=segments, producer_max=producer_max)

    def _probe(self, part: str) -> None:
        """Check that the object `part` exists in the store. Raises `Awaited` until a download of its first byte has
        confirmed that."""
        if part not in self._stored:
            raise Awaited(self._probes.want((part, 0, 1), self._probed))

    def _probed(self, download: ChunkDownload, data: Buffer, now: Now, out: Out) -> None:
        self._stored.add(download.key[0])
        download.finish(now, out)
