"""This module performs one pass of compaction (KIP-58, KIP-534).

The pass reads its input twice.  The first scan puts the keys of the dirty batches into a `KeyMap`, as many as fit.  The
second scan copies the records, batches and transaction markers that stay.  The pass sees only its job and its files, so
that it can run in another process.

Invariant: a reader of committed records builds the same table from the outputs as from the inputs.  A tombstone or a
marker is removed only if an earlier pass removed everything that it applies to.

A batch that cannot be read is copied as it is.  It may become readable later, with a higher bound on decompression or a
newer release, and then lies in the clean part of the log although its keys were never compared with others.  So its own
tombstones never expire, and its values are looked up among the tombstones after it.
"""

from bisect import bisect_left
from typing import Final

from odradek.core.errors import Refused
from odradek.core.log.producers import producer_table
from odradek.core.log.producers.producer_txns import ALL_PRODUCERS, Aborted, read_marker
from odradek.core.maintenance.compaction.job import CleaningJob, CleaningResult
from odradek.core.maintenance.compaction.keymap import GONE, SLOT_BYTES, TOMBSTONE, VALUE, KeyMap
from odradek.core.maintenance.compaction.streams import CleaningFiles, DamagedInput, Outputs, batches
from odradek.core.records import compress, thin
from odradek.core.records.batch import HEADER_BYTES, ZSTD, Header
from odradek.core.records.fields import record_keys
from odradek.core.records.read import DECOMPRESSED_BYTES_DEFAULT, body_of
from odradek.core.types import NO_TIMESTAMP, Offset, WallMs

NARROW_WINDOW_BYTES: Final = 8 << 20
"""The largest zstd window that releases up to 0.7.0 read. A pass compresses each batch with a wider window again, so
one that is found in the clean part of a log was not read."""

KEY_OVERHEAD_BYTES: Final = 120
"""The memory that a key takes in a dictionary, besides its bytes."""


def clean(job: CleaningJob, files: CleaningFiles) -> CleaningResult:
    """Run one compaction job and return its result. This is the only function that a driver needs to call."""
    try:
        return CleaningPass(job, files).run()
    except DamagedInput as damage:
        return CleaningResult(damage=str(damage))


def _has_wide_window(header: Header, batch: memoryview) -> bool:
    return header.compression == ZSTD and compress.zstd_window_bytes(batch[HEADER_BYTES:]) > NARROW_WINDOW_BYTES


