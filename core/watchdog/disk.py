"""This module detects a disk that hangs or is very slow.

Each check finds the longest time for which a write is waiting: a group commit, an append, or the vote of the quorum. A
write may also block the whole process, and then the check itself comes late. An idle node makes a write from time to
time, a *probe*: it stores its high watermarks again. While its own disk or that of a peer is under suspicion, it probes
with every check, so that the disks can be compared.

Invariant: one pause of the process, however long, makes at most one check slow.
"""

from collections import deque
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.log.log import Log
from odradek.core.types import MS, Instant, Now, Offset
from odradek.core.watchdog.ports import WatchdogServices

SLOW_MS: Final = 1000
"""A check is slow if it finds a write that has waited for this long."""
HUNG_MS: Final = 10_000
RECENT_CHECKS: Final = 10
SLOW_CHECKS_MIN: Final = 4
"""A disk counts as slow from when this many of the recent checks were slow, until none of them was."""
IDLE_CHECKS: Final = 7
"""An idle disk is probed after this many checks."""
LOGS_PER_CHECK: Final = 5000


class DiskWatch:
    """The recent checks of one node's disk."""

    __slots__ = (
        "_activity",
        "_appends",
        "_broker",
        "_idle_checks",
        "_probed_at",
        "_unvisited",
        "_voted_at",
        "_waits_ms",
        "is_slow",
    )

    def __init__(self, broker: WatchdogServices) -> None:
        self._broker = broker
        self._waits_ms: deque[int] = deque(maxlen=RECENT_CHECKS)
        """The longest wait that each recent check has found."""
        self._appends: dict[tuple[Log, Offset], Instant] = {}
        """When each log with an append in flight was first seen with this end of its written records."""
        self._unvisited: list[Log] = []
        self._voted_at: Instant | None = None
        """Since when every check has found a write of the quorum's vote in flight."""
        self._probed_at: Instant | None = None
        """When the probe in flight began."""
        self._activity = (0, 0)
        """The counts of group commits and of appended bytes at the last check."""
        self._idle_checks = 0
        self.is_slow = False

    @property
    def slow_checks(self) -> int:
        return sum(wait_ms >= SLOW_MS for wait_ms in self._waits_ms)

    @property
    def longest_wait_ms(self) -> int:
        return max(self._waits_ms, default=0)

    @property
    def is_hung(self) -> bool:
        """Whether a write has recently waited for `HUNG_MS`, and the last checks show no recovery."""
        return self.is_slow and self.longest_wait_ms >= HUNG_MS and max(list(self._waits_ms)[-3:]) >= SLOW_MS

    def check(self, due: Instant, has_slow_peer: bool, now: Now, out: Out) -> None:
        """Make the check that was due at the time `due`."""
        committer, raft = self._broker.store.committer, self._broker.metadata.raft
        assert raft is not None
        self._voted_at = None if raft.ballot.durable or raft.retry_at is not None else self._voted_at or now.mono
        if not committer.watermarks.is_writing:
            self._probed_at = None
        self._find_appends(now)
        round_began_at = None if committer.round is None else committer.round.began_at
        starts = (due, round_began_at, self._voted_at, self._probed_at, *self._appends.values())
        self._waits_ms.append((now.mono - min(start for start in starts if start is not None)) // MS)
        self.is_slow = self.slow_checks >= (1 if self.is_slow else SLOW_CHECKS_MIN)
        self._probe(has_slow_peer or self.slow_checks > 0, now, out)

    def _probe(self, is_suspected: bool, now: Now, out: Out) -> None:
        """Begin a probe if one is due. Only probes can show that a slow disk has recovered."""
        committer = self._broker.store.committer
        activity = (committer.rounds, committer.unscanned)
        self._idle_checks = self._idle_checks + 1 if activity == self._activity else 0
        self._activity = activity
        is_due = self._idle_checks > 1 and (is_suspected or self._idle_checks % IDLE_CHECKS == 0)
        if (is_due or self.is_slow) and self._probed_at is None and not committer.refusal:
            self._probed_at = now.mono
            committer.watermarks.rewrite(out)

    def _find_appends(self, now: Now) -> None:
        """Look for appends in flight: where the last check has found some, and in the next portion of all logs."""
        open_logs = self._broker.store.logs
        if not self._unvisited:
            self._unvisited = list(open_logs.values())
        logs = [log for log, _ in self._appends][:LOGS_PER_CHECK] + self._unvisited[-LOGS_PER_CHECK:]
        del self._unvisited[-LOGS_PER_CHECK:]
        self._appends = {
            (log, log.written): self._appends.get((log, log.written), now.mono)
            for log in logs
            if log.written < log.end and not log.quarantined and open_logs.get(log.name) is log
        }
