"""This module monitors the bucket for one broker: whether requests fail.

Single failures are not reported, because a store has them all the time. A lasting problem is logged when it begins,
every `REMIND_MS` while it lasts, and when it ends.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.effects import DeleteObject, GetObject, ListObjects, PutObject
from odradek.core.events import ARCHIVED, DAMAGED, DENIED, LOCAL, MISSING, ObjectDone, ObjectFailed
from odradek.core.types import MS, Instant, Now

OPERATIONS: Final[dict[type, str]] = {PutObject: "put", GetObject: "get", DeleteObject: "delete", ListObjects: "list"}

FAILING_MS: Final = 10_000
"""An operation counts as failing when none of its requests has succeeded for this long, or at once if the store denies
it."""

FORGET_MS: Final = 600_000
"""A failed operation that has not been retried for this long no longer counts as failing, once another operation
succeeds."""

BEHIND_MS: Final = 300_000
REMIND_MS: Final = 300_000
FAILS: Final = "the bucket fails: records stay on the local disk, and those in the bucket may be unreadable"
DAMAGED_UPLOAD: Final = "an upload arrived damaged in the bucket: it does not count, and is repeated"
WORKS: Final = "the bucket works again"


class FailureStreak(NamedTuple):
    """A run of failed requests for one operation, from `since` until `last`. `why` and `detail` describe the last
    failure."""

    since: Instant
    last: Instant
    why: str
    detail: str

    @property
    def is_failing(self) -> bool:
        """Whether the operation counts as failing: the store denies it, or it has failed for `FAILING_MS`."""
        return self.why == DENIED or self.last - self.since >= FAILING_MS * MS


class BucketHealth:
    """The health of the object store, as the completions of this broker's requests show it."""

    __slots__ = ("_logged_at", "requests", "spent_ns", "streaks")

    def __init__(self) -> None:
        self.requests: dict[tuple[str, str], int] = {}
        """The number of completed requests, by operation and result."""
        self.spent_ns: dict[str, int] = {}
        """The total duration of completed requests, by operation."""
        self.streaks: dict[str, FailureStreak] = {}
        self._logged_at: Instant | None = None
        """When the current failure was last logged; None if there is none."""

    @property
    def failing(self) -> dict[str, FailureStreak]:
        """The operations that fail."""
        return {operation: streak for operation, streak in self.streaks.items() if streak.is_failing}

    def completed(self, operation: str, began: Instant, event: ObjectDone | ObjectFailed, now: Now, out: Out) -> None:
        """Count a completed request, update the failure streak of its operation, and log a change of the store's
        health."""
        result = event.why if isinstance(event, ObjectFailed) else "done"
        self.requests[operation, result] = self.requests.get((operation, result), 0) + 1
        self.spent_ns[operation] = self.spent_ns.get(operation, 0) + now.mono - began
        if result == LOCAL:
            return
        if isinstance(event, ObjectFailed) and result == DAMAGED:
            out.note(DAMAGED_UPLOAD, level="warning", detail=event.detail)
        if isinstance(event, ObjectFailed) and result not in (MISSING, ARCHIVED):
            before = self.streaks.get(operation)
            since = began if before is None else before.since
            self.streaks[operation] = FailureStreak(since, now.mono, event.why, event.detail)
        elif self.streaks:
            self._succeeded(operation, now)
        self._log_health(now, out)

    def _succeeded(self, operation: str, now: Now) -> None:
        """End the failure streak of an operation that has succeeded, and those of other operations that have not failed
        lately.

        A denied operation is remembered longer, because a right may be missing for one operation alone, whereas an
        outage ends for all.
        """
        self.streaks = {
            other: streak
            for other, streak in self.streaks.items()
            if other != operation and now.mono - streak.last < (FORGET_MS if streak.why == DENIED else FAILING_MS) * MS
        }

    def _log_health(self, now: Now, out: Out) -> None:
        failing = self.failing
        if failing and (self._logged_at is None or now.mono - self._logged_at >= REMIND_MS * MS):
            self._logged_at = now.mono
            since, _, why, detail = min(failing.values())
            for_s = (now.mono - since) // MS // 1000
            out.note(FAILS, level="error", operations=",".join(failing), why=why, detail=detail, for_s=for_s)
        elif not failing and self._logged_at is not None:
            self._logged_at = None
            out.note(WORKS, level="warning")
