"""The topics that a mirror reports it cannot create here, for `odradek mirror status`.

Such a topic has no leader that could keep the report, so the broker that got it keeps it in memory.  The mirror repeats
its report every few seconds, and one that is not repeated is forgotten.
"""

from typing import Final

from odradek.core.types import MS, Instant
from odradek.core.wire.mirrors import PARTITIONS_MAX, TEXT_MAX, RefusedTopic

KEEP_MS: Final = 30_000


class RefusedTopics:
    """The newest `PARTITIONS_MAX` reports of topics that a mirror cannot create."""

    __slots__ = ("_reports",)

    def __init__(self) -> None:
        self._reports: dict[str, tuple[str, Instant]] = {}
        """The problem and the time of its report, by the name of the topic; the oldest first."""

    def add(self, name: str, problem: str, now: Instant) -> None:
        """Take a report.  It replaces an earlier one about the same topic."""
        name = name[:TEXT_MAX]
        self._reports.pop(name, None)
        self._reports[name] = problem[:TEXT_MAX], now
        if len(self._reports) > PARTITIONS_MAX:
            del self._reports[next(iter(self._reports))]

    def recent(self, now: Instant) -> list[RefusedTopic]:
        """The reports of the last `KEEP_MS`."""
        return [
            RefusedTopic(name=name, problem=problem)
            for name, (problem, reported_at) in self._reports.items()
            if now - reported_at <= KEEP_MS * MS
        ]
