"""This module replays the entries of the commit journals, which gives the state of each log and each of its files.

The result holds only what the journals record; `recovery` compares it with the files on
the disk.

Invariant: folding a journal twice gives the same result as folding it once. A truncation or removal undoes the entries
before it.
"""

from __future__ import annotations

from typing import NamedTuple

from odradek.core.log.journal import journal
from odradek.core.log.journal.journal import JournalEntry
from odradek.core.log.partition import state
from odradek.core.log.partition.state import LogState
from odradek.core.log.segments.index import Summary
from odradek.core.log.segments.segment import Mark
from odradek.core.types import Offset


class FileRange(NamedTuple):
    """Consecutive bytes of a file, from byte `at`."""

    at: int
    data: bytearray

    @property
    def end(self) -> int:
        return self.at + len(self.data)

    def part(self, start: int, end: int) -> bytearray:
        """Return the bytes from the file position `start` to before `end`."""
        return self.data[start - self.at : end - self.at]


class ReplayedSegment:
    """This class holds what the journals record about one segment file."""

    __slots__ = ("proven", "runs", "synced")

    def __init__(self) -> None:
        self.synced = Mark(0, -1, 0, 0)
        """The batch boundary up to which the segment file itself was synced, as opposed to a copy of its bytes in the
        journal."""
        self.proven = 0
        """The number of bytes that were durable, either in the file or in the journal."""
        self.runs: list[FileRange] = []
        """The bytes of this file that the journal holds, in the order of their entries."""

    def set_synced(self, mark: Mark) -> None:
        if mark.position > self.synced.position:
            self.synced = mark
        self.proven = max(self.proven, mark.position)

    def extend(self, at: int, data: bytes | memoryview) -> None:
        if self.runs and at < self.runs[-1].end:
            self._cut_runs(at)  # The file was truncated, and the frame that recorded it is lost.
        if self.runs and self.runs[-1].end == at:
            self.runs[-1].data.extend(data)
        else:
            self.runs.append(FileRange(at, bytearray(data)))
        self.proven = max(self.proven, at + len(data))

    def cut(self, position: int) -> None:
        self._cut_runs(position)
        self.proven = min(self.proven, position)
        if self.synced.position > position:
            self.synced = Mark(position, -1, position, 0)

    def _cut_runs(self, position: int) -> None:
        kept = []
        for run in self.runs:
            if run.at < position:
                del run.data[position - run.at :]
                kept.append(run)
        self.runs = kept

    def unsynced_runs(self) -> list[FileRange]:
        """The journaled bytes that no sync of the file covers."""
        unsynced = []
        for run in self.runs:
            skip = max(0, self.synced.position - run.at)
            if skip < len(run.data):
                unsynced.append(FileRange(run.at + skip, run.data[skip:]))
        return unsynced


class ReplayedLog:
    """This class holds what the journals record about one log: its files, its states and its start offset."""

    __slots__ = (
        "cuts",
        "end",
        "files",
        "gone",
        "last_state",
        "quarantined",
        "revisions",
        "start",
        "states",
        "unscanned",
    )

    def __init__(self) -> None:
        self.end: Offset = 0
        """Where the log ended when it was quarantined."""
        self.files: dict[Offset, ReplayedSegment] = {}
        """What the journals record about each segment file, by base offset."""
        self.gone: dict[Offset, None] = {}
        """The base offsets of the segments that were removed."""
        self.quarantined = ""
        self.revisions: dict[Offset, int] = {}
        """The revision of each segment that compaction wrote, by base offset. A revision is the number in a file's name
        that tells the outputs of different compaction passes apart."""
        self.start: Offset = 0
        self.states: list[LogState] = []
        """The recorded states of the log that no later truncation has invalidated, the oldest first."""
        self.last_state: LogState | None = None
        """The newest recorded state, even if a truncation has invalidated it; None after a compaction."""
        self.cuts: dict[Offset, int] = {}
        """The lowest position to which each segment was truncated since `last_state`; 0 if it was removed."""
        self.unscanned: list[Offset] = []
        """The base offsets of the files that recovery takes for leftovers of a compaction."""

    def file(self, base: Offset) -> ReplayedSegment:
        self.gone.pop(base, None)
        segment = self.files.get(base)
        if segment is None:
            segment = self.files[base] = ReplayedSegment()
        return segment

    def begin(self, found: LogState) -> None:
        """Apply a recorded state, in which the log had exactly these segments."""
        revisions = dict(found.revisions)
        if revisions != self.revisions:
            # The frame with the swap is lost to damage: the earlier entries describe other files.
            for base in {**revisions, **self.revisions}:
                if revisions.get(base) != self.revisions.get(base):
                    self.files.pop(base, None)
            self.states.clear()
            self.revisions = revisions
        self.states.append(found)
        self.last_state = found
        self.cuts.clear()
        self.start = found.start
        bases = dict.fromkeys(summary.base for summary, _ in found.segments)
        for base in [base for base in self.files if base not in bases]:
            del self.files[base]
        for base in bases:
            self.gone.pop(base, None)  # A truncation removed an earlier segment of this name.
        for summary, mark in found.segments:
            file = self.file(summary.base)
            file.set_synced(mark)
            if file.proven < summary.size:
                # Later files may be durable already, while bytes before them are still missing.
                return

    def swap(self, new: LogState) -> None:
        """Apply the journal entry (SWAP) of a compaction pass: replace the segments from `new.start` to `new.end` with
        their compacted copies.

        The log's earlier recorded states are updated too. Recovery falls back on them if the next state counts bytes
        that were lost in a power cut.
        """
        for base in [base for base in {**self.files, **self.revisions} if new.start <= base < new.end]:
            self.files.pop(base, None)
            self.revisions.pop(base, None)
        self.revisions.update(new.revisions)
        self.last_state = None
        for summary, mark in new.segments:
            self.file(summary.base).set_synced(mark)
        revisions = tuple(sorted(self.revisions.items()))
        self.states = [
            known._replace(
                segments=tuple(sorted((*new.segments, *_outside(known, new)))),
                revisions=revisions,
                cleaned=new.cleaned.cut(known.end),
            )
            for known in self.states
            if known.end >= new.end
        ]

    def cut(self, base: Offset, position: int) -> None:
        self.file(base).cut(position)
        self.cuts[base] = min(position, self.cuts.get(base, position))
        self.states = [known for known in self.states if not _reaches(known, base, position)]

    def remove(self, base: Offset) -> None:
        self.files.pop(base, None)
        self.revisions.pop(base, None)
        self.gone[base] = None
        self.cuts[base] = 0
        self.states = [known for known in self.states if not known.segments or known.segments[-1][0].base != base]

    def proves(self, known: LogState) -> bool:
        """Return whether the journals record all bytes of a state as durable, except those of removed segments."""
        return all(
            summary.base in self.gone
            or (summary.base in self.files and self.files[summary.base].proven >= summary.size)
            for summary, _ in known.segments
        )

    @property
    def extent(self) -> tuple[Offset, Offset]:
        """The log start, and the offset up to which the log is known to have had records."""
        return self.start, max(self.start, self.end, *(file.synced.end for file in self.files.values()))

    @property
    def proven_end(self) -> tuple[Offset, int] | None:
        """The durable boundary as (segment base offset, file position), or None if no byte is proven durable. Recovery
        must not drop anything before it."""
        bases = [base for base, file in self.files.items() if file.proven > 0]
        return (max(bases), self.files[max(bases)].proven) if bases else None


