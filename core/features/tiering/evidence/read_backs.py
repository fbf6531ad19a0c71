"""This module keeps the progress of reading uploaded records back from the bucket, and decides which partition is next.

Before records leave a disk, a broker verifies their copy in the bucket by reading it. A *read-back* is that reading for
one range of a partition's records and one `Purpose`. Whatever waits for it requests it again and again, until it is
complete. A read-back is idle, queued, or running. Each attempt is a `ReadBackAttempt` (`inspections.py`), which keeps
its slot until it has read all that was wanted when it began, or until a request fails.

Each purpose has its own queue and its own downloads, so a large reassignment never delays local retention.

What was read expires if the read-back stays idle for too long (`idle_ns`), because the bucket may have lost it since.

Invariant: the time that a read-back waits for its slot does not count as idle, unless it is withdrawn meanwhile.
"""

from __future__ import annotations

from collections import OrderedDict
from enum import Enum
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.base.offset_ranges import OffsetInterval
from odradek.core.features.tiering.bucket.bucket_health import FAILING_MS
from odradek.core.features.tiering.caching.downloads import RETRY_MS, DownloadQueue
from odradek.core.features.tiering.evidence.inspections import ReadBackAttempt
from odradek.core.types import MS, Instant, Now, Offset

if TYPE_CHECKING:
    from odradek.core.features.tiering.evidence.evidence import BucketChecks, ReplicaEvidence

LARGE_AT_ONCE: Final = 4
"""How many large read-backs of one purpose run at a time."""

SMALL_AT_ONCE: Final = 16
"""How many small read-backs of one purpose run at a time. A read-back is small if it has at most `tier_downloads`
chunks, so that its time is that of a few round trips, and not that of its bytes."""

RETAIN_MS: Final = 1000
"""While a log is read back for local retention, the segments that were read are deleted at this interval."""


class Purpose(Enum):
    """What waits for a read-back. The values are part of the report for `odradek cluster health`."""

    EMPTYING = "emptying"
    """A replica must empty its log, because that is damaged or ends before the uploaded records do."""
    RETENTION = "retention"
    """Local retention wants to delete segments."""
    MOVE = "move"
    """A reassignment will delete other brokers' copies of records that this replica does not have on its disk."""
    MOVED_AWAY = "moved-away"
    """The partition has moved away, and this broker wants to discard its log."""


class ReadBack:
    """The progress of reading the uploaded records of one partition for one purpose."""

    def __init__(self, evidence: ReplicaEvidence, purpose: Purpose) -> None:
        self.evidence = evidence
        self.purpose = purpose
        self.queue = evidence.checks.read_back_queues[purpose]
        self.read = OffsetInterval(0, 0)
        """The offsets that were read with the right checksums."""
        self.wanted: Offset = 0
        """The offset before which the records must be read; 0 if nothing waits for them."""
        self.is_requested = False
        """Whether `request` was called since `ReplicaEvidence` last looked whether anything still waits."""
        self.waiting_since: Instant | None = None
        """Since when the wanted records have been waited for. None once they are read, and for local retention also
        once those that were wanted at the start of an attempt are."""
        self.failure = ""
        """Why the last attempt has failed without reading anything; empty if it has not."""
        self._failing_since: Instant = 0
        self._failed_at: Instant = 0
        self._advanced_at: Instant = 0
        """When `read` last grew, plus the time that was spent in the queue since then."""
        self._queued_at: Instant | None = None
        self._is_running = False

    @property
    def next(self) -> Offset:
        """The next offset to read. Those before the partition's log start need no reading, because retention or
        DeleteRecords has deleted them for all replicas."""
        return max(self.read.end, self.evidence.tier.start)

    @property
    def is_idle(self) -> bool:
        return self._queued_at is None and not self._is_running

    @property
    def can_advance(self) -> bool:
        """Whether wanted records are left, and reading them is of use. Local retention gains from the records before a
        known loss. The other purposes need every record, so they wait until the loss is repaired."""
        if not self.evidence.is_current or not self.evidence.tier.manifest:
            return False
        needed_end = self.next + 1 if self.purpose is Purpose.RETENTION else self.wanted
        is_left = self.next < min(self.wanted, self.evidence.tier.end)
        return is_left and self.evidence.losses.first_lost(self.next, needed_end) is None

    @property
    def is_failure_lasting(self) -> bool:
        """Whether all attempts have failed for `FAILING_MS`."""
        return bool(self.failure) and self._failed_at - self._failing_since >= FAILING_MS * MS

    def covers(self, first: Offset, end: Offset) -> bool:
        """Return whether the records from `first` to before `end` were read."""
        return self.read.first <= first and end <= self.next

    def idle_ns(self, now: Now) -> int:
        """Return for how long an idle read-back has not advanced, apart from its time in the queue; 0 for any other."""
        return now.mono - self._advanced_at if self.is_idle else 0

    def restart(self, first: Offset, now: Now) -> None:
        """Forget what was read, and begin again at the offset `first`."""
        self.read = OffsetInterval(first, first)
        self.wanted = 0
        self._advanced_at = now.mono
        if self._queued_at is not None:
            self._queued_at = now.mono

    def request(self, end: Offset, now: Now) -> None:
        """Have the records before `end` read, as far as they are not read yet."""
        self.wanted = end
        self.is_requested = True
        if self.next >= end:
            self.waiting_since = None
            return
        if self.waiting_since is None:
            self.waiting_since = now.mono
        if self.is_idle and self.can_advance and (not self.failure or now.mono - self._failed_at >= RETRY_MS * MS):
            self._enqueue(now, is_first=bool(self.failure) and not self.is_failure_lasting)

    def withdraw(self) -> None:
        """Leave the queue, because nothing waits for the records any more. An attempt ends at its next step."""
        self.wanted = 0
        self.waiting_since = None
        self.failure = ""
        self._queued_at = None
        self.queue.remove(self)

    def _enqueue(self, now: Now, is_first: bool) -> None:
        self._queued_at = now.mono
        self.queue.add(self, is_first)

    def dequeued(self, now: Now) -> ReadBackAttempt | None:
        """Return the attempt that runs in the slot which has become free, or None if it is not needed any more."""
        assert self._queued_at is not None
        self._advanced_at += now.mono - self._queued_at
        self._queued_at = None
        self._is_running = self.can_advance
        return ReadBackAttempt(self) if self._is_running else None

    def advance(self, end: Offset, now: Now) -> None:
        """Record that the records from `next` to before `end` were read with the right checksums."""
        self.read = self.read._replace(end=end)
        self._advanced_at = now.mono
        self.failure = ""
        timers = self.evidence.checks.broker.timers
        if self.purpose is Purpose.RETENTION and self.evidence not in timers:
            timers.set(self.evidence, now.mono + RETAIN_MS * MS)

    def attempt_ended(self, attempt: ReadBackAttempt, now: Now, out: Out) -> None:
        """Free the slot of an attempt. If it has advanced and records are left, the read-back is the next to go on.

        Only local retention goes to the back of the queue for the records that were requested after the attempt began,
        because a busy partition would otherwise keep its slot for ever.
        """
        self._is_running = False
        self.queue.free_slot(self)
        if not self.evidence.is_current:
            return
        has_reached_retention_goal = self.purpose is Purpose.RETENTION and self.next >= attempt.goal
        if has_reached_retention_goal or self.next >= self.wanted:
            self.waiting_since = None
        if attempt.has_advanced and self.can_advance:
            self._enqueue(now, is_first=not has_reached_retention_goal)
        elif attempt.failure and self.wanted:
            self._failing_since = self._failing_since if self.failure else now.mono
            self.failure = attempt.failure
            self._failed_at = now.mono
        self.evidence.forget_deleted(out)
        if self.purpose in (Purpose.RETENTION, Purpose.EMPTYING):
            self.evidence.checks.broker.timers.set(self.evidence, now.mono)


