"""This module has the loop in which a broker reviews the partitions that a feature watches, and reports on them to the
controller. A *review* looks at one partition's current state, and takes the step that is due. The features `gate` and
`erasure` use it.

Invariant: at most one request with reports is in flight. A report is made again until the metadata shows its effect.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable
from itertools import islice
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.work import CallbackTask, Sweep
from odradek.core.cluster.ports import ClusterServices
from odradek.core.types import MS, Instant, Now, TopicPartition

REVIEW_WORK: Final = 60


class PartitionReviews[Services: ClusterServices, Watch, Report](ABC):
    """The partitions that one feature of a broker watches. Each is reviewed at an interval, and after
    `_review_soon`."""

    def __init__(self, broker: Services) -> None:
        self._broker = broker
        self.watches: dict[TopicPartition, Watch] = {}
        self._due: dict[TopicPartition, None] = {}
        """The partitions whose review does not wait for `_review_all_at`."""
        self._review_all_at: Instant = 0
        self._is_reviewing = False
        self._reports: dict[TopicPartition, Report] = {}
        """The reports that wait for the next request."""
        self._in_flight = False

    @property
    @abstractmethod
    def _interval_ms(self) -> int:
        """The time between two reviews of all watched partitions."""

    @abstractmethod
    def _review(self, partition: TopicPartition, now: Now, out: Out) -> int:
        """Review a partition, which may no longer be watched, and replace its entry in `_reports`. Returns the units of
        work that this has cost."""

    @abstractmethod
    def _send_reports(self, now: Now, out: Out) -> None:
        """Send the controller one request with the result of `_take_reports`. Its response must come to this object."""

    def _take_reports(self, count_max: int) -> tuple[Report, ...]:
        return tuple([self._reports.pop(partition) for partition in list(islice(self._reports, count_max))])

    def _review_soon(self, partitions: Iterable[TopicPartition], now: Now) -> None:
        if not self._due:
            scheduler = self._broker.scheduler
            scheduler.add(self, CallbackTask(scheduler, REVIEW_WORK, self.expire))
        self._due |= dict.fromkeys(partitions)

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: review the partitions that are due, which may take several turns."""
        if self._is_reviewing:
            return
        if not self._broker.ready:
            self._broker.timers.set(self, now.mono + self._interval_ms * MS)
            return
        due, self._due = self._due, {}
        if now.mono >= self._review_all_at:
            self._review_all_at = now.mono + self._interval_ms * MS
            due |= dict.fromkeys(self.watches)
        self._is_reviewing = True
        scheduler = self._broker.scheduler
        scheduler.run(self, Sweep(scheduler, due, self._review, self._reviewed), now, out)

    def _reviewed(self, now: Now, out: Out) -> None:
        self._is_reviewing = False
        if self._due or self.watches:
            self._broker.timers.set(self, now.mono if self._due else self._review_all_at)
        if self._reports and not self._in_flight and self._broker.ready:
            self._in_flight = True
            self._send_reports(now, out)

    def on_response(self, body: object, now: Now, out: Out) -> None:
        """Send the next reports after the response, or the failure of the request. Only the metadata shows what the
        controller has accepted."""
        self._in_flight = False
        if self._reports:
            self._broker.timers.set(self, now.mono)

    on_no_response = on_response
