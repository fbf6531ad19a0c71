"""This module holds the erasures of one broker: the partitions that it watches, and their reports."""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.controller.state.erasure_records import NO_ERASURES
from odradek.core.features.erasure.controller import REPORTS_MAX
from odradek.core.features.erasure.ports import ErasureServices
from odradek.core.features.erasure.stamps import Stamps
from odradek.core.features.erasure.thinning import REVIEW_MS, WAITS_FOR_WORKER
from odradek.core.features.erasure.watch import ErasureWatch
from odradek.core.features.reviews import REVIEW_WORK, PartitionReviews
from odradek.core.log.partition.log import Log
from odradek.core.types import Now, TopicPartition
from odradek.core.wire.erasure import AlterErasuresRequest, ErasureReport

REQUEST_TIMEOUT_MS: Final = 10_000
REPORT_LABEL: Final = "erasure"
"""Labels each report, so that the simulator can compare it with the action `Report` of `specs/Erasure.tla`."""


class Erasures(PartitionReviews[ErasureServices, ErasureWatch, ErasureReport]):
    """The part of a broker that carries out the erasures in the metadata, and reports when they are complete here."""

    def __init__(self, broker: ErasureServices) -> None:
        super().__init__(broker)
        self.stamps = Stamps(broker, self._review_soon)
        self._waiting_for_worker: dict[TopicPartition, None] = {}

    def watch(self, partition: TopicPartition, now: Now) -> ErasureWatch:
        """Begin to watch a partition unless it is watched already, schedule its review, and return its watch."""
        if partition not in self.watches:
            self.watches[partition] = ErasureWatch(self._broker, partition, self.stamps)
        self._review_soon([partition], now)
        return self.watches[partition]

    def mark(self, partition: TopicPartition, log: Log, now: Now) -> None:
        """Prepare the log of a replica that is about to become a leader or a follower (see `ErasureWatch.mark`)."""
        erasures = self._broker.metadata.image.erasures[partition]
        if erasures.is_pending or self.stamps.of(partition) < erasures.confirmed or partition in self.watches:
            self.watch(partition, now).mark(log)

    @property
    def _interval_ms(self) -> int:
        return REVIEW_MS

    def _review(self, partition: TopicPartition, now: Now, out: Out) -> int:
        broker, watch = self._broker, self.watches.get(partition)
        self._reports.pop(partition, None)
        if watch is None or not broker.ready or broker.store.committer.refusal:
            self._waiting_for_worker.pop(partition, None)
            return 1
        if (report := watch.review(now, out)) is not None:
            self._reports[partition] = report
            out.label(REPORT_LABEL, "Report", partition, report, self.stamps.of(partition))
        image = broker.metadata.image
        erasures = image.erasures.get(partition, NO_ERASURES)
        if watch.obstacle is None and (image.partition(partition) is None or not erasures.is_pending):
            del self.watches[partition]
        if watch.obstacle is WAITS_FOR_WORKER:
            self._waiting_for_worker[partition] = None
        else:
            self._waiting_for_worker.pop(partition, None)
        if broker.compaction_enabled and erasures.is_pending:
            broker.open_cleaner().before_next_pass = self._take_worker
        return (
            REVIEW_WORK + len(erasures.pending.ranges) + (0 if broker.trash is None else len(broker.trash.entries) // 8)
        )

    def _take_worker(self, last: TopicPartition | None, now: Now, out: Out) -> None:
        """Give the cleaner's worker to the erasure that has waited longest. The cleaner calls this before its next
        pass; `last` is the partition of its previous one. Erasures go before compaction, because a person waits for
        them."""
        if last in self.watches:
            self._review_soon([last], now)
        for partition in list(self._waiting_for_worker):
            if self._broker.open_cleaner().running is not None:
                return
            self._review(partition, now, out)

    def _reviewed(self, now: Now, out: Out) -> None:
        self.stamps.write(out)
        super()._reviewed(now, out)

    def _send_reports(self, now: Now, out: Out) -> None:
        broker, reports = self._broker, self._take_reports(REPORTS_MAX)
        request = AlterErasuresRequest(broker_id=broker.config.node_id, broker_epoch=broker.epoch, reports=reports)
        broker.controllers.send_request(request, REQUEST_TIMEOUT_MS, self, now, out)
