"""This module encodes the state of a log at one moment, for the journal and the clean-shutdown marker.

`recovery` decides whether a stored state still holds after a crash.

Invariant: `decode(encode(state))` equals `state`. The encoding as a whole has no checksum: the journal and the marker
protect it with their own CRC.
"""

import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.log.producers.producer_table import is_intact
from odradek.core.log.segments.index import Summary
from odradek.core.log.segments.segment import Mark
from odradek.core.types import NO_EPOCH, Buffer, Offset, WallMs

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log

_HEAD: Final = struct.Struct(">qqIII")
_SEGMENT: Final = struct.Struct(">qqqqqqqqqqI")
_EPOCH: Final = struct.Struct(">iq")
_CLEANED: Final = struct.Struct(">qqq")
_REVISION: Final = struct.Struct(">qq")
_COPY: Final = struct.Struct(">qi")
"""This optional part is shorter than a revision, so the length of a state shows whether it follows the revisions."""


class Cleaned(NamedTuple):
    """This value records how far a log is compacted."""

    end: Offset = 0
    """This replica has compacted everything before this offset."""
    thinned_end: Offset = 0
    """No record was removed at or after this offset. It is larger than `end` after an erasure, and if this replica
    copied records that the leader had already compacted."""
    horizon: WallMs = -1
    """The time by which all tombstones and transaction markers below `end` will have expired, or -1 if there are
    none."""

    def cut(self, to: Offset) -> Cleaned:
        """Return the progress of compaction for the part of the log before `to`."""
        return self if to >= self.thinned_end else Cleaned(min(self.end, to), to, self.horizon)


UNCLEANED: Final = Cleaned()


class CompactedCopy(NamedTuple):
    """What a follower must remember to resume the copy of a compacted log (see `replica.compacted`)."""

    clean_end: Offset = 0
    """Each record of this log came from a leader that had compacted everything before this offset."""
    leader_epoch: int = NO_EPOCH
    """The leader epoch in which the copy began."""


NO_COPY: Final = CompactedCopy()


class LogState(NamedTuple):
    """A log state describes a log well enough to open it without reading its segments."""

    start: Offset
    end: Offset
    """The offset up to which the log was written, which may be more than a power cut leaves."""
    segments: tuple[tuple[Summary, Mark], ...]
    """The summary of each segment, with the mark up to which its file was durable."""
    epochs: tuple[tuple[int, Offset], ...]
    """The pairs of leader epoch and first offset."""
    producers: bytes
    """The snapshot of the producer state; empty if there is none."""
    revisions: tuple[tuple[Offset, int], ...] = ()
    """The (base offset, revision) of each segment that compaction wrote. The revision is the number in the file's name
    that tells the outputs of different passes apart."""
    cleaned: Cleaned = UNCLEANED
    copy: CompactedCopy = NO_COPY


def of(log: Log) -> LogState:
    """Return the state of the log as far as it is written. Incomplete appends are left out, because they may fail."""
    end = log.written
    segments = []
    for segment in log.segments:
        mark = segment.written
        if mark.position > 0:
            summary = segment.summary
            if summary.size != mark.position or summary.next != mark.end:
                summary = summary._replace(size=mark.position, next=mark.end)
            segments.append((summary, segment.durable))
        if mark.position < segment.size:
            break
    producers = log.producers.snapshot(end)
    epochs = tuple(pair for pair in log.epochs.entries if pair[1] < end)
    revisions = tuple([(segment.base, segment.revision) for segment in log.segments if segment.revision])
    copy = log.copy if end < log.copy.clean_end else NO_COPY
    return LogState(log.start, end, tuple(segments), epochs, producers, revisions, log.cleaned.cut(end), copy)


def encode(state: LogState) -> bytes:
    parts = [_HEAD.pack(state.start, state.end, len(state.segments), len(state.epochs), len(state.producers))]
    parts.extend(_SEGMENT.pack(*summary, *mark) for summary, mark in state.segments)
    parts.extend(_EPOCH.pack(*pair) for pair in state.epochs)
    parts.append(state.producers)
    if state.revisions or state.cleaned != UNCLEANED or state.copy != NO_COPY:
        parts.append(_CLEANED.pack(*state.cleaned))
        parts.extend(_REVISION.pack(*pair) for pair in state.revisions)
    if state.copy != NO_COPY:
        parts.append(_COPY.pack(*state.copy))
    return b"".join(parts)


def decode(data: Buffer) -> LogState:
    """Decode the result of `encode`. The caller has checked the CRC that protected the bytes."""
    start, end, segments, epochs, producers = _HEAD.unpack_from(data)
    at = _HEAD.size
    decoded_segments = []
    for _ in range(segments):
        numbers = _SEGMENT.unpack_from(data, at)
        decoded_segments.append((Summary._make(numbers[:7]), Mark._make(numbers[7:])))
        at += _SEGMENT.size
    pairs = []
    for _ in range(epochs):
        pairs.append(_EPOCH.unpack_from(data, at))
        at += _EPOCH.size
    snapshot = bytes(memoryview(data)[at : at + producers])
    assert not snapshot or is_intact(snapshot)
    state = LogState(start, end, tuple(decoded_segments), tuple(pairs), snapshot)
    rest = data[at + producers :]
    if not rest:
        return state
    if (len(rest) - _CLEANED.size) % _REVISION.size:
        state = state._replace(copy=CompactedCopy._make(_COPY.unpack(rest[-_COPY.size :])))
        rest = rest[: -_COPY.size]
    revisions = tuple(_REVISION.iter_unpack(rest[_CLEANED.size :]))
    return state._replace(revisions=revisions, cleaned=Cleaned._make(_CLEANED.unpack_from(rest)))