def _outside(known: LogState, new: LogState) -> list[tuple[Summary, Mark]]:
    return [pair for pair in known.segments if not new.start <= pair[0].base < new.end]


def _reaches(known: LogState, base: Offset, position: int) -> bool:
    """Return whether the state `known` includes bytes beyond the truncation point, which is byte `position` of the
    segment at `base`."""
    return any((summary.base, summary.size) > (base, position) for summary, _ in known.segments[-1:])


class ReplayedJournals:
    """What the commit journals record about all logs of a data directory, as one `ReplayedLog` for each log."""

    __slots__ = ("dropped", "logs", "outdated")

    def __init__(self) -> None:
        self.logs: dict[str, ReplayedLog] = {}
        self.dropped: dict[str, None] = {}
        """The names of the logs whose last entry records their deletion."""
        self.outdated: set[str] = set()
        """The names of the logs whose collected information comes from before a removed journal. It is discarded at the
        next entry about that log (see `next_journal`)."""

    def next_journal(self, lacks_predecessor: bool) -> None:
        """Prepare to apply the entries of the next journal.

        `lacks_predecessor` means that its predecessor was removed, together with the truncations recorded there, so
        that older journals may be wrong. They then count only for the logs that this journal has no entry about; it
        describes anew all logs that were open.
        """
        self.outdated = set(self.logs) if lacks_predecessor else set()

    def log(self, name: str) -> ReplayedLog:
        self.dropped.pop(name, None)
        log = self.logs.get(name)
        if log is None:
            log = self.logs[name] = ReplayedLog()
        return log

    def fold(self, entries: list[JournalEntry]) -> None:
        """Apply the entries of one journal.  Begin with the oldest journal."""
        for entry in entries:
            if entry.name in self.outdated:
                self.outdated.remove(entry.name)
                del self.logs[entry.name]
            if entry.kind == journal.DROP:
                self.logs.pop(entry.name, None)
                self.dropped[entry.name] = None
                continue
            log = self.log(entry.name)
            if entry.kind == journal.RANGE:
                assert isinstance(entry.data, memoryview)
                log.file(entry.base).extend(entry.position, entry.data)
            elif entry.kind == journal.SYNCED:
                log.file(entry.base).set_synced(journal.mark_of(entry))
            elif entry.kind == journal.CUT:
                log.cut(entry.base, entry.position)
            elif entry.kind == journal.GONE:
                log.remove(entry.base)
            elif entry.kind == journal.START:
                log.start = entry.position
            elif entry.kind == journal.SWAP:
                log.swap(state.decode(entry.data))
            elif entry.kind == journal.QUARANTINED:
                log.quarantined = bytes(entry.data).decode()
                log.start, log.end = max(log.start, entry.base), max(log.end, entry.position)
            else:
                assert entry.kind == journal.STATE, entry.kind
                log.begin(state.decode(entry.data))
