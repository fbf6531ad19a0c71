"""This module bounds the number of producers that all logs of a data directory remember together.

Invariant: the total exceeds `limit` by at most one hundredth. A log with few producers loses none because another log
has many.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.base.notes import PRODUCERS_EVICTED

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log

SLACK: Final = 100
"""The producers of all logs are recounted each time that limit / `SLACK` new producers have been added."""


class ProducerBudget:
    """The budget counts the producers of all logs from time to time, and evicts idle ones above `limit`."""

    __slots__ = ("_logs", "added", "limit", "spare")

    def __init__(self, limit: int, logs: dict[str, Log]) -> None:
        self._logs = logs
        self.limit = limit
        self.added = 0
        """The number of producers added since the last count. Removed producers are noticed by the next count."""
        self.spare = limit
        """The number of producers that may be added before `enforce` must be called."""

    def enforce(self, out: Out) -> None:
        """Count the producers. If there are too many, the logs with the most forget their least recently used ones."""
        slack = max(1, self.limit // SLACK)
        counts = {name: len(log.producers) for name, log in self._logs.items()}
        total = sum(counts.values())
        if total > self.limit:
            cap = fair_share(list(counts.values()), self.limit - slack)
            for name, count in counts.items():
                if count > cap:
                    gone = self._logs[name].producers.forget_oldest(count - cap)
                    total -= gone
                    out.note(
                        PRODUCERS_EVICTED,
                        level="warning",
                        log=name,
                        forgotten=gone,
                        known=count - gone,
                        bound=self.limit,
                    )
        self.added = 0
        self.spare = max(slack, self.limit - total)


def fair_share(counts: list[int], total: int) -> int:
    """Return the largest cap such that the sum of the capped `counts` is at most `total`."""
    left = total
    for done, count in enumerate(sorted(counts)):
        share = left // (len(counts) - done)
        if count > share:
            return share
        left -= count
    return total
