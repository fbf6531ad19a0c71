"""This module detects a disk that hangs or is very slow.

Each check finds the longest time for which a write is waiting: a group commit, an append, or the vote of the quorum. A
write may also block the whole process, and then the check itself comes late. An idle node makes a write from time to
time, a *probe*: it stores its high watermarks again. While its own disk or that of a peer is under suspicion, it probes
with every check, so that the disks can be compared.

Reads and all other operations in the driver's threads count too. The driver reports the age of the oldest one
(`DiskMeasured`), because only it can tell a wait for the disk from a wait in its own queue, as during a backfill.

A check that comes late cannot distinguish a blocked write from a process that was paused or got no processor time. Such
a node is as useless as one with a slow disk, but its disk is not blamed: the node reports that it *stands still*.

Invariant: one pause of the process, however long, makes at most one check slow.
"""

from collections import deque
from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.events import DiskMeasured
from odradek.core.log.partition.log import Log
from odradek.core.types import MS, Instant, Now, Offset
from odradek.core.watchdog.ports import WatchdogServices

SLOW_MS: Final = 1000
"""A check is slow if it finds an operation that has waited for this long."""
HUNG_MS: Final = 10_000
RECENT_CHECKS: Final = 10
SLOW_CHECKS_MIN: Final = 4
"""A disk counts as slow from when this many of the recent checks were slow, until none of them was."""
IDLE_CHECKS: Final = 7
"""An idle disk is probed after this many checks."""
LOGS_PER_CHECK: Final = 5000
LATE_DIVISOR: Final = 4
"""A check is late if it is made at least `SLOW_MS` divided by this number after its time."""


class DiskCheck(NamedTuple):
    """What one check has found."""

    write_ms: int
    """The longest wait for a write."""
    longest: DiskMeasured
    """The operation of any kind that has waited longest."""
    late_ms: int
    """How long after its time the check was made."""


def slow_disk_detail(wait: DiskMeasured, is_hung: bool) -> str:
    """Return the detail of the fault `slow-disk`, for the operator."""
    operation = f"{wait.operation} of {wait.file}" if wait.file else wait.operation
    return f"has a disk that {'hangs' if is_hung else 'is slow'}: a {operation} waited {wait.waited_ms // 1000} s"


class DiskWatch:
    """The recent checks of one node's disk."""

    __slots__ = (
        "_activity",
        "_appends",
        "_broker",
        "_checks",
        "_idle_checks",
        "_probed_at",
        "_unvisited",
        "_voted_at",
        "is_slow",
        "measured",
        "stands_still",
    )

    def __init__(self, broker: WatchdogServices) -> None:
        self._broker = broker
        self._checks: deque[DiskCheck] = deque(maxlen=RECENT_CHECKS)
        self.measured = DiskMeasured()
        """The driver's latest report."""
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
        self.stands_still = False
        """Whether most of the checks that have made `is_slow` true were late themselves."""

    @property
    def slow_checks(self) -> int:
        return sum(check.longest.waited_ms >= SLOW_MS for check in self._checks)

    @property
    def longest_wait(self) -> DiskMeasured:
        return max((check.longest for check in self._checks), default=DiskMeasured())

    @property
    def longest_pause_ms(self) -> int:
        return max((check.late_ms for check in self._checks), default=0)

    @property
    def is_hung(self) -> bool:
        """Whether any operation has recently waited for `HUNG_MS`, and the last checks show no recovery."""
        return self._show_a_hang([check.longest.waited_ms for check in self._checks])

    @property
    def writes_hang(self) -> bool:
        """Whether `is_hung` holds for the writes alone."""
        return self._show_a_hang([check.write_ms for check in self._checks])

    def _show_a_hang(self, waits_ms: list[int]) -> bool:
        return self.is_slow and max(waits_ms) >= HUNG_MS and max(waits_ms[-3:]) >= SLOW_MS

    def check(self, due: Instant, has_slow_peer: bool, now: Now, out: Out) -> None:
        """Make the check that was due at the time `due`."""
        committer, raft = self._broker.store.committer, self._broker.metadata.raft
        assert raft is not None
        self._voted_at = (
            None if raft.election_store.durable or raft.retry_at is not None else self._voted_at or now.mono
        )
        if not committer.watermarks.is_writing:
            self._probed_at = None
        self._find_appends(now)
        round_began_at = None if committer.round is None else committer.round.began_at
        starts = (due, round_began_at, self._voted_at, self._probed_at, *self._appends.values())
        write_ms = (now.mono - min(start for start in starts if start is not None)) // MS
        longest = max(DiskMeasured(write_ms, "write"), self.measured)
        self._checks.append(DiskCheck(write_ms, longest, late_ms=(now.mono - due) // MS))
        self.is_slow = self.slow_checks >= (1 if self.is_slow else SLOW_CHECKS_MIN)
        if self.slow_checks >= SLOW_CHECKS_MIN:  # The diagnosis does not change while the node recovers.
            slow = [check for check in self._checks if check.longest.waited_ms >= SLOW_MS]
            self.stands_still = 2 * sum(check.late_ms >= SLOW_MS // LATE_DIVISOR for check in slow) > len(slow)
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
