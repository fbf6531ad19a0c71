"""This module makes the next manifest of a tier: it uploads the segments that are due, and leaves out deleted ones.

For each segment, an upload reads the batches from the log, has the log check them, and puts them in parts. It then puts
the snapshot of producers, the index, and any new pages. The manifest comes last. `TierLeader` decides what is due, and
proposes the result to the controller.

A segment is stored as *parts*, which are one object each. A part consists of *chunks*, the unit of checksums and of
downloads, which the segment's index lists. The manifest lists the newest segments, and *pages*, which are objects that
list older ones.

Invariant: the bytes that are put are the bytes that were checked. A manifest is put only when all objects that it
refers to are stored. A restore that cannot read the cluster's metadata relies on the newest manifest in the bucket, and
would report the objects of an unfinished upload as lost.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any, Final

from crc32c import crc32c

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.machine import Out
from odradek.core.base.work import Sliced
from odradek.core.effects import PutObject, Read
from odradek.core.errors import Refused
from odradek.core.events import ObjectDone
from odradek.core.features.tiering.bucket.store_requests import Completion
from odradek.core.features.tiering.layout import formats, manifest, names
from odradek.core.features.tiering.layout.formats import ChunkEntry, ManifestEntry, SegmentIndex
from odradek.core.features.tiering.layout.manifest import Entries
from odradek.core.features.tiering.layout.names import ObjectName
from odradek.core.log.partition import checked
from odradek.core.log.partition.checked import Unchecked
from odradek.core.log.partition.reader import Probe
from odradek.core.log.partition.tier import Awaited, Tier
from odradek.core.log.producers.producer_table import ProducerTable
from odradek.core.log.producers.producers import Producers
from odradek.core.records.batch import parse
from odradek.core.types import MS, NO_PRODUCER, NO_TIMESTAMP, Now, Offset

if TYPE_CHECKING:
    from odradek.core.features.tiering.uploading.leader import TierLeader

SEGMENTS_MAX: Final = 32
UPLOAD_BYTES_MAX: Final = 256 << 20
"""An upload takes no further segment after this many bytes, or after `SEGMENTS_MAX` segments. Uploads are kept
small, because local retention cannot delete their segments until the controller has committed the result."""
BACKOFF: Final = ExponentialBackoff(first_ms=200, max_ms=10_000)
BATCH_WORK, PRODUCER_WORK, READ_BYTES_PER_WORK = 2, 5, 1000


class RepeatedPut:
    """The put of one object, which is retried until it succeeds or its upload is abandoned.

    A put of batches has a low priority (`PutObject.behind`): the driver may delay it while clients keep the node busy,
    unless the uploads are late.
    """

    __slots__ = ("effect", "pause_ms", "size", "upload")

    def __init__(self, upload: Upload, effect: PutObject, size: int) -> None:
        self.upload = upload
        self.effect = effect
        self.size = size
        self.pause_ms = BACKOFF.first_ms

    def expire(self, now: Now, out: Out) -> None:
        """Send the put, unless the upload has been abandoned. The timer of a retry calls this too."""
        if self.upload.is_current:
            led = self.upload.led
            led.traffic.copies += 1
            behind = self.effect.behind and led.tiering.backlog.may_yield(now)
            led.tiering.store_requests.send_request(self.effect._replace(behind=behind), self._ended, now, out)
        else:
            self.upload.put_ended(self, now, out)

    def _ended(self, event: Completion, now: Now, out: Out) -> None:
        led = self.upload.led
        if isinstance(event, ObjectDone):
            led.traffic.copied_bytes += self.size
            self.upload.put_ended(self, now, out)
            return
        led.traffic.copy_errors += 1
        led.tiering.broker.timers.set(self, now.mono + self.pause_ms * MS)
        self.pause_ms = BACKOFF.after(self.pause_ms)


class SegmentDraft:
    """A segment that is being uploaded. It covers the offsets from `base` to `upto`; those before `next` were read."""

    __slots__ = ("base", "chunk", "chunks", "next", "part", "part_size", "parts", "salt", "upto")

    def __init__(self, base: Offset, upto: Offset, salt: int) -> None:
        self.base = self.next = base
        self.upto = upto
        self.salt = salt
        """A random number that makes the names of the segment's objects unique."""
        self.chunks: list[ChunkEntry] = []
        self.chunk = ChunkEntry(base, base, NO_TIMESTAMP, 0, 0, 0, 0)
        """The chunk that is being filled."""
        self.part: list[bytes] = []
        """The batches of the part that is being filled."""
        self.part_size = 0
        self.parts = 0
        """The number of parts that are complete."""

    def add(self, data: bytes, after: Offset) -> None:
        """Append whole batches to the chunk."""
        chunk = self.chunk
        self.chunk = chunk._replace(next=after, size=chunk.size + len(data), crc=crc32c(data, chunk.crc))
        self.part.append(data)
        self.part_size += len(data)
        self.next = after

    def close_chunk(self, closes_part: bool) -> None:
        """Finish the current chunk and start a new one. If `closes_part` is true, also start a new part, which is a
        separate object."""
        if self.chunk.size:
            self.chunks.append(self.chunk)
        if closes_part:
            self.part, self.part_size, self.parts = [], 0, self.parts + 1
        self.chunk = ChunkEntry(self.next, self.next, NO_TIMESTAMP, self.parts, self.part_size, 0, 0)


