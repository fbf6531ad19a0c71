"""This module defines the data of a group commit: the tokens of its effects, and the state of a round in flight.

`commit` decides when a round begins, and what happens when it ends.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from odradek.core.log.journal import JournalEntry
from odradek.core.log.segment import Mark, Segment
from odradek.core.types import Offset

if TYPE_CHECKING:
    from odradek.core.log.log import Log


class FileSynced(NamedTuple):
    """The token of a commit round's sync of a segment file, as opposed to a sync of the journal."""

    round: int


class FrameWritten(NamedTuple):
    """Token of a journal append at byte `at`; `round` is 0 if no round waits for the frame."""

    journal_id: int
    at: int
    sequence: int
    round: int


class FrameSynced(NamedTuple):
    """Token of a journal sync: every frame up to `sequence` is durable."""

    journal_id: int
    sequence: int
    round: int


class FlushedBehind(NamedTuple):
    """Token of a background sync of a segment."""

    name: str
    generation: int
    base: Offset
    mark: Mark
    checkpoint: bool


class ReserveTaken(NamedTuple):
    """The token of the append that fills the reserve file, which sets space aside for a full disk."""


class Vouched(NamedTuple):
    """The token of the write that records the current boot id in the marker file (see `Store.vouch`)."""


class MarkerWritten(NamedTuple):
    """Token of the clean-shutdown marker."""


class Covered(NamedTuple):
    """The part of a segment that a round makes durable: by a sync of the file if `direct`, else in the journal."""

    segment: Segment
    mark: Mark
    direct: bool


class RoundPart(NamedTuple):
    """This is the part of a round that belongs to one log. When the round ends, the log is durable up to `end`, unless
    its `generation` has changed."""

    log: Log
    generation: int
    covered: list[Covered]
    end: Offset


class Round:
    """A round is one group commit in flight."""

    __slots__ = ("entries", "number", "parts", "waiting")

    def __init__(self, number: int, parts: list[RoundPart]) -> None:
        self.number = number
        self.parts = parts
        self.waiting = 0
        """The number of writes and syncs that must still complete."""
        self.entries: list[JournalEntry] = []
        """The byte ranges that this round writes to the journal."""
