"""This module writes the index file of a segment, and decides whether a stored index still describes its segment.

The file of a closed segment has all entries. That of an active segment covers the bytes that were durable when it was
written, and is thinned, so that it is cheap to replace and to load. Appends do not outdate it.

A truncation into these bytes removes the file. But a crash can undo the removal, and release 0.6.0 may truncate a
segment without it. So each file has a *seal*: a checksum of its summary and of the leader epoch of its last record. Two
logs that have a record of the same epoch at the same offset are equal up to that record (KIP-101).

Invariant: entries are taken from a file only if it describes the whole segment, or its seal matches the log.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.effects import Effect, Read, Remove
from odradek.core.log.files.boot import Fault, Values
from odradek.core.log.files.inventory import Inventory
from odradek.core.log.segments import index
from odradek.core.log.segments.index import StoredIndex, Summary
from odradek.core.log.segments.segment import Segment
from odradek.core.records.batch import HEADER_BYTES, MAGIC, parse

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log


def store(log: Log, segment: Segment, out: Out) -> None:
    """Write the index file of a segment, unless the segment is so small that reading it is cheaper."""
    committer = log.committer
    summary = segment.summary
    entries = segment.index
    if segment is log.active:
        summary = summary._replace(size=segment.durable.position, next=segment.durable.end)
        entries = entries.thinned(summary.size, committer.indexes.unindexed_bytes_max)
    if summary.size < committer.limits.indexed_segment_bytes_min or segment.must_load_index:
        return
    segment.index_stored = segment.index_loaded = True
    segment.indexed_bytes = summary.size
    committer.resume_points.write(log, segment.index_file, index.encode(summary, entries, _seal(log, summary)), out)


def decode_for(log: Log, segment: Segment, data: bytes) -> StoredIndex | None:
    """Decode the index file of a segment. Returns None if it is damaged, or describes other bytes."""
    stored = index.decode(data)
    if stored is None or stored.summary == segment.summary:
        return stored
    summary = stored.summary
    is_same_file = (summary.base, summary.created) == (segment.base, segment.created)
    is_within = summary.size <= segment.size and summary.next <= segment.next
    return stored if is_same_file and is_within and stored.seal == _seal(log, summary) else None


def _seal(log: Log, summary: Summary) -> int:
    # The log forgets the epochs of deleted records. The epoch of a later record proves just as much.
    return index.seal_of(summary, log.epochs.at(max(summary.next - 1, log.start)))


def load_at_boot(log: Log, segment: Segment, files: Inventory, out: Out) -> Generator[list[Effect], Values]:
    """Load the index of the segment that was active in the log's stored state, or remove the file if it is unusable.
    This is a boot script (see `boot`)."""
    file = segment.index_file
    if file not in files:
        return
    [data] = yield [Read(file, 0, max(1, files[file]), None)]
    stored = None if isinstance(data, Fault) else decode_for(log, segment, data)
    segment.index_loaded = True
    if stored is None or not (yield from _ends_at_a_batch(segment, stored)):
        out.note("index file unusable, it is rebuilt when needed", log=log.name, base=segment.base)
        segment.set_index_file(exists=False)
        files.drop(file)
        yield [Remove(file, None)]
        return
    stored.entries.cut(stored.summary.size)
    segment.index.take(stored.entries)
    # The next append would outdate a file without a seal, so such a file is written again.
    segment.indexed_bytes = stored.summary.size if stored.seal == _seal(log, stored.summary) else 0
    if segment is not log.active and segment.indexed_bytes == segment.size:
        log.committer.indexes.add(log.name, segment)


def _ends_at_a_batch(segment: Segment, stored: StoredIndex) -> Generator[list[Effect], Values, bool]:
    """Return whether the next batch begins where the stored index ends. Equal records need not have equal positions,
    because a follower may have fetched them again after their compaction."""
    summary = stored.summary
    if summary.size == segment.size:
        return summary.next == segment.next
    [data] = yield [Read(segment.file, summary.size, HEADER_BYTES, None)]
    if isinstance(data, Fault) or len(data) < HEADER_BYTES:
        return False
    header = parse(data)
    return header.magic == MAGIC and header.base_offset == summary.next
