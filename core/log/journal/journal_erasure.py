"""This module schedules a new commit journal when the present one has records that were removed from their log.

The journal holds copies of recent records, and a quiet node would keep it for months. Whatever removes records must
remove those copies too: the erasure of a topic, retention, DeleteRecords, compaction and truncation. The only way to do
so is a new journal (see `checkpoint`).

Invariant: `deadline` is set from the removal of such records until a new journal begins. A start always begins one, so
nothing here needs to be durable.
"""

from typing import Final

from odradek.core.limits import Limits
from odradek.core.types import MS, FileName, Instant, Now, Offset

RETRY_MS: Final = 1_000


class JournalErasure:
    """This class knows which logs have records in the present commit journal, and when it must be replaced."""

    __slots__ = ("_limits", "_not_before", "deadline", "has_removed_log", "journaled", "old_journals")

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self.journaled: dict[str, Offset] = {}
        """For each log with records in the present journal, the base offset of the first segment that they are from."""
        self.old_journals: dict[FileName, int] = {}
        """The earlier journals whose removal is not durable yet, each with a number that its id does not exceed."""
        self.has_removed_log = False
        """Whether the present journal has records of a log that was removed as a whole."""
        self.deadline: Instant | None = None
        """When the committer must next try to begin a new journal; None if no removal needs one."""
        self._not_before: Instant = 0
        """The earliest deadline for the next removal. A new journal describes every log, so removals share one."""

    def log_removed(self, name: str, now: Now) -> None:
        """Schedule a new journal if this log has records in the present one."""
        self.has_removed_log |= self.replace_if_it_has(name, now)

    def replace_if_it_has(self, name: str, now: Now) -> bool:
        """Return whether the present journal has records of this log. If so, a new one begins as soon as it may."""
        if name in self.journaled:
            self._schedule(max(now.mono, self._not_before))
        return name in self.journaled

    def records_removed(self, name: str, below: Offset, now: Now) -> None:
        """Schedule a new journal if the present one may have records that a log has removed below this offset."""
        if self.journaled.get(name, below) < below:
            self._schedule(now.mono + self._limits.journal_deletion_ms * MS)

    def _schedule(self, due: Instant) -> None:
        if self.deadline is None or due < self.deadline:
            self.deadline = due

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
        self.has_removed_log = False
        self.deadline = None
