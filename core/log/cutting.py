"""This module truncates the end of a log, and rolls back its files, positions, leader epochs and producers together.

The state in memory changes at once. The order of the changes on the disk matters, because recovery treats missing
durable bytes as corruption.

Invariants:

* Bytes that were ever proven durable are removed only after the journal durably records the truncation, and nothing is
  appended until then.
* Nothing is appended to a new file while a power cut could restore what was removed from the previous file.
* Afterwards the producer state is that of the remaining log, either at once or when the files have been read again
  (`rebuild`).
"""

from __future__ import annotations

from bisect import bisect_right
from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.effects import Effect, Remove, Sync, Truncate
from odradek.core.log import reader
from odradek.core.log.facts import AppendsUndone
from odradek.core.log.rebuild import Rebuild
from odradek.core.log.segment import Mark, Segment
from odradek.core.log.state import UNCLEANED
from odradek.core.log.tokens import Dropped, Removed, Rolled
from odradek.core.log.window import Window
from odradek.core.types import FileName, Now, Offset

if TYPE_CHECKING:
    from odradek.core.log.log import Log


def truncate(log: Log, to: Offset, now: Now, out: Out) -> None:
    """Remove everything from offset `to` on. `Log.truncate` has the contract."""
    if to >= log.end:
        log.epochs.cut_end(log.end if to > log.end else to)
        return
    kept = bisect_right(log.bases, to) - 1
    while kept > 0 and log.bases[kept] == to:
        kept -= 1
    cut = reader.boundary_of(log, log.segments[kept], to) if kept >= 0 else None
    assert kept < 0 or cut is not None, ("locate the offset first", to)

    log.generation = next(log.directory.generations)
    effects: list[Effect] = []
    removed = log.segments[kept + 1 :]
    was_durable = any(segment.covered > 0 for segment in removed)
    _drop_segments(log, removed, effects)
    del log.segments[kept + 1 :], log.bases[kept + 1 :]
    log.active = log.segments[-1] if log.segments else None
    if removed and log.active is not None:
        _reopen(log, log.active, effects)
    if log.active is not None and cut is not None:
        was_durable = was_durable or cut[0] < log.active.covered
        _cut_segment(log, log.active, cut[0], cut[1], effects)
        to = cut[1]
    log.windows.clear()
    if to < log.start:
        # The journal must record the new start with the truncation.  Otherwise, after a crash, the records appended
        # next would lie before the log start.
        was_durable = True
        log.start = to
        log.kept_start = min(log.kept_start, to)
        log.directory.recorder.started(log)
    _ends_at(log, to)
    log.directory.recorder.expedite_removals(log, now)
    _emit(log, effects, was_durable, now, out)
    _roll_back_producers(log, to, now, out)


def undo(log: Log, base: Offset, now: Now, out: Out) -> None:
    """Undo all incomplete appends, because one to the segment at `base` has failed with ENOSPC.

    A power cut can restore these batches until the truncation and the removal of their new segments are durable, so
    their epoch appends nothing before that. If followers held other batches with the same offsets and epoch, no fetch
    would detect the difference.
    """
    to = log.written
    before = log.segments[:]
    log.undone_epoch = log.epochs.latest
    log.truncate(to, now, out)
    log.undone_removals += tuple([Removed(gone.file, log.generation) for gone in before[len(log.segments) :]])
    segment = log.segment_at(base)
    if segment is not None:
        # The driver refuses further appends to this file until it is truncated, so truncate it even if no byte has to
        # go.
        out.do(Truncate(segment.file, segment.size, Dropped(log.name, segment.file)))
    out.emit(AppendsUndone(log.name, to))
    out.note("appends undone, the disk is full", log=log.name, to=to)