class CleaningPass:
    """The state of one pass."""

    def __init__(self, job: CleaningJob, files: CleaningFiles) -> None:
        self.job = job
        self.files = files
        self.end = job.inputs[-1][1].next
        self.map = KeyMap(job.map_bytes, job.map_load, max(0, self.end - job.dirty), b"%d" % job.revision)
        self.copied = 0
        """How many of the records in the key map have been copied or dropped so far. It is the index of the next record
        in `KeyMap.fates`."""
        snapshot = producer_table.decode(job.producers)
        assert snapshot is not None
        self.producers = snapshot[1]
        self.aborted: dict[int, list[Aborted]] = {}
        for transaction in job.aborted:
            self.aborted.setdefault(transaction.producer_id, []).append(transaction)
        self.in_transaction: set[int] = set()
        """Producers with a batch in the inputs since their last marker, across segments (KAFKA-8351)."""
        self.unreadable: dict[Offset, Offset] = {}
        """The end of each batch whose records cannot be unpacked, by its base offset.  These are copied unchanged."""
        self.deletions: dict[bytes, Offset] | None = None
        """The keys of clean tombstones, each with the base offset of its batch; None until they are needed."""
        self.has_all_deletions = True
        """False if these keys take more memory than the key map may."""
        self.purge_end = job.purge_end
        self.outputs = Outputs(files, job)
        self.horizon = NO_TIMESTAMP
        self.records = self.removed = 0

    def run(self) -> CleaningResult:
        job = self.job
        mapped = self._map_keys()
        for file, summary in job.inputs:
            if summary.base >= mapped:
                break
            self.outputs.next_input(summary, job.segment_bytes, job.merge_ms)
            for header, batch in batches(self.files, job, file, summary):
                self.records += header.count
                if header.base_offset >= mapped:
                    self.outputs.put(batch)
                elif header.is_control:
                    self._marker(header, batch)
                else:
                    self._data(header, batch)
        assert self.copied == len(self.map.fates), "both scans meet the same records"
        self.outputs.finish()
        return CleaningResult(
            outputs=tuple(self.outputs.finished),
            clean_end=mapped,
            horizon=NO_TIMESTAMP if self.unreadable else self.horizon,
            records=self.records,
            removed=self.removed,
            map_percent=min(100, 100 * self.map.used * SLOT_BYTES // max(1, job.map_bytes)),
            unreadable=len(self.unreadable),
            first_unreadable=min(self.unreadable.items(), default=None),
        )

    # The first scan ----------------------------------------------------------------------------------------------

    def _map_keys(self) -> Offset:
        """Add the keys of the dirty batches to the key map, for as many whole batches as fit. Returns the offset after
        the last batch that was added."""
        job = self.job
        for file, summary in job.inputs:
            if summary.next <= job.dirty:
                continue
            for header, batch in batches(self.files, job, file, summary):
                if header.next_offset <= job.dirty or header.is_control or not header.count or self._is_aborted(header):
                    continue
                unpacked = self._unpacked(header, batch)
                if unpacked is not None and not self.map.add(*unpacked[1]):
                    return header.base_offset
        return self.end

    def _unpacked(self, header: Header, batch: memoryview) -> tuple[bytes, tuple[list[bytes | None], list[int]]] | None:
        """Return the uncompressed records of a batch, with their keys and the indexes of their tombstones.

        Returns None if the records cannot be read.
        """
        try:
            body = self._body(header, batch)
            return body, record_keys(body, header.count)
        except Refused:
            self._skip_unreadable(header)
            return None

    def _skip_unreadable(self, header: Header) -> None:
        """Leave a batch as it is. No later tombstone may expire in this pass, because it may apply to that batch."""
        self.unreadable[header.base_offset] = header.next_offset
        self.purge_end = min(self.purge_end, header.base_offset)

    def _body(self, header: Header, batch: memoryview) -> bytes:
        return bytes(body_of(batch, header, decompressed_bytes_max=self.job.unpacked_bytes_max))

    def _is_aborted(self, header: Header) -> bool:
        if not header.is_transactional:
            return False
        aborted = self.aborted.get(header.producer_id, ())
        index = bisect_left(aborted, header.base_offset, key=lambda transaction: transaction.marker)
        return index < len(aborted) and aborted[index].first < header.next_offset

    # The second scan ---------------------------------------------------------------------------------------------

    def _data(self, header: Header, batch: memoryview) -> None:
        if header.is_transactional:
            self.in_transaction.add(header.producer_id)
        if not header.count and thin.is_gap(header):
            self.outputs.put(batch)
        elif not header.count or self._is_aborted(header):
            self._remove(header, header.has_delete_horizon)
        elif header.base_offset in self.unreadable:
            self.outputs.put(batch)
        elif header.next_offset > self.job.dirty:
            self.copied += header.count
            self._thin(header, batch, None, self.map.fates[self.copied - header.count : self.copied])
        else:
            self._clean_data(header, batch)

    def _clean_data(self, header: Header, batch: memoryview) -> None:
        """Copy a batch from before the first dirty offset."""
        if (unpacked := self._unpacked(header, batch)) is None:
            self.outputs.put(batch)
            return
        body, (keys, tombstones) = unpacked
        fates = self.map.fates_of_older(keys, tombstones)
        if _has_wide_window(header, batch) or (header.compression and len(body) > DECOMPRESSED_BYTES_DEFAULT):
            self._remove_deleted(header, keys, fates)
            if not self.has_all_deletions:
                self._skip_unreadable(header)
                self.outputs.put(batch)
                return
        self._thin(header, batch, body, fates)

    def _remove_deleted(self, header: Header, keys: list[bytes | None], fates: bytearray) -> None:
        """In a clean batch that earlier passes may not have read, mark the values that a later tombstone deletes as
        `GONE`. That tombstone then stays for at least one more pass."""
        if self.deletions is None:
            self.deletions = self._read_deletions(header.next_offset)
        for index, key in enumerate(keys):
            if key is not None and self.deletions.get(key, -1) > header.base_offset:
                fates[index] = GONE
                self.purge_end = min(self.purge_end, self.deletions[key])

    def _read_deletions(self, first: Offset) -> dict[bytes, Offset]:
        """Read the keys of the clean tombstones at or after the offset `first`, as far as they fit into memory."""
        deletions: dict[bytes, Offset] = {}
        size = 0
        for file, summary in self.job.inputs:
            if summary.next <= first or summary.base >= self.job.dirty:
                continue
            for header, batch in batches(self.files, self.job, file, summary):
                may_delete = header.has_delete_horizon and header.count and not header.is_control
                if not may_delete or not first <= header.base_offset < self.job.dirty or self._is_aborted(header):
                    continue
                if size > self.job.map_bytes:
                    self.has_all_deletions = False
                    return deletions
                if (unpacked := self._unpacked(header, batch)) is not None:
                    keys, tombstones = unpacked[1]
                    deleted = [key for index in tombstones if (key := keys[index]) is not None]
                    deletions |= dict.fromkeys(deleted, header.base_offset)
                    size += sum(len(key) + KEY_OVERHEAD_BYTES for key in deleted)
        return deletions

    def _thin(self, header: Header, batch: memoryview, body: bytes | None, fates: bytearray) -> None:
        """Copy a batch to the output without the records that `fates` marks as `GONE`. The batch is unpacked only if it
        changes and is not dropped entirely."""
        if self._is_last(header) and fates[-1] == GONE:
            fates[-1] = VALUE
        horizon = header.delete_horizon
        if TOMBSTONE not in fates:
            if horizon is not None and not thin.is_purged(batch, header, self.job.unpacked_bytes_max):
                horizon = None  # Newer records have replaced its tombstones.
        elif self._is_expired(header):
            fates = fates.replace(bytes((TOMBSTONE,)), bytes((GONE,)))
        elif horizon is not None or header.next_offset > self.job.dirty:  # Otherwise its first pass could not read it.
            horizon = self._horizon_for(header)
        gone = fates.count(GONE)
        if gone == header.count:
            self._remove(header, horizon is not None)
        elif gone or horizon != header.delete_horizon or _has_wide_window(header, batch):
            self.removed += gone
            self.outputs.put(thin.thinned(header, body or self._body(header, batch), fates, horizon))
        else:
            self.outputs.put(batch)

    def _remove(self, header: Header, purged: bool) -> None:
        self.removed += header.count
        if self._carries_sequence(header):
            self.outputs.put(thin.emptied(header, purged))
        else:
            self.outputs.skip(header, purged)

    def _carries_sequence(self, header: Header) -> bool:
        """Return whether a new replica needs this batch header to validate the producer's next sequence number, or to
        recognise a retry. There are no retries after a transaction has ended."""
        producer = self.producers.find(header.producer_id)
        if producer is None:
            return False
        needed = producer.batches[-1:] if header.is_transactional else producer.batches
        return any(seen.last_offset == header.last_offset for seen in needed)

    def _marker(self, header: Header, batch: memoryview) -> None:
        """Copy a transaction marker to the output, or drop it if it is no longer needed and has expired. A marker's key
        is never compared with the keys of data records (KAFKA-14055)."""
        has_data = header.producer_id in self.in_transaction
        self.in_transaction.discard(header.producer_id)
        needed = has_data or header.producer_id == ALL_PRODUCERS or self._carries_epoch(header)
        if needed or header.count != 1 or read_marker(batch) is None:
            self.outputs.put(batch)
        elif self._is_expired(header):
            self.removed += 1
            self.outputs.skip(header, purged=True)
        else:
            self.outputs.put(thin.thinned(header, self._body(header, batch), (VALUE,), self._horizon_for(header)))

    def _carries_epoch(self, header: Header) -> bool:
        """Return whether this is the last marker of a live producer, and the only batch from which a new replica can
        learn that producer's epoch."""
        producer = self.producers.find(header.producer_id)
        if producer is None or producer.batches:
            return False
        return (producer.epoch, producer.timestamp) == (header.producer_epoch, header.max_timestamp)

    def _is_last(self, header: Header) -> bool:
        return self.job.keeps_last and header.next_offset == self.end

    def _is_expired(self, header: Header) -> bool:
        horizon = header.delete_horizon
        if horizon is None or self._is_last(header):
            return False
        return horizon <= self.job.now and header.next_offset <= self.purge_end

    def _horizon_for(self, header: Header) -> WallMs:
        """The delete horizon of a batch.  A horizon is set once, and never moves (KAFKA-8522)."""
        horizon = header.base_timestamp if header.has_delete_horizon else self.job.horizon
        if not self._is_last(header):
            self.horizon = max(self.horizon, horizon)
        return horizon
