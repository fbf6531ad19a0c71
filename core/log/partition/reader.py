"""This module translates an offset into a range of a segment file, which the driver can send without copying it.

A log remembers only some batch boundaries: those at the tail of a segment, those of recently probed ranges, and those
in the sparse index. If they suffice, `read` returns a `Slice`. Otherwise it returns a `Probe`: the caller reads that
range, passes the bytes to `learn`, and calls `read` again.

Invariant: a slice begins with the batch that holds the offset, ends at a batch boundary, and holds nothing at or above
`upto` and nothing that is not yet written.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.effects import FileSlice
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.partition import index_files
from odradek.core.log.segments.index_cache import Landmark
from odradek.core.log.segments.segment import Segment
from odradek.core.log.segments.window import BatchWindow
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, MAGIC, parse
from odradek.core.types import FileName, Offset, WallMs, made

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log

WINDOWS_KEPT: Final = 4
"""The number of recently read file ranges of each log whose batch boundaries are remembered."""

INDEX_FILE_BYTES_MAX: Final = 1 << 30


class Slice(NamedTuple):
    """A slice is the result of a read: whole batches, given as ranges of files."""

    slices: tuple[FileSlice, ...]
    size: int
    """The bytes of all ranges; 0 if there are no batches."""
    first: Offset
    """The requested offset, which the first batch holds."""
    next: Offset
    """The offset at which the next read continues."""


class Probe(NamedTuple):
    """A probe is a disk read that the log needs in order to find a batch boundary. The caller reads `size` bytes of
    `file` from position `at`, passes them to `Log.learn`, and repeats its call. Only the log uses the other fields."""

    file: FileName
    at: int
    size: int
    base: Offset
    generation: int
    goal: Offset
    offset: Offset
    time: WallMs | None
    is_index: bool


def read(log: Log, offset: Offset, max_bytes: int, upto: Offset, at_least_one: bool) -> Slice | Probe:
    """Whole batches of one segment, from the one that holds `offset`: at most `max_bytes`, all below `upto`.

    `at_least_one`: the first batch is returned even if it alone is larger than `max_bytes` (KIP-74).  Refuses with
    OFFSET_OUT_OF_RANGE outside of start..end, and with KAFKA_STORAGE_ERROR if the log is quarantined.
    """
    if log.quarantined:
        raise Refused(ErrorCode.KAFKA_STORAGE_ERROR, log.quarantined)
    if offset < log.start or offset > log.end:
        raise Refused(ErrorCode.OFFSET_OUT_OF_RANGE, f"offset {offset} is not in {log.start}..{log.end}")
    upto = min(upto, log.written)
    if offset >= upto:
        return made(Slice, ((), 0, offset, offset))
    segment = log.active
    if segment is None or offset < segment.base:
        segment = log.segment_of(offset)
    if segment is None or segment.base >= upto:
        return made(Slice, ((), 0, offset, offset))

    start = _locate(log, segment, offset)
    if isinstance(start, Probe):
        return start
    stop = segment.written
    cap = start + max_bytes
    if cap >= stop.position and upto >= stop.end:
        end, after = stop.position, stop.end
    else:
        end, after = _floor(log, segment, min(cap, stop.position), upto)
    if end <= start:
        batch = _batch_at(log, segment, start, offset)
        if batch is None:
            size = max(HEADER_BYTES, min(max_bytes, log.committer.limits.recovery_read_bytes))
            return _probe(log, segment, start, min(size, stop.position - start), upto)
        end, after = batch
        if after > upto or (end > cap and not at_least_one):
            return made(Slice, ((), 0, offset, offset))
    return made(Slice, ((made(FileSlice, (segment.file, start, end - start)),), end - start, offset, after))


def locate(log: Log, offset: Offset) -> Probe | None:
    """Return the `Probe` that must be read before `truncate` can find the file position of `offset`, or None if the
    position is known."""
    segment = log.segment_of(offset)
    if segment is None or offset >= log.end:
        return None
    if boundary_of(log, segment, offset) is None:
        location = _locate(log, segment, offset)
        return location if isinstance(location, Probe) else None
    # The truncation removes the index file of the segment that becomes active, so its entries must be in memory.
    last = log.segment_of(offset - 1) or segment
    is_large = last.size > log.committer.limits.resume_point_bytes and not log.config.system
    return index_probe(log, last) if is_large and last.must_load_index else None


def known_boundary(log: Log, segment: Segment, offset: Offset) -> tuple[int, Offset]:
    """Return (file position, offset) of the last batch boundary at or before `offset` that is known without a read."""
    return boundary_of(log, segment, offset) or _floor(log, segment, segment.size, offset)


def boundary_of(log: Log, segment: Segment, offset: Offset) -> tuple[int, Offset] | None:
    """Return (file position, offset) of the start of the batch that holds `offset`, or None if that is not known
    without a read."""
    if offset >= segment.next:
        return segment.size, segment.next
    if offset == segment.written.end:
        return segment.written.position, offset
    if offset <= segment.base:
        return 0, segment.base
    for window in _windows(log, segment):
        position = window.find(offset)
        if position is not None:
            return window.floor(position, offset)
    entry = segment.index.floor(offset)
    if entry.offset == offset:
        return entry.position, offset
    landmark = _landmark(log, segment, offset)
    return None if landmark is None or landmark.next is None else (landmark.position, landmark.offset)


def _landmark(log: Log, segment: Segment, offset: Offset) -> Landmark | None:
    return log.committer.indexes.landmarks.get((log.generation, segment.file, max(offset, segment.base)))


def _locate(log: Log, segment: Segment, offset: Offset) -> int | Probe:
    """The position of the first batch that ends after `offset`."""
    position = segment.recent.find(offset)
    if position is not None:
        return position
    for base, window in log.windows:
        if base == segment.base:
            position = window.find(offset)
            if position is not None:
                return position
    entry = segment.index.floor(offset)
    segment.index_used = True
    if entry.offset == offset or offset < segment.base:
        return entry.position
    stop = segment.index.after(entry.position)
    if stop is None:
        stop = segment.written.position
    most = log.committer.limits.recovery_read_bytes
    landmark = _landmark(log, segment, offset)
    if landmark is not None and landmark.next is not None:
        return landmark.position
    if segment.must_load_index and stop - entry.position > log.config.index_interval_bytes:
        if landmark is None:
            return index_probe(log, segment, offset)
        at, size = landmark.position, min(landmark.stop - landmark.position, most)
        return Probe(
            segment.file, at, size, segment.base, log.generation, offset, landmark.offset, None, is_index=False
        )
    # What an earlier probe added to the index is lost when the index leaves the cache; its window is still there.
    reached, _ = _floor(log, segment, stop, offset)
    at = reached if entry.position + most - HEADER_BYTES < reached < stop else entry.position
    return _probe(log, segment, at, min(stop - at, most), offset)


def _floor(log: Log, segment: Segment, position: int, upto: Offset) -> tuple[int, Offset]:
    """Return (file position, offset) of the last known batch boundary at or before `position` that is preceded only by
    records below `upto`."""
    best = segment.index.floor_position(position, upto)
    for window in _windows(log, segment):
        boundary = window.floor(position, upto) if window.end_position > best[0] else None
        if boundary is not None and boundary[0] > best[0]:
            best = boundary
    return best


def _batch_at(log: Log, segment: Segment, position: int, offset: Offset) -> tuple[int, Offset] | None:
    """(End position, end offset) of the batch that begins at `position` and holds `offset`; None if it is not known."""
    for window in _windows(log, segment):
        batch_end = window.batch_at(position)
        if batch_end is not None:
            return batch_end
    landmark = _landmark(log, segment, offset)
    if landmark is not None and landmark.next is not None and landmark.position == position:
        return landmark.stop, landmark.next
    return None


def _windows(log: Log, segment: Segment) -> list[BatchWindow]:
    windows = [segment.recent]
    for base, window in log.windows:
        if base == segment.base:
            windows.append(window)
    return windows


def _probe(log: Log, segment: Segment, at: int, size: int, goal: Offset) -> Probe:
    """Build a `Probe` that reads from the batch boundary at byte `at`. If that boundary is an index entry, the
    boundaries that the read finds can become index entries too."""
    offset, position, time = segment.index.at_position(at)
    if position == at:
        return made(Probe, (segment.file, at, size, segment.base, log.generation, goal, offset, time, False))
    known = _floor(log, segment, at, log.end)
    assert known[0] == at, (known, at)
    return made(Probe, (segment.file, at, size, segment.base, log.generation, goal, known[1], None, False))


def index_probe(log: Log, segment: Segment, goal: Offset = -1) -> Probe:
    """A read of the segment's index file.  `goal` is the offset that is searched, if any."""
    file = segment.index_file
    return made(Probe, (file, 0, INDEX_FILE_BYTES_MAX, segment.base, log.generation, goal, -1, None, True))


