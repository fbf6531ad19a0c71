"""This module lets the controller compare the logs of a partition in which every replica may lack committed records.

Unless a topic has `durability=sync`, replicas acknowledge records before an fsync. Crashes can then empty both the ISR
and the eligible leader replicas (ELR). Kafka elects the last leader, even if a power cut has shortened its log, and the
other replicas truncate theirs. Here each broker reports in its heartbeats the ends of its logs that are outside the
ISR. A live replica whose log extends the last leader's is elected instead. The reports are kept in memory only.

With any durability, all replicas may have lost their disks or reported damage. An unclean election then compares their
logs too, because one of them may have been repaired, and have far more records than the others have copied again.

After a power cut, the brokers of a cluster start at about the same time, and the first one that is ready need not have
the longest log. So the election waits for each replica whose broker is *starting*: it has registered, and is still
fenced. The heartbeat that unfences a broker has its report. `ControllerTasks` ends the wait after
`broker.session.timeout.ms`. An election never waits for a broker that is down, nor if it may be unclean.

Invariant: a replica takes another one's place only if both have reported.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from odradek.core.quorum.image import Image
from odradek.core.types import NodeId, Offset, TopicPartition
from odradek.core.wire.brokers import BrokerHeartbeatRequest, ReportedLogEnd

REPORTED_LOGS_MAX: Final = 1000
"""The most logs that one broker reports."""


class LogEnd(NamedTuple):
    """The end of one replica's log."""

    last_epoch: int
    """The leader epoch of the last record; -1 if the log never had one."""
    offset: Offset

    def extends(self, other: "LogEnd") -> bool:
        """Whether this log reaches further than `other`, and not with records that a later leader has replaced."""
        return self.offset > other.offset and self.last_epoch >= other.last_epoch


class BrokerReport(NamedTuple):
    """The log ends in the latest heartbeat of one broker. They are void when that broker registers again."""

    broker_epoch: int
    logs: dict[TopicPartition, ReportedLogEnd]


class LogEnds:
    """This class holds what the active controller knows of the logs of all brokers.

    The broker in the controller's own process, `own_id`, sends no regular heartbeats. `own_end` reads its logs instead.
    """

    __slots__ = ("_own_end", "_own_id", "_reports")

    def __init__(self, own_id: NodeId, own_end: Callable[[TopicPartition], LogEnd | None]) -> None:
        self._own_id = own_id
        self._own_end = own_end
        self._reports: dict[NodeId, BrokerReport] = {}

    def receive(self, image: Image, heartbeat: BrokerHeartbeatRequest) -> None:
        """Replace the report of a broker, unless the heartbeat is from a process that is no longer registered."""
        node = NodeId(heartbeat.broker_id)
        if not _is_registered(image, node, heartbeat.broker_epoch):
            return
        self._reports.pop(node, None)
        if heartbeat.log_ends:
            # Dropping the reports of unregistered brokers keeps the table bounded.
            self._reports = {known: report for known, report in self._reports.items() if known in image.brokers}
            logs = {
                TopicPartition(bytes(log.topic_id), log.partition_index): log
                for log in heartbeat.log_ends[:REPORTED_LOGS_MAX]
            }
            self._reports[node] = BrokerReport(heartbeat.broker_epoch, logs)

    def longest(self, image: Image, partition: TopicPartition, preferred: NodeId, others: Iterable[NodeId]) -> NodeId:
        """Return a replica among `others` whose log extends that of `preferred`, or else `preferred`. Among several
        such logs, the latest leader epoch wins, and then the highest offset."""
        state = image.partition(partition)
        # The preferred replica's log may have grown since a report from an earlier leader epoch.
        end = None if state is None else self._end(image, partition, preferred, state.leader_epoch)
        if end is None:
            return preferred
        ends = {node: self._end(image, partition, node, since_epoch=0) for node in others}
        longer = {node: other for node, other in ends.items() if other is not None and other.extends(end)}
        return max(longer, key=longer.__getitem__, default=preferred)

    def _end(self, image: Image, partition: TopicPartition, node: NodeId, since_epoch: int) -> LogEnd | None:
        """Return the end of a replica's log, or None if it was not reported in leader epoch `since_epoch` or later."""
        if node == self._own_id:
            return self._own_end(partition)
        report = self._reports.get(node)
        if report is None or not _is_registered(image, node, report.broker_epoch):
            return None
        log = report.logs.get(partition)
        if log is None or log.current_leader_epoch < since_epoch:
            return None
        return LogEnd(log.last_epoch, log.end_offset)


def _is_registered(image: Image, node: NodeId, broker_epoch: int) -> bool:
    return node in image.brokers and image.brokers[node].epoch == broker_epoch
