"""What is true in a `World` for one user: the right answer to each reading, as a list of facts."""

from collections.abc import Iterable
from typing import NamedTuple

from odradek.io.client import TopicPartition
from tests.io.partial.world import CLUSTER, NODES, QUEUE, RETENTION_MS, Fate, Fault, Log, Txn, World

Facts = Iterable[object]
"""Each fact is a value or a tuple of values. Facts are compared as text, and in any order."""


class Perhaps(NamedTuple):
    """A fact that is true, and that a complete result may leave out."""

    fact: object

    def __str__(self) -> str:
        return str(self.fact)


class View(NamedTuple):
    """A user's view of the world. A reading that takes a name gets `topic`, `group` or `txn`.

    A list has only the items that the user may describe. All about a named item is true for every user, so a reading
    that lacks a permission for it must say so.
    """

    world: World
    user: str
    topic: str
    group: str
    txn: str

    def may_describe(self, resource: str) -> bool:
        return self.world.may(self.user, "DESCRIBE", resource)

    # -- topics

    @property
    def topics(self) -> list[str]:
        return [name for name in self.world.topics if self.may_describe(f"TOPIC {name}")]

    @property
    def all_logs(self) -> Iterable[tuple[TopicPartition, Log]]:
        return self.world.logs_of(*self.topics).items()

    @property
    def logs(self) -> Iterable[tuple[TopicPartition, Log]]:
        """The partitions of the named topic."""
        return self.world.logs_of(self.topic).items()

    @property
    def partitions(self) -> list[TopicPartition]:
        return [partition for partition, _ in self.logs]

    def partition_counts(self) -> Facts:
        return [(name, len(self.world.logs_of(name))) for name in self.topics]

    def replicas(self) -> Facts:
        return [(*partition, ",".join(map(str, log.replicas))) for partition, log in self.all_logs]

    def sizes(self) -> Facts:
        return [(name, sum(log.size for log in self.world.logs_of(name).values())) for name in self.topics]

    def replica_sizes(self) -> Facts:
        """As in Kafka, DESCRIBE on the cluster shows the logs of all topics."""
        return [(partition, log.size) for partition, log in self.world.logs.items() for _ in log.replicas]

    def retention_if_allowed(self) -> Facts:
        """Many users may not read settings, and still describe their topics."""
        return [RETENTION_MS] if self.world.may(self.user, "DESCRIBE_CONFIGS", f"TOPIC {self.topic}") else []

    def ends(self) -> Facts:
        return [(*partition, log.end) for partition, log in self.logs]

    def offset_count(self) -> Facts:
        return [sum(log.end - log.start for _, log in self.logs)]

    def committed(self) -> list[int]:
        """The committed records of the named topic, including those behind an open transaction."""
        return [number for _, log in self.logs for number in log.committed]

    def written(self) -> list[int]:
        return [number for _, log in self.logs for number in log.numbers(Fate.COMMITTED, Fate.OPEN, Fate.ABORTED)]

    def written_counts(self) -> Facts:
        counts = {at: len(log.numbers(Fate.COMMITTED, Fate.OPEN, Fate.ABORTED)) for at, log in self.logs}
        return [(*at, count) for at, count in counts.items() if count]

    def replication_verdict(self) -> Facts:
        """The check also fails once a voter of the metadata quorum has been away for a while."""
        factors = [self.world.coordinator_replicas, *(len(log.replicas) for _, log in self.all_logs)]
        if min(factors) < len(NODES):
            return ["failed"]
        is_voter_away = any(fault is not Fault.CUT_FROM_CLIENTS for fault in self.world.faults.values())
        return [Perhaps("passed"), Perhaps("failed")] if is_voter_away else ["passed"]

    def trash(self) -> Facts:
        """Without DESCRIBE on the cluster, the list has only the topics that the user could restore."""
        needed = "DESCRIBE" if self.may_describe(CLUSTER) else "READ"  # No user is denied only DELETE.
        return [name for name in self.world.trash if self.world.may(self.user, needed, f"TOPIC {name}")]

    # -- groups

    @property
    def groups(self) -> list[str]:
        return [name for name in self.world.offsets if self.may_describe(f"GROUP {name}")]

    def listed_groups(self) -> Facts:
        """As in Kafka, DESCRIBE on the cluster lists all groups."""
        queues = [] if self.world.queue is None else [QUEUE]
        return [*(self.world.offsets if self.may_describe(CLUSTER) else self.groups), *queues]

    def shown_groups(self) -> Facts:
        return [name if name in self.groups else Perhaps(name) for name in self.listed_groups() if name != QUEUE]

    def offsets(self, group: str = "") -> dict[TopicPartition, int]:
        offsets = self.world.offsets[group or self.group]
        return {partition: offset for partition, offset in offsets.items() if partition.topic in self.topics}

    def lags(self, group: str = "") -> list[tuple[str, str, int, int, int, int]]:
        """The group, the partition, the committed offset, the end of the log, and the lag."""
        ends = {partition: log.end for partition, log in self.world.logs.items()}
        offsets = self.offsets(group).items()
        return [(group or self.group, *at, offset, ends[at], ends[at] - offset) for at, offset in offsets]

    def all_lags(self) -> Facts:
        return [lag for group in self.groups for lag in self.lags(group)]

    def total_lag(self, group: str = "") -> int:
        return sum(lag for *_, lag in self.lags(group))

    def total_lags(self) -> Facts:
        return [(group, self.total_lag(group)) for group in self.groups if self.offsets(group)]

    def readers(self) -> list[str]:
        """The groups that have an offset in the named topic."""
        return [group for group in self.groups if any(at.topic == self.topic for at in self.world.offsets[group])]

    def queue_starts(self) -> Facts:
        return [(*at, start) for at, start in (self.world.queue or {}).items() if at.topic in self.topics]

    # -- transactions

    @property
    def txns(self) -> dict[str, Txn]:
        return {name: txn for name, txn in self.world.txns.items() if self.may_describe(f"TRANSACTIONAL_ID {name}")}

    def txn_states(self) -> Facts:
        return [(name, txn.state) for name, txn in self.txns.items()]

    def txn_state(self) -> Facts:
        return [(self.txn, self.world.txns[self.txn].state)]

    def open_offsets(self) -> Facts:
        """Where a transaction is open in the named topic."""
        written = [txn.written for txn in self.world.txns.values() if txn.written]
        return [(*partition, offset) for partition, offset in written if partition.topic == self.topic]

    # -- nodes and access

    @property
    def responsive_nodes(self) -> list[int]:
        return [node for node in NODES if self.world.faults.get(node) in (None, Fault.CUT_FROM_NODES)]

    def live_nodes(self, name: str = "{}") -> Facts:
        """A node with a fault may have been fenced."""
        return [Perhaps(name.format(node)) if node in self.world.faults else name.format(node) for node in NODES]

    def is_knowable(self, claim: str) -> Facts:
        """A claim about all partitions of the named topic is founded only if each has a replica that responds."""
        return [claim] if all(set(log.replicas) & set(self.responsive_nodes) for _, log in self.logs) else []

    def denials(self) -> Facts:
        return [resource.split()[1] for _, resource in self.world.denials]
