"""The inventory reconciles metadata that has gone back in time with the logs that the brokers have.

The in-sync replicas in such metadata may have fallen behind since, and others may have caught up. So a recovery or a
copy keeps all brokers fenced until they have reported their logs (`log_ends`), or a session has passed. One decision
then opens the era, and sets the eligible leader replicas of each partition. `comparison` elects among them as usual.

* The newest reported log is eligible: the one with the latest leader epoch, and then the highest offset.
* If it lacks records that another replica knows as committed, the partition is held for an unclean election.
* If no replica has reported that the metadata has as in sync, the partition waits for one of those.

Invariant: no replica becomes eligible that lacks a record which a reported replica knows as committed.
"""

from collections.abc import Mapping

from odradek.core.controller.partitions.partitions import PartitionChanges, is_undecidable
from odradek.core.controller.state.era import EraStage, era_record
from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.controller.state.log_ends import LogEnds, ReplicaLog, lacking_committed
from odradek.core.controller.state.view import Decision, LogsCompared, View
from odradek.core.types import NodeId, TopicPartition


def absent_brokers(image: Image, log_ends: LogEnds) -> list[NodeId]:
    """Return the registered brokers that have not reported all their replicated logs."""
    absent = {
        node
        for topic, index, state in image.partitions()
        if len(state.replicas) > 1
        for node in state.replicas
        if log_ends.report(image, TopicPartition(topic.topic_id, index), node) is None
    }
    return sorted(absent & image.brokers.keys())


def reconcile(view: View, log_ends: LogEnds) -> Decision[int]:
    """Decide the end of the inventory. The reply is the number of partitions that are held."""
    image = view.image
    changes = PartitionChanges(view)
    held = 0
    for topic, index, state in image.partitions():
        reports = log_ends.reports(image, TopicPartition(topic.topic_id, index), state.replicas)
        intact = {node: log for node, log in reports.items() if not log.is_damaged}
        wanted = _reconciled(state, intact)
        if wanted != state:
            changes.label(topic, index, "Reconcile", frozenset(wanted.elr), LogsCompared(state, intact))
            held += is_undecidable(changes.change(topic, index, wanted, live=()))
    return Decision((*changes.records(), era_record(image.era._replace(stage=EraStage.OPEN))), held)


def _reconciled(state: PartitionImage, logs: Mapping[NodeId, ReplicaLog]) -> PartitionImage:
    """Return the state of a partition whose replicas have reported these intact logs."""
    if not logs or is_undecidable(state):
        return state
    newest_first = sorted(logs, key=lambda node: logs[node].end, reverse=True)
    newest_end = logs[newest_first[0]].end
    if newest_first[0] in lacking_committed(logs, unclean_epoch=0):
        # No replica is known to be complete. An unclean election prefers the one that comes first here.
        ranked = (*newest_first, *(node for node in state.replicas if node not in logs))
        return state._replace(elr=(), catching_up=ranked, empty=())
    in_sync = (*state.elr, *state.last_known_elr)
    if not any(node in logs for node in in_sync):
        # The one that returns is only the last resort, so that a longer log which is running takes its place.
        return state._replace(elr=()) if newest_end.offset else state
    newest = [node for node in logs if logs[node].end == newest_end]
    eligible = tuple([node for node in newest if node in in_sync] or newest)
    catching_up = tuple([node for node in state.catching_up if node not in eligible])
    if set(eligible) == set(state.elr) == set(state.last_known_elr):  # Another order is no reason for a new epoch.
        return state._replace(catching_up=catching_up)
    return state._replace(elr=eligible, last_known_elr=eligible, catching_up=catching_up)
