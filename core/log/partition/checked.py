"""This module checks the CRCs of stored batches before they are sent to clients and followers.

Responses are sent straight from the files, and a disk may change a byte without an error. Only a reader that checks
CRCs notices that, and not every client does: librdkafka checks none unless it is configured to. So each log remembers
which bytes this process wrote or checked recently, and all other bytes are read and checked first.

Invariant: all bytes of a `Slice` that `read` returns were written by this process, or read and found intact, at `since`
or later.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.effects import FileSlice
from odradek.core.log.partition import reader
from odradek.core.log.partition.reader import Probe, Slice
from odradek.core.log.segments.epochs import AFTER_ALL_OFFSETS
from odradek.core.records.batch import Damage, check_all
from odradek.core.types import MS, NO_EPOCH, FileName, Instant, Now, Offset

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log

RANGES_KEPT: Final = 32
"""Number of checked ranges remembered for each log."""

BEFORE_ALL: Final = -(2**63)


class CheckedRange(NamedTuple):
    """The bytes from `start` to `stop` of a file were found intact at time `at`. `next` is the offset after them."""

    file: FileName
    generation: int
    start: int
    stop: int
    next: Offset
    at: Instant


class Unchecked(NamedTuple):
    """A range of whole batches that must be checked before it is sent. The caller reads `size` bytes of `file` from
    position `at`, passes them to `Log.learn`, and repeats its read."""

    file: FileName
    at: int
    size: int
    generation: int
    offset: Offset
    """An offset that the first batch holds."""
    next: Offset
    """The offset after the last batch."""
    wanted: int
    """The size of all the bytes that will be sent, of which this range is a part."""
    since: Instant
    """A check of those bytes counts only if it was made at this time or later."""


class Checked:
    """This class tracks the parts of one log that need no check, because they were written or checked recently."""

    __slots__ = ("due", "newer", "older", "ranges")

    def __init__(self) -> None:
        self.due: Instant = BEFORE_ALL
        """The time from which the log's next append must call `wrote`, to record a new pair of time and offset. Earlier
        appends skip that call."""
        self.newer: tuple[Instant, Offset] = (BEFORE_ALL, AFTER_ALL_OFFSETS)
        """(Instant, offset): everything from this offset on was written at this instant or later."""
        self.older = self.newer
        """The previous value of `newer`."""
        self.ranges: list[CheckedRange] = []
        """The most recently checked ranges, the newest last."""

    def wrote(self, first: Offset, now: Instant, trust_ms: int) -> None:
        """Record that a batch is appended at offset `first` now. Only this pair of time and offset and the previous one
        are kept: that is enough to know what was written in the last half of `trust_ms`."""
        self.older, self.newer = self.newer, (now, first)
        self.due = now + trust_ms * MS // 2

    def written_since(self, since: Instant) -> Offset:
        """Return the offset from which everything was written at `since` or later."""
        for at, first in (self.older, self.newer):
            if at >= since:
                return first
        return AFTER_ALL_OFFSETS

    def add(self, found: Unchecked, now: Instant) -> None:
        """Record that these bytes are intact. They extend the range directly before them if that one was checked at
        `found.since` or later."""
        start, at = found.at, now
        for checked_range in self.ranges:
            is_before = (
                checked_range.stop == start
                and checked_range.file == found.file
                and checked_range.generation == found.generation
            )
            if is_before and checked_range.at >= found.since:
                self.ranges.remove(checked_range)
                start, at = checked_range.start, checked_range.at
                break
        self.ranges.append(CheckedRange(found.file, found.generation, start, found.at + found.size, found.next, at))
        del self.ranges[:-RANGES_KEPT]

    def range_of(self, generation: int, part: FileSlice, since: Instant) -> CheckedRange | None:
        """The checked range in which a slice begins, if it was checked at `since` or later."""
        for checked_range in reversed(self.ranges):
            is_known = (
                checked_range.start <= part.at < checked_range.stop
                and checked_range.file == part.file
                and checked_range.generation == generation
            )
            if is_known and checked_range.at >= since:
                return checked_range
        return None


def read(
    log: Log, offset: Offset, max_bytes: int, upto: Offset, at_least_one: bool, since: Instant, require_all: bool = True
) -> Slice | Probe | Unchecked:
    """Read batches like `reader.read`, but return only bytes that were written, or had their CRCs checked, at `since`
    or later.

    If some bytes must be checked first, returns an `Unchecked` for the next such range. If `require_all` is False, the
    batches that are already checked are returned instead. Records below the local log start offset are read from tiered
    storage (`RemoteRecords.read`).
    """
    if offset < log.start and log.remote is not None and offset >= log.earliest:
        return log.remote.read(log, offset, max_bytes, upto, at_least_one, since)
    result = reader.read(log, offset, max_bytes, upto, at_least_one)
    written = log.checked.written_since(since)
    if isinstance(result, Probe) or not result.size or offset >= written:
        return result
    (part,) = result.slices
    stop = part.at + part.size
    to_check: Slice | Probe = result
    read_bytes_max = log.committer.limits.recovery_read_bytes
    known = log.checked.range_of(log.generation, part, since)
    if known is not None:
        if stop <= known.stop or known.next >= written:
            return result
        if not require_all:
            size = known.stop - part.at
            return Slice((FileSlice(part.file, part.at, size),), size, offset, known.next)
        to_check = reader.read(log, known.next, min(read_bytes_max, stop - known.stop), upto, at_least_one=True)
    elif result.size > read_bytes_max:
        to_check = reader.read(log, offset, read_bytes_max, upto, at_least_one=True)
    if isinstance(to_check, Probe):
        return to_check
    (part,) = to_check.slices
    return Unchecked(part.file, part.at, part.size, log.generation, to_check.first, to_check.next, result.size, since)


def learn(log: Log, unchecked: Unchecked, data: bytes, now: Now, out: Out) -> None:
    """Check the bytes that were read for `unchecked`. Record the range as checked if they are intact, and otherwise
    quarantine the log."""
    if is_stale(log, unchecked):
        return
    why = damage(log, unchecked, data)
    if why:
        log.quarantine(f"{unchecked.file} is damaged, {why}", out)
        return
    log.checked.add(unchecked, now.mono)


def unreadable(log: Log, unchecked: Unchecked, why: str, out: Out) -> None:
    """Quarantine the log because the read of `unchecked` has failed, unless those bytes were truncated, deleted or
    compacted meanwhile."""
    if not is_stale(log, unchecked):
        log.quarantine(f"reading {unchecked.file} at byte {unchecked.at} failed: {why}", out)


def is_stale(log: Log, unchecked: Unchecked) -> bool:
    """Whether the bytes were truncated, deleted or compacted meanwhile: then they prove nothing about the log."""
    if log.remote is not None and log.remote.holds(unchecked.file):
        return unchecked.offset < log.earliest
    if unchecked.generation != log.generation or unchecked.offset < log.start:
        return True
    segment = log.segment_of(unchecked.offset)
    return segment is None or segment.file != unchecked.file


def damage(log: Log, unchecked: Unchecked, data: bytes) -> str:
    """Return how `data` differs from what was written; an empty string if it is intact."""
    if len(data) < unchecked.size:
        return f"the file ends at byte {unchecked.at + len(data)}"
    try:
        runs = check_all(data)
    except Damage as found:
        return f"byte {unchecked.at + found.at}: {found.why}"
    if not runs[0].first <= unchecked.offset < runs[-1].next == unchecked.next:
        return f"byte {unchecked.at}: offsets {runs[0].first} to {runs[-1].next - 1} do not belong there"
    for run in runs:
        epoch, ends = log.epochs.around(max(run.first, log.start))
        if epoch not in (run.epoch, NO_EPOCH) or run.next > ends:
            return f"byte {unchecked.at}: offset {run.first} has epoch {run.epoch}, expected {epoch}"
    return ""