def probed(log: Log, probe: Probe) -> Segment | None:
    """Return the segment that the disk read `probe` was made for; None if it was truncated, deleted or compacted
    meanwhile."""
    segment = log.segment_at(probe.base)
    if segment is None or probe.generation != log.generation:
        return None
    return segment if probe.file == (segment.index_file if probe.is_index else segment.file) else None


def learn(log: Log, probe: Probe, data: bytes, out: Out) -> None:
    """Remember the batch boundaries in `data`, which was read for `probe`. If the segment was truncated, deleted or
    compacted meanwhile, the data is ignored. If `data` holds no batches, the log is quarantined."""
    segment = probed(log, probe)
    if segment is None:
        return
    if probe.is_index:
        _learn_index(segment, data, out, log)
        if probe.goal >= segment.base:
            entry = segment.index.floor(probe.goal)
            stop = segment.index.after(entry.position) or segment.written.position
            _remember(log, segment, probe.goal, Landmark(entry.offset, entry.position, stop))
        return
    if segment is log.active:
        log.committer.indexes.count_active(log.name, segment)
    else:
        log.committer.indexes.count_closed(log.name, segment)
    window = BatchWindow(probe.offset, probe.at)
    time = probe.time
    interval = log.config.index_interval_bytes
    most = log.recent_batches
    beyond = 0
    at = 0
    offset = probe.offset
    while at + HEADER_BYTES <= len(data) and beyond < most and window.end_position < segment.written.position:
        header = parse(data, at)
        wrong = (
            header.length < LENGTH_MIN
            or header.magic != MAGIC
            or not offset <= header.base_offset <= max(offset, log.start)
            or header.last_offset_delta < 0
            or header.next_offset > segment.next
            or window.end_position + header.size > segment.written.position
        )
        if wrong:
            log.quarantine(f"no batch at byte {window.end_position} of {segment.file}", out)
            return
        if time is not None and window.end_position > probe.at:
            segment.index.learn(offset, window.end_position, time, interval)
        for wanted in (probe.goal, probe.offset):
            if offset <= wanted < header.next_offset:
                batch = Landmark(offset, window.end_position, window.end_position + header.size, header.next_offset)
                _remember(log, segment, wanted, batch)
        offset = header.base_offset + header.last_offset_delta + 1
        window.add(offset, header.size, most)
        at += header.size
        beyond += offset > probe.goal
        if time is not None:
            time = max(time, header.max_timestamp)
    if not window.ends:
        log.quarantine(f"{len(data)} bytes at byte {probe.at} of {segment.file}, no batch", out)
        return
    if time is not None and window.end_position < segment.written.position and beyond == 0:
        segment.index.learn(offset, window.end_position, time, 1)
    if beyond == 0 and window.end_position < segment.written.position:
        _remember(log, segment, probe.goal, Landmark(offset, window.end_position, segment.written.position))
    log.remember_window(segment.base, window)


