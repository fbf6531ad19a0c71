"""This module defines the data of a group commit: the tokens of its effects, and the state of a round in flight.

`commit` decides when a round begins, and what happens when it ends.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from odradek.core.log.segments.segment import Mark, Segment
from odradek.core.types import Instant, Offset

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log


class FileSynced(NamedTuple):
    """The token of a commit round's sync of a segment file, as opposed to a sync of the journal."""

    round: int


class FrameWritten(NamedTuple):
    """Identifies, when it completes, an append to the commit journal at byte `at`. `round` is the number of the group
    commit that waits for it, or 0 if none does."""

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
    """Identifies, when it completes, the write of the operating system's boot id to the clean-shutdown marker file (see
    `Store.record_boot_id`)."""


class MarkerWritten(NamedTuple):
    """Token of the clean-shutdown marker."""


Covered = tuple[Segment, Mark, bool]
"""A segment, the mark up to which a group commit makes it durable, and whether that happens directly: by a sync of the
file, and not by a copy in the commit journal."""

RoundPart = tuple["Log", int, list[Covered], Offset]
"""The share of one log in a group commit: the log, its generation, its covered segments, and the offset up to which it
is durable afterwards, unless a truncation has changed the generation. These are plain tuples because named ones take
several times as long to make and to unpack, and a round may have a part for each batch."""


class Round:
    """A round is one group commit in flight."""

    __slots__ = ("began_at", "number", "parts", "waiting")

    def __init__(self, number: int, parts: list[RoundPart], began_at: Instant = 0) -> None:
        self.began_at = began_at
        self.number = number
        self.parts = parts
        self.waiting = 0
        """The number of writes and syncs that must still complete."""
