"""This module names the logs that a fault beyond the budget, or an act of the operator, has put at risk.

The checks of single steps and of the clients' history cannot wait for the account at the end of the run. They accept a
loss in these logs, and in no others.

Invariant: a log is named for damage on a disk, or for an election in the committed metadata.
"""

from odradek.core.coordinator.routing import shard_of
from odradek.core.log.store import log_name, partition_of
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.quorum.image import Image
from odradek.core.quorum.names import OFFSETS_TOPIC
from odradek.core.types import TopicPartition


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
        self.damaged = LogSet()
        """The logs that depend on a damaged file. Clients may miss their records, at least until a repair."""
        self.incomplete = LogSet()
        """The logs of which a replica may lead although it lacks committed records."""
        self.damaged_tails: set[str] = set()
        """The logs that a recovery may have truncated at damaged bytes."""
        self._operator_takes_risks = False
        self._unclean_epochs: dict[str, int] = {}
        """By log, the leader epoch of its last unclean election."""
        self._offsets_logs: list[str] = []
        """The logs of `__consumer_offsets`, in the order of its partitions."""

    def affect(self, log: str) -> bool:
        """Return whether clients may miss records of this log."""
        return log in self.damaged or log in self.incomplete

    def offsets_partition(self, group: str) -> int | None:
        """Return the partition of `__consumer_offsets` that stores a group, or None if that topic is not known."""
        return shard_of(group, len(self._offsets_logs)) if self._offsets_logs else None

    def affect_group(self, group: str) -> bool:
        """Return whether the log that stores the offsets of this group is at risk."""
        index = self.offsets_partition(group)
        return self.affect("" if index is None else self._offsets_logs[index])

    def damage_in(self, folder: str) -> None:
        """Record damage in a folder. All logs depend on the metadata, and on files such as the commit journal."""
        self.damaged.names.add(folder)
        self.damaged.has_all |= folder == METADATA_LOG or partition_of(folder) is None

    def operator_took_risk(self) -> None:
        """Record that the operator has replaced a disk or has requested unclean elections. That puts a log at risk
        only when an unclean election follows for it."""
        self._operator_takes_risks = True

    def learn(self, image: Image) -> None:
        """Take the newest committed metadata."""
        if not self._offsets_logs and (offsets := image.topics.get(OFFSETS_TOPIC)):
            indexes = range(len(offsets.partitions))
            self._offsets_logs = [log_name(TopicPartition(offsets.topic_id, index)) for index in indexes]
        for topic, index, state in image.partitions():
            if state.unclean_epoch < 0:
                continue
            log = log_name(TopicPartition(topic.topic_id, index))
            is_new = self._unclean_epochs.get(log) != state.unclean_epoch
            self._unclean_epochs[log] = state.unclean_epoch
            if is_new and (self._operator_takes_risks or log in self.damaged_tails):
                self.incomplete.names.add(log)
