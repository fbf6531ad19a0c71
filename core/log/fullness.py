"""A full disk, and the reserve file that is removed to make room.

Knows: whether ordinary appends find room, and when to try again.  Does not know: which append found none.
Invariant: `full` ends only when the whole reserve and some more could be written, which proves that there is room.
"""

from typing import Final

from odradek.core.effects import Append, Remove, Truncate
from odradek.core.limits import MIB, Limits
from odradek.core.log.facts import SpaceChanged
from odradek.core.log.rounds import ReserveTaken
from odradek.core.log.tokens import Dropped
from odradek.core.machine import Out
from odradek.core.types import MS, Buffer, FileName, Instant, Now

RESERVE: Final[FileName] = "reserve"

HEADROOM_DIVISOR: Final = 4
"""A full disk must take the reserve and this part of it on top.  The reserve alone fits as soon as it was removed, and
would leave no byte for records."""

CALM_RETRIES: Final = 4
"""The operator is told that there is room when every append found some for this many times `full_retry_ms`: removing
the reserve alone makes room for a few appends."""

FULL: Final = (
    "the disk is full: records are refused until there is room, and can still be read; free some space, or lower the"
    " retention of topics"
)
ROOM: Final = "the disk has room again: records are accepted"


class Fullness:
    """The reserve has `limits.disk_reserve_bytes`.  While the disk is full, writing it is tried every
    `full_retry_ms`."""

    __slots__ = ("_limits", "_tried", "full", "held", "retry_due", "scarce")

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self.full = False
        self.held = False
        """Whether the reserve file is complete."""
        self.retry_due: Instant | None = None
        """When to try the reserve again; or, if there is room, when to tell the operator so."""
        self._tried: Instant = 0
        self.scarce = False
        """From the first append that found no room until the operator is told that there is room again."""

    @property
    def _reserve_file_bytes(self) -> int:
        """The reserve is written in whole blocks."""
        size = self._limits.disk_reserve_bytes
        return size if size <= MIB else size - size % MIB

    def usable_bytes(self, free_bytes: int) -> int:
        """How many of the free bytes of the file system records can take: those of a removed reserve do not count."""
        return max(0, free_bytes - self._limits.disk_reserve_bytes) if self.full else free_bytes

    def begin(self, now: Now, out: Out) -> None:
        """An append found no room."""
        if self.retry_due is None or not self.full:
            self.retry_due = now.mono + self._limits.full_retry_ms * MS
        if self.full:
            return
        self._begin(out)
        out.do(Remove(RESERVE, Dropped("", RESERVE)))
        self.held = False

    def _begin(self, out: Out) -> None:
        self.full = True
        out.tell(SpaceChanged(True))
        if not self.scarce:
            self.scarce = True
            out.note(FULL, level="error")

    def wake(self, now: Now, out: Out) -> None:
        if self.retry_due is None or self.retry_due > now.mono:
            return
        self.retry_due = None
        if self.full:
            self._tried = now.mono
            self.take(out)
        else:
            self.scarce = False
            out.note(ROOM, level="warning")

    def take(self, out: Out) -> None:
        """Fill the reserve file; on a full disk with headroom, which `taken` gives back."""
        size = self._limits.disk_reserve_bytes
        block = bytes(min(size, MIB))
        chunks: list[Buffer] = [block] * (size // len(block)) if block else []
        if self.full and block:
            chunks.append(bytes(size // HEADROOM_DIVISOR))
        out.do(Truncate(RESERVE, 0, Dropped("", RESERVE)))
        out.do(Append(RESERVE, tuple(chunks), ReserveTaken()))

    def taken(self, out: Out) -> None:
        self.held = True
        if self.full:
            out.do(Truncate(RESERVE, self._reserve_file_bytes, Dropped("", RESERVE)))
            self.full = False
            self.retry_due = self._tried + CALM_RETRIES * self._limits.full_retry_ms * MS
            out.tell(SpaceChanged(False))

    def refused(self, now: Now, out: Out) -> None:
        """There is no room for the reserve yet."""
        out.do(Truncate(RESERVE, 0, Dropped("", RESERVE)))
        out.do(Remove(RESERVE, Dropped("", RESERVE)))
        if not self.full:
            self._begin(out)
        self.retry_due = now.mono + self._limits.full_retry_ms * MS
