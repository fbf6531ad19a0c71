"""This module runs the active controller's comparisons of logs, and names the machines that have lost records.

The rules of the elections are in `controller.comparison`. What is observed here decides nothing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from odradek.core.base.disk_faults import HEALED_FAULT_MS, LOST_DISK, TWO_HISTORIES, WENT_BACK
from odradek.core.base.machine import Out
from odradek.core.base.observations import Observed
from odradek.core.controller.brokers.brokers import has_new_disk
from odradek.core.controller.controller import Controller
from odradek.core.controller.partitions.comparison import Logs, ReportedPartitions, compare
from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.controller.state.log_ends import lacking_committed
from odradek.core.errors import Refused
from odradek.core.types import NodeId, Now, TopicPartition
from odradek.core.wire.brokers import BrokerHeartbeatRequest, BrokerRegistrationRequest

if TYPE_CHECKING:
    from odradek.core.metadata.metadata_log import MetadataLog

LOGS_COMPARED: Final = "the logs of replicas were compared"


class LogComparison:
    """This machine handles the reports of logs during one term of the active controller."""

    __slots__ = ("_before_outage", "_claims_intact", "_metadata", "_term_start")

    def __init__(self, metadata: MetadataLog, has_served: bool) -> None:
        """`has_served` is whether this process has served as a broker before the term."""
        self._metadata = metadata
        self._term_start = metadata.log.end
        self._before_outage: Image | None = None
        """The metadata at the beginning of this term, as long as it seems that all brokers were down then. Its ISRs
        show which replicas had everything that the last processes of the brokers knew as committed."""
        self._claims_intact: set[NodeId] = set()
        """The brokers that have registered in this term with the claim that no power cut has shortened their logs."""
        if not has_served and len(metadata.image.brokers) > 1:
            self._before_outage = metadata.image.copy()

    def on_heartbeat(
        self, heartbeat: BrokerHeartbeatRequest, partitions: Sequence[TopicPartition], now: Now, out: Out
    ) -> None:
        """Decide what follows from the reports about `partitions`, after the heartbeat itself was decided."""
        if heartbeat.broker_epoch < self._term_start:
            self._before_outage = None
        controller = self._metadata.controller
        if controller is None or not partitions:
            return
        records, result = controller.decide(compare, ReportedPartitions(partitions, now.mono))
        went_back = dict.fromkeys([*result.went_back, *self._shortened_in_outage(controller, partitions)])
        for node, count in Counter(node for node, _ in went_back).items():
            detail = f"has lost records that other replicas have, in at least {count} of its partitions"
            out.emit(Observed(node, WENT_BACK, detail, HEALED_FAULT_MS))
        for node, count in Counter(node for node, _ in result.in_conflict).items():
            detail = f"and another replica have different committed records, in at least {count} of its partitions"
            out.emit(Observed(node, TWO_HISTORIES, detail, controller.config().broker_session_timeout_ms))
        if records:
            try:
                self._metadata.propose(records, None, now, out)
                out.note(LOGS_COMPARED, partitions=len(records))
            except Refused as refused:  # The brokers repeat their reports.
                out.note("the controller cannot write", level="warning", why=str(refused))

    def on_registration(self, image: Image, request: BrokerRegistrationRequest, out: Out) -> None:
        """Report what the accepted registration of a new process shows about its disk. `image` does not have it yet."""
        node = NodeId(request.broker_id)
        old = image.brokers.get(node)
        if old is None or old.incarnation == request.incarnation_id:
            return
        self._claims_intact &= image.brokers.keys() - {node}
        if request.previous_broker_epoch >= 0:
            self._claims_intact.add(node)
        last_served = image.last_served_epochs.get(node, old.epoch)
        if last_served >= self._term_start:
            self._before_outage = None
        if has_new_disk(image, request):
            out.emit(Observed(node, LOST_DISK, "has lost its disk: it has returned without its logs", HEALED_FAULT_MS))
        elif 0 <= request.previous_broker_epoch < last_served:
            detail = f"has the disk of its broker epoch {request.previous_broker_epoch}, but has run in {last_served}"
            out.emit(Observed(node, WENT_BACK, detail, HEALED_FAULT_MS))

    def _shortened_in_outage(
        self, controller: Controller, partitions: Sequence[TopicPartition]
    ) -> Iterator[tuple[NodeId, TopicPartition]]:
        """Yield the replicas that were in the ISR when the whole cluster went down, and have lost records since. The
        election may take such a replica for one that has merely lagged."""
        image = controller.image
        if self._before_outage is None or controller.log_ends is None:
            return
        for partition in partitions:
            before = self._before_outage.partition(partition)
            state = image.partition(partition)
            if before is None or state is None:
                continue
            logs = controller.log_ends.reports(image, partition, state.replicas)
            if any(log.was_in_sync for log in logs.values()):
                continue
            for node in lacking_committed(logs, state.unclean_epoch):
                was_complete = node in before.isr and node not in state.catching_up
                if was_complete and (node in self._claims_intact or _is_synced(controller, partition)):
                    yield node, partition
            if before.leader in self._claims_intact and _lacks_own_records(logs, before):
                yield before.leader, partition


def _lacks_own_records(logs: Logs, before: PartitionImage) -> bool:
    """Return whether the leader from before the outage lacks records that it has sent to its followers."""
    own = logs.get(before.leader)
    if own is None or own.is_damaged:
        return False
    return any(log.end.last_epoch == before.leader_epoch and log.end.extends(own.end) for log in logs.values())


def _is_synced(controller: Controller, partition: TopicPartition) -> bool:
    """Return whether the partition's durability rules out that a power cut has taken committed records."""
    return controller.topic_config(controller.image.topics_by_id[partition.topic_id].name).durability == "sync"
