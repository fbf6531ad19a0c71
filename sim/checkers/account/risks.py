"""This module names the logs that a fault beyond the budget, or an act of the operator, has put at risk.

The checks of single steps and of the clients' history cannot wait for the account at the end of the run. They accept a
loss in these logs, and in no others. The risk ends when all replicas of the log agree again. From then on, it excuses
only the offsets that the log has had until then.

Invariant: a log is named for damage on a disk, for the loss of its last copy, for an election in the committed
metadata, or for a difference between that metadata and the one of a recovered quorum.
"""

from collections import defaultdict
from collections.abc import Callable

from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.controller.state.jumps import EPOCH_JUMP
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.coordinator.routing import shard_of
from odradek.core.log.store import log_name, partition_of
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.types import NO_OFFSET, TopicPartition
from odradek.sim.checkers.model import NamedPartition


class LogSet:
    """This is a set of log names that can also stand for all logs, including future ones."""

    def __init__(self) -> None:
        self.names: set[str] = set()
        self.has_all = False

    def __contains__(self, log: object) -> bool:
        return self.has_all or log in self.names


class Risks:
    """This class holds the logs at risk in one cluster, including those of internal topics."""

    def __init__(self) -> None:
        self.are_accepted = True
        """Whether a fault can excuse a loss at all. It cannot in a run in which only one machine misbehaves."""
        self.damaged = LogSet()
        """The logs that depend on a damaged file. Clients may miss their records, at least until a repair."""
        self.incomplete = LogSet()
        """The logs of which a replica may lead although it lacks committed records."""
        self._lost_below: dict[str, int] = {}
        """For each log whose risk has ended, the end of the offsets that it may have lost."""
        self.damaged_tails: set[tuple[str, int]] = set()
        """The replicas, by log and node id, that a recovery may have truncated at damaged bytes."""
        self.nodes_with_bad_journals: set[int] = set()
        """The ids of the nodes whose commit journal a fault may have damaged. Such a node cannot prove that its logs
        are complete, so its replicas may no longer be eligible to lead."""
        self.has_outage = False
        """Whether whole nodes may be out of service, after a fault of their journals or metadata or a recovery of the
        quorum. That explains a request that fails, but no missing record."""
        self._forgotten_topics: set[str] = set()
        """The names of the topics that a recovered quorum did not know."""
        self.logs: defaultdict[NamedPartition, set[str]] = defaultdict(set)
        """The logs that each partition has had. There are several if its topic was created again."""
        self._known: set[tuple[bytes, int]] = set()
        """The topic id and the index of each log in `logs`."""
        self._operator_takes_risks = False
        self._unclean_epochs: dict[str, int] = {}
        """By log, the leader epoch of its last unclean election."""
        self.on_all_groups_lost: Callable[[], None] = lambda: None
        """This is called when `__consumer_offsets` is created again, after the operator has recovered the quorum from
        metadata that lacks it."""
        self._offsets_topic_ids: set[bytes] = set()
        self._offsets_logs: list[str] = []
        """The logs of `__consumer_offsets`, in the order of its partitions."""

    def affect(self, log: str, offset: int = NO_OFFSET) -> bool:
        """Return whether clients may miss the record at this offset of a log, or without an offset any record."""
        is_at_risk = log in self.damaged or log in self.incomplete
        return self.are_accepted and (is_at_risk or offset < self._lost_below.get(log, NO_OFFSET))

    def affect_partition(self, name: NamedPartition, offset: int = NO_OFFSET) -> bool:
        """Return the same as `affect`, for any log that a partition has had."""
        return self.damaged.has_all or any(self.affect(log, offset) for log in self.logs[name])

    def affect_metadata(self) -> bool:
        """Return whether the metadata was damaged, or the operator has done what may replace it."""
        return self.damaged.has_all or METADATA_LOG in self.incomplete or self._operator_takes_risks

    def end(self, log: str, end_offset: int) -> None:
        """End the risk of a log whose replicas agree again, and that has never reached beyond `end_offset`."""
        self.damaged.names.discard(log)
        self.incomplete.names.discard(log)
        self._lost_below[log] = end_offset

    def may_forget_topic(self, name: str) -> bool:
        """Return whether the cluster may have lost the creation of this topic."""
        return self.damaged.has_all or name in self._forgotten_topics

    def offsets_partition(self, group: str) -> int | None:
        """Return the partition of `__consumer_offsets` that stores a group, or None if that topic is not known."""
        return shard_of(group, len(self._offsets_logs)) if self._offsets_logs else None

    def affect_group(self, group: str) -> bool:
        """Return whether the log that stores the offsets of this group is at risk."""
        index = self.offsets_partition(group)
        return self.affect("" if index is None else self._offsets_logs[index])

    def damage_in(self, folder: str) -> None:
        """Record damage in a folder. All logs depend on the metadata. `exposure` names those that depend on a file
        outside of the logs, such as the commit journal."""
        if not self.are_accepted:
            return
        self.damaged.names.add(folder)
        self.damaged.has_all |= folder == METADATA_LOG
        self.has_outage |= folder == METADATA_LOG or partition_of(folder) is None

    def quorum_recovered(self, newest: Image, recovered: Image) -> None:
        """Record that the metadata `recovered` replaces `newest`. A recovery marks every partition as if it had an
        unclean election, but only those with outdated metadata can lose records."""
        self.has_outage = True
        self.incomplete.has_all |= self.damaged.has_all  # After damage, `newest` may itself lack decisions.
        self._forgotten_topics.update(newest.topics.keys() - recovered.topics.keys())
        for topic, index, _ in (*newest.partitions(), *recovered.partitions()):
            key = TopicPartition(topic.topic_id, index)
            if _is_outdated(key, newest, recovered):
                self.incomplete.names.add(log_name(key))
        for topic, index, state in recovered.partitions():
            self._unclean_epochs[log_name(TopicPartition(topic.topic_id, index))] = state.leader_epoch + EPOCH_JUMP

    def operator_took_risk(self) -> None:
        """Record that the operator has replaced a disk or has requested unclean elections. That puts a log at risk
        only when an unclean election follows for it, or when its last copy is lost."""
        self._operator_takes_risks = True

    def last_copy_lost(self, log: str) -> None:
        """Record that after the loss of a disk, no replica of a log has all its committed records. If the operator has
        caused that, any leader lacks them, whether or not the metadata calls its election unclean."""
        if self._operator_takes_risks:
            self.incomplete.names.add(log)

    def learn(self, image: Image) -> None:
        """Take the newest committed metadata."""
        offsets = image.topics.get(OFFSETS_TOPIC)
        if offsets is not None and offsets.topic_id not in self._offsets_topic_ids:
            if self._offsets_topic_ids and OFFSETS_TOPIC in self._forgotten_topics:
                self.on_all_groups_lost()
            self._offsets_topic_ids.add(offsets.topic_id)
        if offsets is not None and not self._offsets_logs:
            indexes = range(len(offsets.partitions))
            self._offsets_logs = [log_name(TopicPartition(offsets.topic_id, index)) for index in indexes]
        for topic, index, state in image.partitions():
            if state.unclean_epoch < 0 and (topic.topic_id, index) in self._known:
                continue
            log = log_name(TopicPartition(topic.topic_id, index))
            self._known.add((topic.topic_id, index))
            self.logs[topic.name, index].add(log)
            if state.unclean_epoch > self._unclean_epochs.get(log, -1):
                self._unclean_epochs[log] = state.unclean_epoch
                self._elected_uncleanly(log, state)

    def _elected_uncleanly(self, log: str, state: PartitionImage) -> None:
        elected = state.isr or state.last_known_elr  # The same commit may have fenced the new leader.
        if self._operator_takes_risks or any((log, node) in self.damaged_tails for node in elected):
            self.incomplete.names.add(log)
        elif not self.nodes_with_bad_journals.isdisjoint(state.replicas):
            self.damaged.names.add(log)


def _is_outdated(key: TopicPartition, newest: Image, recovered: Image) -> bool:
    """Return whether recovered metadata lacks a partition or one of its uploads, has a deleted partition, or relies on
    a replica that may have fallen behind."""
    actual = newest.partition(key)
    assumed = recovered.partition(key)
    if actual is None or assumed is None or newest.tiers.get(key) != recovered.tiers.get(key):
        return True
    return not {*assumed.isr, *assumed.elr} <= {*actual.isr, *actual.elr}