class Upload(ABC):
    """The making of one manifest, from its first read to its put.

    It runs as a task (see `work`). The task ends whenever the upload must wait, and is run again afterwards.
    """

    __slots__ = ("_folder", "_has_ended", "_puts", "led", "new", "partial", "tier", "uploaded")

    def __init__(self, led: TierLeader, tier: Tier) -> None:
        self.led = led
        self.tier = tier
        """The committed metadata of the partition's uploaded records, which this upload extends."""
        self.new = tier._replace(number=tier.number + 1, manifest="")
        """The metadata of the partition's uploaded records after this upload, which will be proposed to the controller.
        Its `manifest` is set once nothing remains to be uploaded."""
        self.uploaded = 0
        """The number of segments that this upload has added."""
        self.partial: Sliced[Any] | None = None
        """The scheduler requires this of every `Task`. For an upload it is always None."""
        self._folder = names.folder_of(led.tiering.broker.metadata.image.incarnation, led.partition, tier.generation)
        self._puts: dict[RepeatedPut, None] = {}
        self._has_ended = False

    @property
    def is_current(self) -> bool:
        """Whether the upload is still useful: it is not over, this node still leads, and the committed metadata of the
        uploaded records is still the one that the upload extends."""
        tier = self.led.log.tier
        if self._has_ended or not self.led.is_current or tier is None:
            return False
        return (tier.generation, tier.number) == (self.tier.generation, self.tier.number)

    def schedule(self, now: Now, out: Out) -> None:
        """Have the scheduler continue this upload: at once, or after other clients were served."""
        scheduler = self.led.tiering.broker.scheduler
        if self not in scheduler.lanes:
            scheduler.run(self, self, now, out)

    # A finished download calls `arrived`, and a timer calls `expire`.
    arrived = expire = schedule

    def advance(self, now: Now, out: Out) -> bool:
        """Work until the upload must wait or is over. Returns False if the budget of the turn (all steps with the same
        time, which share a budget of work) runs out first; see `Task`."""
        scheduler = self.led.tiering.broker.scheduler
        try:
            while self.is_current:
                if scheduler.left <= 0:
                    return False
                if self._must_wait or not self._step(now, out):
                    break
        except Awaited as awaited:
            self._has_ended = bool(awaited.download.failure)
            awaited.wait(self)
        except Refused:
            self._has_ended = True  # The records were deleted, or the log is damaged.
        if not self._puts and (self.new.manifest or not self.is_current):
            succeeded, self._has_ended = self.is_current, True
            self.led.upload_ended(self, succeeded, now, out)
        return True

    @property
    def _must_wait(self) -> bool:
        """Whether the manifest is being put, or the puts in flight hold as much memory as they may."""
        put_bytes = sum(put.size for put in self._puts)
        return bool(self.new.manifest) or put_bytes > self.led.tiering.broker.limits.tier_part_bytes

    @abstractmethod
    def _step(self, now: Now, out: Out) -> bool:
        """Take the next step. Returns whether there is more to do at once. Raises `Awaited` and `Refused`."""

    def _put_manifest(self, root: Entries, now: Now, out: Out) -> None:
        new, tiering = self.new, self.led.tiering
        name = ObjectName(self._folder, new.end, new.number, tiering.rng.getrandbits(64), names.MANIFEST).text
        data = formats.encode_manifest(root)
        self.new = new._replace(manifest=name, manifest_size=len(data))
        tiering.pages.keep(name, tuple(root), len(data))
        self._put(name, [data], now, out)

    def _put(self, name: str, data: list[bytes], now: Now, out: Out, behind: bool = False) -> None:
        put = RepeatedPut(self, PutObject(name, tuple(data), None, behind), sum(map(len, data)))
        self._puts[put] = None
        put.expire(now, out)

    def put_ended(self, put: RepeatedPut, now: Now, out: Out) -> None:
        """Continue the upload, because an object is stored or its put was given up."""
        del self._puts[put]
        self.schedule(now, out)


