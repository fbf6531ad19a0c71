"""This module replaces closed segments of a log by their compacted copies.

Invariant: one entry of the journal names all new segments, and the old files are removed only when that entry is
durable. So a crash leaves either the old log or the new one.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import TYPE_CHECKING

from odradek.core.log.index import Summary
from odradek.core.log.segment import Mark, Segment
from odradek.core.log.state import Cleaned, LogState
from odradek.core.types import Now, Offset, WallMs

if TYPE_CHECKING:
    from odradek.core.log.log import Log


def replace(
    log: Log, revision: int, copies: tuple[tuple[Summary, Mark], ...], clean_end: Offset, horizon: WallMs, now: Now
) -> None:
    """Swap the compacted `copies` into the log. They must be durable, and cover the same offsets as some consecutive
    closed segments. `clean_end` and `horizon` become the `end` and `horizon` of `log.cleaned`."""
    first, end = copies[0][0].base, copies[-1][0].next
    span = slice(bisect_left(log.bases, first), bisect_left(log.bases, end))
    old = log.segments[span]
    assert (old[0].base, old[-1].next) == (first, end)
    assert old[-1] is not log.active

    new = [Segment(log.name, summary.base, summary.created, revision) for summary, _ in copies]
    for segment, (summary, mark) in zip(new, copies, strict=True):
        segment.restore(summary)
        segment.settle(mark)
        segment.index_stored = True
    log.segments[span] = new
    log.bases[span] = [segment.base for segment in new]
    log.size += sum(segment.size for segment in new) - sum(segment.size for segment in old)
    log.windows = [pair for pair in log.windows if pair[0] >= end]
    log.cleaned = Cleaned(clean_end, max(log.cleaned.thinned_end, clean_end), horizon)
    log.directory.indexes.forget(log.name, old)
    # Not up to `end`: after `clean_end` the aborted records are still there (KAFKA-13727).
    log.producers.txns.forget_aborted(clean_end)

    revisions = tuple((segment.base, revision) for segment in new)
    log.directory.recorder.swapped(log, LogState(first, end, copies, (), b"", revisions, log.cleaned), old, now)