class Lane:
    """The read-backs of one purpose and one size that wait or run."""

    def __init__(self, slots: int) -> None:
        self.slots = slots
        self.waiting: OrderedDict[ReadBack, None] = OrderedDict()
        self.running: set[ReadBack] = set()


class ReadBackQueue:
    """The read-backs of one purpose on one broker. They run in the order of their requests, and the small ones do not
    wait for the large ones."""

    def __init__(self, checks: BucketChecks) -> None:
        self._checks = checks
        self._small = Lane(SMALL_AT_ONCE)
        self._large = Lane(LARGE_AT_ONCE)
        read_ahead_slots = LARGE_AT_ONCE * checks.broker.limits.tier_downloads
        needed = SMALL_AT_ONCE + LARGE_AT_ONCE
        self.downloads = DownloadQueue(checks.broker, checks.store_requests, read_ahead_slots + needed, reserved=needed)
        """The downloads of all attempts. One slot is reserved for each, so that requests which hang for one partition
        do not stop the others."""

    def _lane_for(self, read_back: ReadBack) -> Lane:
        """Return the lane for the size of a read-back, which is estimated from its share of the uploaded offsets."""
        limits, tier = self._checks.broker.limits, read_back.evidence.tier
        chunks_of_tier = max(tier.segments, tier.size // limits.tier_chunk_bytes)
        chunks = chunks_of_tier * (read_back.wanted - read_back.next) // max(1, tier.end - tier.start)
        return self._small if chunks <= limits.tier_downloads else self._large

    def add(self, read_back: ReadBack, is_first: bool) -> None:
        """Let a read-back wait for a slot: before all others with `is_first`, and otherwise after them."""
        waiting = self._lane_for(read_back).waiting
        waiting[read_back] = None
        waiting.move_to_end(read_back, last=not is_first)
        self._checks.schedule()

    def remove(self, read_back: ReadBack) -> None:
        """Remove a read-back from those that wait, if it is among them."""
        self._small.waiting.pop(read_back, None)
        self._large.waiting.pop(read_back, None)

    def free_slot(self, read_back: ReadBack) -> None:
        self._small.running.discard(read_back)
        self._large.running.discard(read_back)
        self._checks.schedule()

    def fill_slots(self, now: Now, out: Out) -> None:
        """Begin the read-backs that have waited longest, as far as slots are free."""
        for lane in (self._small, self._large):
            while lane.waiting and len(lane.running) < lane.slots:
                read_back, _ = lane.waiting.popitem(last=False)
                if lane is self._small and read_back.can_advance and self._lane_for(read_back) is self._large:
                    self._large.waiting[read_back] = None  # More records have become wanted during the wait.
                elif (attempt := read_back.dequeued(now)) is not None:
                    lane.running.add(read_back)
                    attempt.proceed(now, out)
