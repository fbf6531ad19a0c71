"""This module monitors whether the uploads of one broker keep up.

A lasting backlog is logged when it begins, every `REMIND_MS` while it lasts, and when it ends.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.work import Sweep
from odradek.core.features.tiering.bucket.bucket_health import BEHIND_MS, REMIND_MS
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.features.tiering.uploading.leader import TierLeader
from odradek.core.log.partition.tier import untiered_bytes
from odradek.core.types import MS, Instant, Now, Offset, TopicPartition

VISIT_WORK: Final = 15

YIELD_SPACE_FACTOR: Final = 10
"""Uploads yield to clients only while the free disk space exceeds the bytes that wait for upload by this factor."""

BEHIND: Final = "uploads to the bucket are behind: records stay on the local disk until they are uploaded"
CAUGHT_UP: Final = "uploads to the bucket have caught up"


class UploadBacklog:
    """A periodic measurement of the records that the leaders on this broker have not uploaded yet."""

    __slots__ = (
        "_broker",
        "_goals",
        "_led",
        "_logged_at",
        "_measured_at",
        "_seen",
        "_usable",
        "bytes",
        "due_bytes",
        "waited_ms",
    )

    def __init__(self, broker: TieringServices, led: Mapping[TopicPartition, TierLeader]) -> None:
        self._broker = broker
        self._led = led
        self.bytes = 0
        """The bytes that were not uploaded at the last measurement."""
        self.due_bytes = 0
        """The bytes not yet uploaded in those partitions where the same upload was already due at the previous
        measurement."""
        self.waited_ms = 0
        """The age of the oldest entry in `_goals`: how long the slowest partition has been trying to upload the records
        that were due then."""
        self._measured_at: Instant = 0
        self._usable = -1
        """The free space at the last measurement; -1 if it was not known."""
        self._goals: dict[TopicPartition, tuple[Instant, Offset]] = {}
        """For each partition that has an upload due: the time at which that was first seen, and the offset up to which
        it must upload to have caught up with that time."""
        self._seen: list[tuple[TopicPartition, int, tuple[Instant, Offset] | None]] = []
        self._logged_at: Instant | None = None

    @property
    def is_behind(self) -> bool:
        """Whether an upload has been due for BEHIND_MS, or the bytes that are due exceed the free disk space."""
        return self.waited_ms >= BEHIND_MS or 0 <= self._broker.disk_space.usable < self.due_bytes

    def may_yield(self, now: Now) -> bool:
        """Return whether uploads may be slowed down for the sake of clients: they are not late, and the disk has ample
        space. The space that was used up since the last measurement counts as waiting for upload too."""
        broker = self._broker
        usable, waited_ms = broker.disk_space.usable, self.waited_ms + (now.mono - self._measured_at) // MS
        has_space = self._usable >= 0 and YIELD_SPACE_FACTOR * (self.bytes + max(0, self._usable - usable)) < usable
        return has_space and waited_ms < broker.config.remote_storage_upload_yield_ms

    def measure(self, now: Now, out: Out) -> None:
        """Begin to measure how much each tiered partition that this broker leads has not uploaded yet. The scheduler
        spreads this work, so the result may come later."""
        scheduler = self._broker.scheduler
        if self not in scheduler.lanes:
            scheduler.run(self, Sweep(scheduler, self._led, self._visit, self._measured), now, out)

    def _visit(self, partition: TopicPartition, now: Now, out: Out) -> int:
        led, goal = self._led.get(partition), self._goals.get(partition)
        if led is None or not led.is_current or led.config.remote_log_copy_disable:
            return 1
        log = led.log
        end = log.start if log.tier is None else log.tier.end
        if goal is None or goal[1] <= end:
            due = led.due(end, now)
            lags = led.config.remote_copy_lag_ms != 0
            goal = (
                None
                if due is None
                else (now.mono, due if lags else max(due, min(log.bases[-1], led.leader.high_watermark)))
            )
        self._seen.append((partition, untiered_bytes(log), goal))
        return VISIT_WORK

    def _measured(self, now: Now, out: Out) -> None:
        seen, self._seen = self._seen, []
        self._measured_at, self._usable = now.mono, self._broker.disk_space.usable
        self.bytes = sum(size for _, size, _ in seen)
        self.due_bytes = sum(size for partition, size, goal in seen if goal and goal == self._goals.get(partition))
        self._goals = {partition: goal for partition, _, goal in seen if goal is not None}
        self.waited_ms = (now.mono - min((since for since, _ in self._goals.values()), default=now.mono)) // MS
        if self.is_behind and (self._logged_at is None or now.mono - self._logged_at >= REMIND_MS * MS):
            self._logged_at = now.mono
            free = self._broker.disk_space.usable
            out.note(BEHIND, level="warning", bytes=self.bytes, for_s=self.waited_ms // 1000, free_bytes=free)
        elif not self.is_behind and self._logged_at is not None:
            self._logged_at = None
            out.note(CAUGHT_UP, level="warning")
