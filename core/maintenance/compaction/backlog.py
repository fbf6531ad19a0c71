"""This module judges whether compaction keeps up with a log. The judgement is only reported, and decides nothing.

A *pass* is one compaction of a log. When a log needs a pass, the closed segments that it may cover at that moment are
the *backlog*, including those that were compacted before. The work of the pass is proportional to their size. So if
more than that size is written before they are compacted, each backlog will be larger than the one before. A long pass,
or a log that always needs one, is no reason for a report by itself.
"""

from enum import Enum
from typing import Final, NamedTuple

from odradek.core.base.observations import FaultKind
from odradek.core.log.partition.log import Log
from odradek.core.maintenance.compaction.choice import Dirtiness
from odradek.core.types import MS, Instant, Offset

GRACE_MS: Final = 60_000
GRACE_CHECKS: Final = 4
"""A backlog is not judged before it has waited for `GRACE_MS`, and for this many times `log.cleaner.backoff.ms`."""

FAILURES_MIN: Final = 2
"""A log is reported as `FAILING` after this many consecutive failed passes."""

LAG_PART: Final = 10
"""A log is `OVERDUE` only if it exceeds `max.compaction.lag.ms` by at least that setting divided by this number. Some
excess is normal, because the setting triggers a pass only once the lag is exceeded."""

BEHIND: Final = FaultKind(
    "compaction-behind",
    "The node's log names these logs, and says why a pass has failed. For faster passes, raise "
    "log.cleaner.io.max.bytes.per.second if you have set it, and log.cleaner.dedupe.buffer.size for millions of keys. "
    "Passes have a low priority, so they also need an idle core. Otherwise spread the compacted partitions over "
    "more nodes.",
)


class WhyBehind(Enum):
    """Why compaction does not keep up with a log."""

    FAILING = "passes keep failing"
    OUTPACED = "records arrive faster than they are compacted"
    OVERDUE = "max.compaction.lag.ms is exceeded"


class LogBacklog(NamedTuple):
    """The segments of one log that wait for compaction: `size` bytes, which end at the offset `end`."""

    end: Offset
    size: int
    checked_at: Instant
    waited_ms: int = 0
    """For how long the segments have waited. One check adds at most twice `log.cleaner.backoff.ms`, so that a long
    pause of the process hardly counts."""
    own_reason: WhyBehind | None = None
    """The judgement of this backlog; None if compaction keeps up with it so far."""
    earlier_reason: WhyBehind | None = None
    """The judgement of the backlog before, which holds until this one is compacted in time."""

    @property
    def reason(self) -> WhyBehind | None:
        return self.own_reason or self.earlier_reason


def judged(
    backlog: LogBacklog | None, log: Log, dirtiness: Dirtiness, failures: int, backoff_ms: int, now: Instant
) -> LogBacklog:
    """Return the backlog of a log that needs a pass. `backlog` is that of the previous check, if the log had one, and
    `failures` is the number of consecutive failed passes."""
    segments = dirtiness.segments
    if backlog is None or (log.cleaned.end >= backlog.end and not failures):
        earlier_reason = None if backlog is None else backlog.own_reason
        return LogBacklog(
            segments[-1].next, sum(segment.size for segment in segments), now, earlier_reason=earlier_reason
        )

    assert log.config.compaction is not None
    waited_ms = backlog.waited_ms + min((now - backlog.checked_at) // MS, 2 * backoff_ms)
    grace_ms = max(GRACE_MS, GRACE_CHECKS * backoff_ms)
    reason = None
    if waited_ms >= grace_ms:
        if failures >= FAILURES_MIN:
            reason = WhyBehind.FAILING
        elif sum(segment.size for segment in segments if segment.base >= backlog.end) > backlog.size:
            reason = WhyBehind.OUTPACED
        elif min(waited_ms, dirtiness.late_ms) >= max(grace_ms, log.config.compaction.lag_ms_max // LAG_PART):
            reason = WhyBehind.OVERDUE
    return backlog._replace(checked_at=now, waited_ms=waited_ms, own_reason=reason)
