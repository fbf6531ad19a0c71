"""This module compares what a node remembers about its logs with the bytes on its disk.

A wrong index entry, mark or counter may change no response until much later, or only cost memory. So the invariants
that the modules of `core/log` state are checked directly, whenever a walkthrough has let the disk come to rest.
"""

from collections.abc import Iterator

from odradek.core.log.commit.commit import Committer
from odradek.core.log.config import SYNC
from odradek.core.log.partition.log import Log
from odradek.core.log.segments.segment import Segment
from odradek.core.records.batch import Header, scan
from odradek.sim.world.disk import Disk

Claims = Iterator[tuple[str, bool]]
"""Statements about a node, each with whether it is true."""


def false_claims(committer: Committer, disk: Disk, damaged: set[str]) -> list[str]:
    """Return the invariants that an idle node breaks. The logs in the folders `damaged` are left out."""
    broken = [text for text, holds in _of_directory(committer) if not holds]
    for log in committer.logs.values():
        if not log.quarantined and log.name not in damaged:
            broken += [f"{log.name}: {text}" for text, holds in _of_log(log, disk) if not holds]
    return broken


def _of_directory(committer: Committer) -> Claims:
    recorder = committer.recorder
    yield "no commit is pending", not (committer.dirty or committer.stalled or committer.round)
    yield "no removal is pending", not (committer.removing or committer.deleted_log_removals or committer.recreated)
    yield "no new journal is pending", committer.checkpoint is None
    # The truncation of bytes that were never durable is recorded only with the next frame.
    has_lazy_cut = 0 in recorder.pending_cuts.values()
    yield "all other entries of the journal are durable", recorder.all_durable or has_lazy_cut
    yield "no frame is in flight", not (recorder.in_flight or any(recorder.pending_cuts.values()))
    yield "nothing waits for the journal", not (recorder.newly_synced or recorder.starts)
    yield "only existing logs wait for a flush", committer.flushes.by_name.keys() <= committer.logs.keys()
    cache = committer.indexes
    closed = [(log.name, segment.base) for log in committer.logs.values() for segment in log.segments[:-1]]
    yield "the cache has only indexes of closed segments", sum(key in cache for key in closed) == len(cache)
    yield "the cache keeps its bound", cache.size <= cache.size_max or len(cache) == 1
    yield "only an empty cache has no size", bool(cache.size) == bool(len(cache))


def _of_log(log: Log, disk: Disk) -> Claims:
    yield "no truncation is pending", log.steady and not log.undone_removals
    yield "all appends are written", log.written == log.end and not log.is_writing_closed_segment
    yield "the start is durable", log.durable_start == log.start
    yield "no offset lies beyond the end", max(log.start, log.durable, log.committed, log.flush_requested) <= log.end
    yield "all is durable under `sync`", log.config.durability is not SYNC or log.durable == log.end
    yield "the size is that of the segments", log.size == sum(segment.size for segment in log.segments)
    yield "the base offsets are those of the segments", log.bases == [segment.base for segment in log.segments]
    yield "no batch boundaries of removed segments stay", all(base in log.bases for base, _ in log.windows)
    yield "no epoch begins before the start", all(log.start <= offset for _, offset in log.epochs.entries)
    for segment in log.segments:
        if segment.size:
            headers = dict(scan(disk.read(segment.file, 0, 1 << 30) or b""))
            yield from _of_file(log, segment, disk)
            yield from _of_batches(log, segment, headers)


def _of_file(log: Log, segment: Segment, disk: Disk) -> Claims:
    file = disk.files[segment.file]
    yield "a segment has the size of its file", segment.size == segment.written.position == len(file.cache or b"")
    yield "durable <= covered <= written", segment.durable.position <= segment.covered <= segment.size
    yield "durable bytes are on the platter", segment.durable.position <= len(file.platter or b"")
    yield "a durable offset is covered by a sync", log.durable < segment.next or segment.covered == segment.size
    yield "only a group commit keeps batches in memory", log.config.durability is SYNC or not segment.batches_to_journal
    index = disk.files.get(segment.index_file)
    yield "a stored index has a file", not segment.index_stored or (index is not None and index.cache is not None)


def _of_batches(log: Log, segment: Segment, headers: dict[int, Header]) -> Claims:
    """`headers` are those in the segment's file, by their positions."""
    boundaries = {at: header.base_offset for at, header in headers.items()} | {segment.size: segment.next}
    index = segment.index
    yield "the entries of an index ascend", list(index.positions) == sorted(set(index.positions))
    for offset, position, time in map(index.entry, range(len(index))):
        yield "an index entry is a batch boundary", boundaries.get(position) == offset
        earlier = (header.max_timestamp for at, header in headers.items() if at < position)
        yield "an index entry bounds the earlier timestamps", max(earlier, default=-1) <= time
    for window in (segment.recent, *(window for base, window in log.windows if base == segment.base)):
        offsets = [boundaries.get(at) for at in (*window.positions, window.end_position)]
        yield "the remembered batch boundaries are right", offsets == [window.base, *window.ends]
        yield "few batch boundaries are remembered", len(window.ends) < 2 * log.recent_batches
    yield "a segment knows its first timestamp", segment.first_time == headers[0].max_timestamp
    for header in headers.values():
        yield "a segment bounds its timestamps", header.max_timestamp <= segment.max_time
        if header.last_offset >= log.start:
            yield "the epoch of each batch is known", log.epochs.at(header.last_offset) == header.leader_epoch
        if header.count <= header.last_offset_delta:
            yield "the end of the compacted batches is known", header.next_offset <= log.cleaned.thinned_end
