"""This module detects a disk that hangs or is very slow.

Each check finds the longest time for which a write is waiting: a group commit, an append, or the vote of the quorum. A
write may also block the whole process, and then the check itself comes late. So an idle node writes nothing for this.
Only while its disk counts as slow, it writes a small file, because a node that has given way may have no other writes.

Invariant: one pause of the process, however long, makes at most one check slow.
"""

from collections import deque
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.effects import Remove, Replace
from odradek.core.log.log import Log
from odradek.core.log.tokens import Dropped
from odradek.core.types import MS, FileName, Instant, Now, Offset
from odradek.core.watchdog.ports import WatchdogServices

PROBE_FILE: Final[FileName] = "disk-probe"

SLOW_MS: Final = 1000
"""A check is slow if it finds a write that has waited for this long."""
HUNG_MS: Final = 10_000
RECENT_CHECKS: Final = 10
SLOW_CHECKS_MIN: Final = 4
"""A disk counts as slow from when this many of the recent checks were slow, until none of them was."""
LOGS_PER_CHECK: Final = 5000


class DiskWatch:
    """The recent checks of one node's disk."""

    __slots__ = ("_appends", "_broker", "_probed_at", "_unvisited", "_voted_at", "_waits_ms", "is_slow")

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
        """When the write of `PROBE_FILE` began, while it is in flight."""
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

    def check(self, due: Instant, now: Now, out: Out) -> None:
        """Make the check that was due at the time `due`."""
        committer, raft = self._broker.store.committer, self._broker.metadata.raft
        assert raft is not None
        self._voted_at = None if raft.ballot.durable or raft.retry_at is not None else self._voted_at or now.mono
        self._find_appends(now)
        round_began_at = None if committer.round is None else committer.round.began_at
        starts = (due, round_began_at, self._voted_at, self._probed_at, *self._appends.values())
        self._waits_ms.append((now.mono - min(start for start in starts if start is not None)) // MS)
        self.is_slow = self.slow_checks >= (1 if self.is_slow else SLOW_CHECKS_MIN)
        if self.is_slow and self._probed_at is None and not committer.refusal:
            self._probed_at = now.mono
            out.do(Replace(PROBE_FILE, b"\n", self._broker.expect_write(self)))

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

    def write_done(self, ticket: int, now: Now, out: Out) -> None:
        """Remove `PROBE_FILE`, which has been written (see `FileWriter`)."""
        self._probed_at = None
        out.do(Remove(PROBE_FILE, Dropped("", PROBE_FILE)))

    def write_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """End the probe. A full or failed disk is handled when a log meets it."""
        self._probed_at = None
