"""This module handles a full disk by means of a reserve file.

At the first ENOSPC the reserve file is removed, which frees space for the journal and the system logs. Ordinary appends
are rejected from then on, and writing the reserve is retried at intervals.

Invariant: `full` ends only when the whole reserve and some headroom could be written, which proves that there is free
space.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Remove, Truncate
from odradek.core.limits import MIB, Limits
from odradek.core.log.facts import SpaceChanged
from odradek.core.log.files.tokens import Dropped
from odradek.core.log.journal.rounds import ReserveTaken
from odradek.core.types import MS, Buffer, FileName, Instant, Now

RESERVE: Final[FileName] = "reserve"

HEADROOM_DIVISOR: Final = 4
"""A disk stops counting as full only when it takes the reserve file plus that file's size divided by this number. The
reserve file alone fits as soon as it was removed, and would leave no byte for records."""

CALM_RETRIES: Final = 4
"""Free space is reported to the operator only when no append has failed for this many times `full_retry_ms`. Removing
the reserve alone frees enough space for a few appends."""

FULL: Final = (
    "the disk is full: records are refused until there is room, and can still be read; free some space, or lower the"
    " retention of topics, which deletes their oldest records for good"
)
SPACE_AVAILABLE: Final = "the disk has room again: records are accepted"


class Fullness:
    """This class tracks whether the disk is full, and manages the reserve file of `limits.disk_reserve_bytes`. While
    the disk is full, it tries to write the reserve every `full_retry_ms`."""

    __slots__ = ("_last_attempt_at", "_limits", "full", "has_reserve", "retry_due", "was_recently_full")

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self.full = False
        self.has_reserve = False
        """Whether the reserve file is complete."""
        self.retry_due: Instant | None = None
        """When to try writing the reserve again; or, if the disk is no longer full, when to report that."""
        self._last_attempt_at: Instant = 0
        self.was_recently_full = False
        """True from the first ENOSPC until free space is reported to the operator."""

    @property
    def _reserve_file_bytes(self) -> int:
        """The size of the file that sets space aside for a full disk. Above 1 MiB it is rounded down to whole MiB, the
        blocks in which it is written."""
        size = self._limits.disk_reserve_bytes
        return size if size <= MIB else size - size % MIB

    def usable_bytes(self, free_bytes: int) -> int:
        """Return how many of the file system's free bytes are available for records. The space of the reserve file,
        which is removed when the disk is full, does not count."""
        return max(0, free_bytes - self._limits.disk_reserve_bytes) if self.full else free_bytes

    def begin(self, now: Now, out: Out) -> None:
        """Handle ENOSPC on an append: mark the disk as full, and remove the reserve file."""
        if self.retry_due is None or not self.full:
            self.retry_due = now.mono + self._limits.full_retry_ms * MS
        if self.full:
            return
        self._begin(out)
        out.do(Remove(RESERVE, Dropped("", RESERVE)))
        self.has_reserve = False

    def _begin(self, out: Out) -> None:
        self.full = True
        out.emit(SpaceChanged(full=True))
        if not self.was_recently_full:
            self.was_recently_full = True
            out.note(FULL, level="error")

    def wake(self, now: Now, out: Out) -> None:
        if self.retry_due is None or self.retry_due > now.mono:
            return
        self.retry_due = None
        if self.full:
            self._last_attempt_at = now.mono
            self.write_reserve(out)
        else:
            self.was_recently_full = False
            out.note(SPACE_AVAILABLE, level="warning")

    def write_reserve(self, out: Out) -> None:
        """Write the reserve file. On a full disk it is written with headroom, which `reserve_written` frees again."""
        size = self._limits.disk_reserve_bytes
        block = bytes(min(size, MIB))
        chunks: list[Buffer] = [block] * (size // len(block)) if block else []
        if self.full and block:
            chunks.append(bytes(size // HEADROOM_DIVISOR))
        out.do(Truncate(RESERVE, 0, Dropped("", RESERVE)))
        out.do(Append(RESERVE, tuple(chunks), ReserveTaken()))

    def reserve_written(self, out: Out) -> None:
        self.has_reserve = True
        if self.full:
            out.do(Truncate(RESERVE, self._reserve_file_bytes, Dropped("", RESERVE)))
            self.full = False
            self.retry_due = self._last_attempt_at + CALM_RETRIES * self._limits.full_retry_ms * MS
            out.emit(SpaceChanged(full=False))

    def refused(self, now: Now, out: Out) -> None:
        """Handle ENOSPC on the reserve file: remove what was written of it, and try again later."""
        out.do(Truncate(RESERVE, 0, Dropped("", RESERVE)))
        out.do(Remove(RESERVE, Dropped("", RESERVE)))
        if not self.full:
            self._begin(out)
        self.retry_due = now.mono + self._limits.full_retry_ms * MS
