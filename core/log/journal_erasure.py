"""This module schedules a new commit journal when the present one has records of a log that was removed.

The journal holds copies of recent records, and a quiet node would keep it for months. Erasing a topic must remove those
copies too, and the only way to do so is a new journal (see `checkpoint`).

Invariant: `deadline` is set from the removal of such a log until a new journal begins. A start always begins one, so
nothing here needs to be durable.
"""

from typing import Final

from odradek.core.limits import Limits
from odradek.core.types import MS, Instant, Now

RETRY_MS: Final = 1_000


class JournalErasure:
    """This class knows which logs have records in the present commit journal, and when it must be replaced."""

    __slots__ = ("_limits", "_not_before", "deadline", "journaled")

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self.journaled: set[str] = set()
        """The names of the logs that have records in the present journal."""
        self.deadline: Instant | None = None
        """When the committer must next try to begin a new journal; None if no removed log needs one."""
        self._not_before: Instant = 0
        """The earliest deadline for the next removal. A new journal describes every log, so removals share one."""

    def log_removed(self, name: str, now: Now) -> None:
        """Schedule a new journal if this log has records in the present one."""
        if name in self.journaled and self.deadline is None:
            self.deadline = max(now.mono, self._not_before)

    def take_due(self, now: Now) -> bool:
        """Return whether a new journal is due. If the caller cannot begin it now, it is due again after `RETRY_MS`."""
        if self.deadline is None or self.deadline > now.mono:
            return False
        self.deadline = now.mono + RETRY_MS * MS
        self._not_before = now.mono + self._limits.journal_erasure_ms * MS
        return True

    def journal_begins(self) -> None:
        """Note that a new journal begins, for whatever reason. Its checkpoint removes the old one."""
        self.journaled.clear()
        self.deadline = None
