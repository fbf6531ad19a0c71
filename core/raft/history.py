"""The voter history records which voters are in force at each offset of the metadata log.

It has every voter set in the log, committed or not, and likewise every `kraft.version`.

Invariant: the last voter set in the log is in force, from the moment at which it is appended (KIP-853).  When the log
is truncated, so is this history.
"""

from __future__ import annotations

from typing import Final

from odradek.core.raft.control import ControlRecord, KRaftVersionRecord, VotersRecord, read_control, voters_of
from odradek.core.raft.voters import VoterSet
from odradek.core.records.batch import Header
from odradek.core.types import Buffer, Offset

BEFORE_THE_LOG: Final[Offset] = -1
"""The offset given to the initial voter set, which comes from formatting the node and not from a record in the log."""


class VoterHistory:
    """This class lists every voter set and every `kraft.version` in the metadata log, each with the offset of the
    record that set it."""

    __slots__ = ("entries", "kraft_versions")

    def __init__(self, voters: VoterSet | None = None, kraft_version: int = 0) -> None:
        self.entries: list[tuple[Offset, VoterSet]] = [(BEFORE_THE_LOG, voters or VoterSet())]
        """The (offset, voter set) pairs, in ascending order. There is always at least one."""
        self.kraft_versions: list[tuple[Offset, int]] = [(BEFORE_THE_LOG, kraft_version)]
        """The (offset, `kraft.version`) pairs, in ascending order. There is always at least one."""

    @property
    def current(self) -> VoterSet:
        """The voters in force."""
        return self.entries[-1][1]

    @property
    def current_at(self) -> Offset:
        """The offset of the record with the current voters; `BEFORE_THE_LOG` if there is none."""
        return self.entries[-1][0]

    @property
    def kraft_version(self) -> int:
        """The current `kraft.version`. The voters can be changed from version 1 on."""
        return self.kraft_versions[-1][1]

    def possibly_in_force(self, high_watermark: Offset) -> tuple[VoterSet, ...]:
        """Return the voter sets that may be in force, given the high watermark that this replica knows.

        These are the newest set, and also the one before it while the newest may still be lost.  No older set matters,
        because a set is only written when the previous one is committed (`reconfig`).
        """
        return tuple(
            voters for _, voters in (self.entries[-2:] if self.current_at >= high_watermark else self.entries[-1:])
        )

    def at(self, end: Offset) -> tuple[VoterSet, int]:
        """Return the voter set and the `kraft.version` that result from the records below `end`, for a snapshot that
        ends there."""
        voters = [value for offset, value in self.entries if offset < end] or [self.entries[0][1]]
        kraft_versions = [value for offset, value in self.kraft_versions if offset < end] or [self.kraft_versions[0][1]]
        return voters[-1], kraft_versions[-1]

    def learn_batch(self, batch: Buffer, header: Header) -> None:
        """Apply the voter records of a batch that was just appended or is being replayed."""
        if header.is_control:
            for record in read_control(batch):
                self.learn(record)

    def learn(self, record: ControlRecord) -> None:
        """Apply one control record."""
        if isinstance(record.body, VotersRecord):
            if record.offset > self.current_at:
                self.entries.append((record.offset, voters_of(record.body)))
        elif isinstance(record.body, KRaftVersionRecord) and record.offset > self.kraft_versions[-1][0]:
            self.kraft_versions.append((record.offset, record.body.k_raft_version))

    def cut(self, end: Offset) -> None:
        """Drop the entries from offset `end` on, because the log was truncated there."""
        while len(self.entries) > 1 and self.entries[-1][0] >= end:
            self.entries.pop()
        while len(self.kraft_versions) > 1 and self.kraft_versions[-1][0] >= end:
            self.kraft_versions.pop()

    def trim(self, start: Offset) -> None:
        """Drop the entries that were superseded before `start`, the new start of the log."""
        while len(self.entries) > 1 and self.entries[1][0] < start:
            del self.entries[0]
        while len(self.kraft_versions) > 1 and self.kraft_versions[1][0] < start:
            del self.kraft_versions[0]

    def begin(self, end: Offset, voters: VoterSet, kraft_version: int) -> None:
        """Restart the history from a snapshot that ends at `end`, and has replaced the log. Fixed voters keep the
        addresses of this node's settings."""
        if kraft_version == self.kraft_version == 0 and voters.ids == self.current.ids:
            voters = self.current
        self.entries = [(end - 1, voters)]
        self.kraft_versions = [(end - 1, kraft_version)]