def _remember(log: Log, segment: Segment, offset: Offset, landmark: Landmark) -> None:
    log.committer.indexes.remember((log.generation, segment.file, offset), landmark)


def _learn_index(segment: Segment, data: bytes, out: Out, log: Log) -> None:
    if not segment.must_load_index:
        return  # Another reader was first, and the index may have gained entries since.
    segment.index_loaded = True
    stored = index_files.decode_for(log, segment, data)
    if stored is None:
        segment.set_index_file(exists=False)
        out.note("index file unusable, it is rebuilt when needed", log=log.name, base=segment.base)
        return
    segment.index.take(stored.entries)
    segment.indexed_bytes = stored.summary.size
    if segment is not log.active:
        log.committer.indexes.add(log.name, segment)


def unreadable(log: Log, probe: Probe, why: str, out: Out) -> None:
    """Handle a failed read: an index is rebuilt, and a log that cannot be read is quarantined."""
    segment = probed(log, probe)
    if segment is None:
        return
    if probe.is_index:
        segment.index_loaded = True
        segment.set_index_file(exists=False)
        out.note("index file unreadable, it is rebuilt when needed", log=log.name, base=probe.base, why=why)
        return
    log.quarantine(f"reading {probe.file} at byte {probe.at} failed: {why}", out)