def reset(log: Log, start: Offset, now: Now, out: Out) -> None:
    """Remove all records of the log, and let it begin at the offset `start`. This implements `Log.reset`."""
    log.directory.before_reset(log, now, out)
    log.generation = next(log.directory.generations)
    log.lagging = False
    log.quarantined = ""
    log.rebuild = None
    log.directory.recorder.log_reset(log)
    effects: list[Effect] = []
    skips = start > log.end
    _drop_segments(log, log.segments, effects)
    log.segments.clear()
    log.bases.clear()
    log.windows.clear()
    log.active = None
    log.size = 0
    log.cleaned = UNCLEANED
    log.epochs.cut_all()
    log.producers.clear(start)
    log.producers.partial = log.config.tiered
    log.start = log.end = log.written = log.durable = log.committed = log.flush_requested = start
    log.kept_start = min(log.kept_start, start)
    log.covered_base = log.certified_base = start
    log.pending_end = Mark(0, start, 0, 0)
    log.directory.recorder.started(log)
    log.directory.recorder.expedite_removals(log, now)
    # Only the journal records where an empty log ends: nothing may rely on it before that is durable.
    if effects or skips:
        _emit(log, effects, True, now, out)
    log.directory.steady(log, now, out)


def _roll_back_producers(log: Log, to: Offset, now: Now, out: Out) -> None:
    if log.rebuild is None and log.producers.undo(to):
        return
    log.producers.clear(to)
    log.rebuild = Rebuild(log)
    log.rebuild.read_next(now, out)


def _emit(log: Log, effects: list[Effect], was_durable: bool, now: Now, out: Out) -> None:
    """Emit the effects that truncate the files. If any of the removed bytes was proven durable, they are deferred until
    the journal has recorded the truncation."""
    if was_durable:
        log.cutting += 1
        log.directory.recorder.defer(log, effects, now)
    else:
        log.directory.removing += sum(type(effect) is Remove for effect in effects)
        out.effects.extend(effects)


def _ends_at(log: Log, to: Offset) -> None:
    assert log.start <= to <= log.end, (log.name, log.start, to, log.end)
    assert not log.staged, log.name
    log.end = to
    log.cleaned = log.cleaned.cut(to)
    log.lagging = any(segment.written.position < segment.size for segment in log.segments[:-1])
    log.covered_base = min(log.covered_base, log.bases[-1] if log.bases else to)
    log.certified_base = min(log.certified_base, log.covered_base)
    log.pending_end = log.active.written if log.active is not None else Mark(0, to, 0, 0)
    log.written = min(log.written, to)
    log.durable = min(log.durable, to)
    log.committed = min(log.committed, to)
    log.flush_requested = min(log.flush_requested, to)
    log.epochs.cut_end(to)


def _cut_segment(log: Log, segment: Segment, position: int, to: Offset, effects: list[Effect]) -> None:
    if position >= segment.size:
        return
    log.size -= segment.size - position
    segment.size = position
    segment.next = to
    segment.recent.cut(position)
    if segment.recent.close != position:
        segment.recent = Window(to, position)
    segment.index.cut(position)
    segment.since_entry = 0
    # `max_time` stays as an upper bound: lookups can deal with a value that is too large.
    while segment.held and segment.held[-1][1] > position:
        segment.held.pop()
    # Always: the journal's description of the log may include appends that were never written.
    log.directory.recorder.cut(log, segment.base, position)
    segment.covered = min(segment.covered, position)
    bare = Mark(position, to, position, 0)
    if segment.written.position > position:
        segment.written = bare
    # Until the file is synced again, the disk may still hold the removed bytes.
    segment.durable = Mark(0, segment.base, 0, 0)
    segment.stale = True
    effects.append(Truncate(segment.file, position, Dropped(log.name, segment.file)))
    token = Rolled(log.name, log.generation, segment.base, segment.written)
    effects.append(Sync(segment.file, token, behind=True))
    _reopen(log, segment, effects)


def _reopen(log: Log, segment: Segment, effects: list[Effect]) -> None:
    """Prepare a closed segment for further appends: remove its index file, which would become outdated, and keep its
    index in memory."""
    log.directory.indexes.forget(log.name, [segment])
    if segment.index_stored:
        _remove(segment.index_file, effects)
        segment.index_stored = False


def _drop_segments(log: Log, segments: list[Segment], effects: list[Effect]) -> None:
    log.directory.indexes.forget(log.name, segments)
    for segment in segments:
        log.size -= segment.size
        log.directory.recorder.gone(log, segment.base)
        effects.append(Remove(segment.file, Removed(segment.file, log.generation)))
        if segment.index_stored:
            _remove(segment.index_file, effects)


def _remove(file: FileName, effects: list[Effect]) -> None:
    effects.append(Remove(file, Removed(file)))