class TierUpload(Upload):
    """An upload that adds segments of the log to the tier."""

    __slots__ = ("_draft", "_has_all_segments", "_in_flight", "_producers", "_root", "_scanned_bytes", "_unscanned")

    def __init__(self, led: TierLeader, tier: Tier) -> None:
        super().__init__(led, tier)
        self._root: list[ManifestEntry] | None = None
        """The entries of the new manifest; None until the previous manifest has been read."""
        self._producers: Producers | None = None
        self._draft: SegmentDraft | None = None
        self._has_all_segments = False
        """Whether the upload takes no further segment, so that only its manifest remains to be put."""
        self._in_flight: Probe | Unchecked | None = None
        """The read of the log that is in flight: a `Probe` finds the position of an offset, and an `Unchecked` returns
        batches whose CRCs the log has yet to verify."""
        self._unscanned = b""
        """The batches that were read last, until `_scan_batches` has processed them all."""
        self._scanned_bytes = 0
        """The position in `_unscanned` at which `_scan_batches` continues."""

    def _step(self, now: Now, out: Out) -> bool:
        tiering, draft = self.led.tiering, self._draft
        if self._in_flight is not None:
            return False
        if self._has_all_segments:
            if self._puts:
                return False
            self._finish(now, out)
        elif draft is None:
            self._begin_segment(now, out)
        elif self._unscanned:
            self._scan_batches(draft)
        elif draft.next >= draft.upto:
            self._end_segment(draft, now, out)
        elif tiering.throttle.is_over(now.mono):
            tiering.broker.timers.set(self, tiering.throttle.free_at)
            return False
        else:
            self._read(draft, now, out)
        return True

    def _begin_segment(self, now: Now, out: Out) -> None:
        led, tier = self.led, self.tier
        if self._root is None:
            self._root = [entry for entry in led.tiering.pages.root(tier) if entry.next > tier.start]
            self.new = self.new._replace(max_time=max([NO_TIMESTAMP, *(kept.max_time for kept in self._root)]))
        size, segments = led.tiering.pages.live_size(tier)
        if not self.uploaded:
            self.new = self.new._replace(size=size, segments=segments)
        enough = self.uploaded >= SEGMENTS_MAX or self.new.size - size >= UPLOAD_BYTES_MAX
        upto = None if enough else led.due(self.new.end, now)
        if upto is None:
            self._has_all_segments = True
            return
        if self._producers is None:
            table = self._last_producers(out)
            self._producers = Producers(0)
            self._producers.load(table, tier.end)
        self._draft = SegmentDraft(self.new.end, upto, led.tiering.rng.getrandbits(64))

    def _last_producers(self, out: Out) -> ProducerTable:
        """Return the state of the producers at the end of the previous upload. Raises `Awaited` until its snapshot has
        been downloaded."""
        try:
            return self.led.tiering.pages.producers(self.tier)
        except Awaited as awaited:
            if not awaited.download.broken:
                raise
            # The snapshot is missing or damaged, which the download has logged. Continue without that state, because
            # otherwise uploads would stop, and the disk would fill.
            return ProducerTable()

    def _read(self, draft: SegmentDraft, now: Now, out: Out) -> None:
        broker, log = self.led.tiering.broker, self.led.log
        limits = broker.limits
        if 4 * draft.chunk.size >= 3 * limits.tier_chunk_bytes:
            self._close_chunk(draft, draft.part_size + limits.tier_chunk_bytes > limits.tier_part_bytes, now, out)
            return
        most = min(limits.recovery_read_bytes, limits.tier_chunk_bytes - draft.chunk.size)
        found = log.read(draft.next, most, draft.upto)
        if isinstance(found, Probe):
            self._in_flight = found
        elif found.size:
            self._in_flight = Unchecked(*found.slices[0], log.generation, found.first, found.next, found.size, now.mono)
            self.led.tiering.throttle.record(found.size, now.mono)
        else:
            draft.upto = draft.next
            self._has_ended = draft.next == draft.base
            return
        broker.scheduler.left -= self._in_flight.size // READ_BYTES_PER_WORK
        out.do(Read(self._in_flight.file, self._in_flight.at, self._in_flight.size, broker.expect_read(self)))

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Have the log check the bytes that were read, add intact batches to the segment, and continue."""
        read, self._in_flight, log = self._in_flight, None, self.led.log
        assert read is not None
        assert self._draft is not None
        if self.is_current:
            log.learn(read, data, now, out)
            if isinstance(read, Unchecked) and not log.quarantined and not checked.is_stale(log, read):
                self._draft.add(data, read.next)
                self._unscanned, self._scanned_bytes = data, 0
        self.schedule(now, out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Report an unreadable range to the log, and continue."""
        read, self._in_flight = self._in_flight, None
        assert read is not None
        if self.is_current:
            self.led.log.unreadable(read, why, now, out)
        self.schedule(now, out)

    def _scan_batches(self, draft: SegmentDraft) -> None:
        """Scan the batches that were read last for their timestamps and producer state, until the work budget of the
        turn is used up."""
        scheduler, producers = self.led.tiering.broker.scheduler, self._producers
        assert producers is not None
        data, at, time, left = self._unscanned, self._scanned_bytes, draft.chunk.max_time, scheduler.left
        while at < len(data) and left > 0:
            header = parse(data, at)
            end = at + header.size
            if header.max_timestamp > time and header.count:
                time = header.max_timestamp
            if header.producer_id >= 0:
                producers.replay(header, None, header.base_offset, data[at:end] if header.is_control else b"")
                left -= PRODUCER_WORK
            at, left = end, left - BATCH_WORK
        draft.chunk, scheduler.left = draft.chunk._replace(max_time=time), left
        self._unscanned, self._scanned_bytes = (data, at) if at < len(data) else (b"", 0)

    def _close_chunk(self, draft: SegmentDraft, closes_part: bool, now: Now, out: Out) -> None:
        if closes_part and draft.part:
            name = ObjectName(self._folder, draft.base, self.new.number, draft.salt, names.part_kind(draft.parts))
            self._put(name.text, draft.part, now, out, behind=True)
        draft.close_chunk(closes_part)

    def _end_segment(self, draft: SegmentDraft, now: Now, out: Out) -> None:
        log, new, root, producers = self.led.log, self.new, self._root, self._producers
        assert root is not None
        assert producers is not None
        if log.rebuild is not None:
            raise log.refusal()  # It does not know its aborted transactions.
        self._close_chunk(draft, closes_part=True, now=now, out=out)
        if now.may_expire:
            producers.expire(now.wall - log.config.producer_expiration_ms)
        snapshot = producers.table.encode(draft.next) if len(producers) else b""
        later = [pair for pair in log.epochs.entries if draft.base < pair[1] < draft.next]
        epochs = ((log.epochs.at(draft.base), draft.base), *later)
        aborted = tuple(log.producers.txns.aborted(draft.base, draft.next))
        index = formats.encode_index(SegmentIndex(tuple(draft.chunks), epochs, aborted, len(snapshot)))
        time, size = max(chunk.max_time for chunk in draft.chunks), sum(chunk.size for chunk in draft.chunks)
        position = root[-1].position + root[-1].size if root else 0
        epoch = epochs[-1][0]
        entry = ManifestEntry(
            level=0,
            base=draft.base,
            next=draft.next,
            position=position,
            size=size,
            segments=1,
            max_time=time,
            retention_time=time if time >= 0 else now.wall,
            epoch=epoch,
            number=new.number,
            salt=draft.salt,
            object_size=len(index),
        )
        self._root, pages = manifest.with_segment(root, entry, self.led.tiering.broker.limits.tier_page_entries)
        self.new = new._replace(
            end=draft.next,
            epoch=epoch,
            size=new.size + size,
            segments=new.segments + 1,
            max_time=max(new.max_time, time),
            producer_max=max(producers.table, default=NO_PRODUCER),
        )
        self._draft = None
        self.uploaded += 1

        if snapshot:
            self._put(entry.name(self._folder, names.PRODUCERS), [snapshot], now, out)
        for named, data in ((entry, index), *pages):
            self._put(named.name(self._folder), [data], now, out)

    def _finish(self, now: Now, out: Out) -> None:
        assert self._root is not None
        if self.uploaded or (self.new.size, self.new.segments) != (self.tier.size, self.tier.segments):
            self._put_manifest(self._root, now, out)
        else:
            self._has_ended = True
