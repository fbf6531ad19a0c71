"""The one rule for all background work: it ends within a bound that follows from its bytes (`BacklogEnds`).

Other obligations demand that work advances. Work that takes turns, forgets its progress or begins again satisfies
those, and may still never end. `background.py` lists the kinds of work, and finds what is left of each.

The *backlog* is all work that the cluster has left. All of it competes for the same slots, disks and lines, so any
piece may be the last to be served. A piece is therefore due when the largest backlog that it has met could have been
done, one request after the other. Work that is repeated does not enlarge the backlog, and so gains no time.

Invariant: the goal of a piece is fixed when it is first seen. Records that arrive later belong to the next piece.
"""

from collections.abc import Hashable, Iterable
from typing import Final, NamedTuple

from odradek.core.types import TopicId
from odradek.sim.checkers.obligations.deadlines import Pending

RULE: Final = "BacklogEnds"


class Work(NamedTuple):
    """What is left of one kind of background work for one log, as a look finds it."""

    key: Hashable
    what: str
    """Its description for the message of a failure, as in "the upload of firm-0 on n1"."""
    log: str
    """The name of its log; empty if it concerns the whole node."""
    busy_ms: int
    """The time that its bytes take, if nothing else competes."""
    position: int = 0
    """How far it has come, usually as an offset."""
    end: int = 1
    """The position at which it would be complete. Work without positions is complete when it is no longer found."""
    pause_ms: int = 0
    """The time for which its settings let it wait, such as the interval of a periodic check."""


class Piece(NamedTuple):
    """Work with a fixed goal."""

    work: Work
    goal: int
    """`Work.end` at the first look."""
    backlog_ms: int
    """The time for the largest backlog since that look."""


class Backlog:
    """The background work that the cluster had left at the last look."""

    def __init__(self) -> None:
        self._pieces: dict[Hashable, Piece] = {}

    def update(self, found: Iterable[Work]) -> None:
        """Replace the work of the last look with that of a new one."""
        by_key = {work.key: work for work in found}
        backlog_ms = sum(work.busy_ms for work in by_key.values())
        before, self._pieces = self._pieces, {}
        for key, work in by_key.items():
            piece = before.get(key)
            if piece is None or work.position >= piece.goal:
                self._pieces[key] = Piece(work, work.end, backlog_ms)
            else:
                self._pieces[key] = Piece(work, piece.goal, max(piece.backlog_ms, backlog_ms))

    def pending(self) -> list[Pending]:
        """Return each piece with the time that it may take."""
        return [
            Pending((key, goal), f"has not finished {work.what}", backlog_ms + work.pause_ms)
            for key, (work, goal, backlog_ms) in self._pieces.items()
        ]

    @property
    def longest_ms(self) -> int:
        """The longest that any present piece may have to wait for the others."""
        return max((piece.backlog_ms for piece in self._pieces.values()), default=0)

    def has_work_for(self, topic_id: TopicId) -> bool:
        """Return whether work is left for a log of this topic."""
        return any(piece.work.log.startswith(topic_id.hex()) for piece in self._pieces.values())
