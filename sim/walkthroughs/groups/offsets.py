"""This walkthrough compares the committed offsets of groups without members with a model, under random requests.

The model keeps, for each group and partition, the list of all writes. The last write that belongs to no open or aborted
transaction counts. The offset is unstable while a write of an open transaction follows that one.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
    OffsetDeleteResponse,
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages, txn_messages
from odradek.sim.walkthroughs.client import OpenTransaction
from odradek.sim.walkthroughs.groups.client import CLASSIC_METRICS, LONG_MS, PARTITIONS, TOPIC, GroupClient
from odradek.sim.walkthroughs.sandbox import Sandbox

GROUPS: Final = ("alpha", "beta", "gamma", "g" * 256)
SIZES: Final = {TOPIC: len(PARTITIONS), "payments": 3, "absent": 0}
OFFSETS_MAX: Final = 5
METADATA_BYTES_MAX: Final = 4
METADATA: Final = (None, "", "a", "abcd", "éé", "ééa")
TOPIC_IDS_SINCE: Final = 10
OPERATIONS_PER_START: Final = 50


class Write(NamedTuple):
    """A commit. With the default values it is a deletion."""

    offset: int = -1
    leader_epoch: int = -1
    metadata: str = ""
    transaction: OpenTransaction | None = None


Entry = tuple[object, int, int, int, str, int]
"""A partition in an OffsetFetch response: its topic, index, offset, leader epoch, metadata and error."""


class OffsetsRun:
    """Several groups in several shards, the model of their offsets, and the random operations on both."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.rng = sandbox.rng
        settings = {
            "offsets.topic.num.partitions": 2,
            "offset.metadata.max.bytes": METADATA_BYTES_MAX,
            "offsets.retention.check.interval.ms": 500,
        }
        limits = {
            "offsets_per_group": OFFSETS_MAX,
            "shard_work_per_step": self.rng.randint(2, 4),
            "shard_history_min": 12,
        }
        self.client = GroupClient(sandbox, settings, nodes=1, limits=limits)
        self.client.create_topic("payments", SIZES["payments"])
        self.writes: dict[str, dict[NamedPartition, list[Write]]] = {group: {} for group in GROUPS}
        self.first_epoch = 0
        """The leader epoch in which the topic `payments` has begun. A commit with a lower one counts as 0."""
        self.open = [OpenTransaction(self.client, PARTITIONS[0]) for _ in range(2)]

    def _counting(self, group: str, partition: NamedPartition) -> Write:
        writes = self.writes[group].get(partition, [])
        return next((write for write in reversed(writes) if write.transaction not in self.open), Write())

    def _committed(self, group: str) -> list[NamedPartition]:
        return [partition for partition in self.writes[group] if self._counting(group, partition).offset >= 0]

    def _unstable(self, group: str) -> list[NamedPartition]:
        return [
            partition
            for partition, writes in self.writes[group].items()
            if writes and writes[-1].transaction in self.open
        ]

    def _exists(self, group: str) -> bool:
        return bool(self._committed(group) or self._unstable(group))

    def _draw_partitions(self) -> dict[str, list[int]]:
        """Draw the indexes of some partitions by topic. They may repeat, and need not exist."""
        topics = self.rng.sample(list(SIZES), self.rng.randint(1, 3))
        return {topic: self.rng.choices(range(-1, SIZES[topic] + 1), k=self.rng.randint(1, 4)) for topic in topics}

    def _topic_field(self, topic: str, version: int) -> dict[str, Any]:
        """Return the field by which this version of a message names a topic."""
        if version < TOPIC_IDS_SINCE:
            return {"name": topic}
        return {"topic_id": self.client.cluster.image.topics[topic].topic_id if SIZES[topic] else b"an unknown topic"}

    def _write(self, group: str, partition: NamedPartition, write: Write) -> ErrorCode:
        """Apply the commit of one partition to the model, and return its error."""
        if partition[1] not in range(SIZES[partition[0]]):
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if partition[0] == "payments" and 0 <= write.leader_epoch < self.first_epoch:
            write = Write(0)
        if len(write.metadata.encode("utf-16-le")) // 2 > METADATA_BYTES_MAX:
            return ErrorCode.OFFSET_METADATA_TOO_LARGE
        if partition not in self._committed(group) and len(self._committed(group)) >= OFFSETS_MAX:
            return ErrorCode.POLICY_VIOLATION
        self.writes[group].setdefault(partition, []).append(write)
        return ErrorCode.NONE

    def commit(self, group: str) -> None:
        rng = self.rng
        version = rng.choice((2, 4, 5, 6, 8, 9, 10, 10))
        topics, results = [], []
        for topic, indexes in self._draw_partitions().items():
            entries, errors = [], []
            for index in indexes:
                metadata = rng.choice(METADATA)
                write = Write(rng.randrange(1000), rng.randrange(9) if version >= 6 else -1, metadata or "")
                entries.append(
                    OffsetCommitRequestPartition(
                        partition_index=index,
                        committed_offset=write.offset,
                        committed_leader_epoch=write.leader_epoch,
                        committed_metadata=metadata,
                    )
                )
                has_unknown_id = version >= TOPIC_IDS_SINCE and not SIZES[topic]
                error = ErrorCode.UNKNOWN_TOPIC_ID if has_unknown_id else self._write(group, (topic, index), write)
                errors.append(OffsetCommitResponsePartition(partition_index=index, error_code=error))
            topics.append(OffsetCommitRequestTopic(partitions=tuple(entries), **self._topic_field(topic, version)))
            results.append(OffsetCommitResponseTopic(partitions=tuple(errors), **self._topic_field(topic, version)))
        retention_ms = rng.choice((-1, LONG_MS, 2**63 - 1)) if version <= 4 else -1
        request = OffsetCommitRequest(group_id=group, retention_time_ms=retention_ms, topics=tuple(topics))
        self.sandbox.expect(
            f"the response to OffsetCommit {version}", list(self.client.call(request, version).topics), results
        )

    def commit_in_transaction(self, group: str) -> None:
        transaction = self.rng.choice(self.open)
        partition = (self.rng.choice((TOPIC, "payments")), self.rng.randrange(2))
        offset = self.rng.randrange(1000)
        request = txn_messages.commit(transaction.producer, messages.Membership(group, "", -1), {partition: offset})
        request.topics[0].partitions[0].committed_metadata = "txn"
        error = self._write(group, partition, Write(offset, -1, "txn", transaction))
        self.client.check(request, error.name if error else "")

    def end_transaction(self, _: str) -> None:
        transaction = self.open.pop(self.rng.randrange(2))
        commits = self.sandbox.happens(0.6)
        transaction.end(commit=commits)
        for writes in [writes for by_partition in self.writes.values() for writes in by_partition.values()]:
            writes[:] = [write for write in writes if commits or write.transaction is not transaction]
        self.open.append(OpenTransaction(self.client, PARTITIONS[0]))

    def fetch(self, group: str) -> None:
        version = self.rng.choice((1, 2, 5, 7, 8, 9, 10, 10))
        stable = version >= 7 and self.sandbox.happens()
        wanted = self._draw_partitions() if version < 2 or self.sandbox.happens(0.4) else None
        request = OffsetFetchRequest(require_stable=stable)
        groups = [group]
        if version < 8:
            request.group_id = group
            flat = tuple(
                OffsetFetchRequestTopic(name=topic, partition_indexes=tuple(indexes))
                for topic, indexes in (wanted or {}).items()
            )
            request.topics = flat or None
            results = [self.client.call(request, version)]
        else:
            groups = self.rng.sample(GROUPS, self.rng.randint(0, len(GROUPS)))
            topics = tuple(
                OffsetFetchRequestTopics(partition_indexes=tuple(indexes), **self._topic_field(topic, version))
                for topic, indexes in (wanted or {}).items()
            )
            request.groups = tuple(OffsetFetchRequestGroup(group_id=name, topics=topics or None) for name in groups)
            results = self.client.call(request, version).groups
            self.sandbox.expect("the groups of OffsetFetch", [result.group_id for result in results], groups)
        for name, result in zip(groups, results, strict=True):
            actual = [
                (
                    topic.name or bytes(topic.topic_id),
                    entry.partition_index,
                    entry.committed_offset,
                    entry.committed_leader_epoch,
                    entry.metadata,
                    entry.error_code,
                )
                for topic in result.topics
                for entry in topic.partitions
            ]
            promised = sorted(self._entries(name, wanted, version, stable))
            self.sandbox.expect(
                f"the response to OffsetFetch {version}", [result.error_code, *sorted(actual)], [0, *promised]
            )

    def _entries(self, group: str, wanted: dict[str, list[int]] | None, version: int, stable: bool) -> Iterator[Entry]:
        unstable = self._unstable(group) if stable else []
        named = [(topic, index) for topic, indexes in (wanted or {}).items() for index in indexes]
        for topic, index in named or sorted({*self._committed(group), *unstable}):
            error = ErrorCode.UNSTABLE_OFFSET_COMMIT if (topic, index) in unstable else ErrorCode.NONE
            if version >= TOPIC_IDS_SINCE and not SIZES[topic]:
                error = ErrorCode.UNKNOWN_TOPIC_ID
            write = Write() if error else self._counting(group, (topic, index))
            (topic_key,) = self._topic_field(topic, version).values()
            yield topic_key, index, write.offset, write.leader_epoch if version >= 5 else -1, write.metadata, error

    def delete_offsets(self, group: str) -> None:
        wanted = self._draw_partitions()
        topics = tuple(
            OffsetDeleteRequestTopic(
                name=topic, partitions=tuple(OffsetDeleteRequestPartition(partition_index=index) for index in indexes)
            )
            for topic, indexes in wanted.items()
        )
        response = self.client.call(OffsetDeleteRequest(group_id=group, topics=topics))
        if not self._exists(group):
            self.sandbox.expect(
                "the response to OffsetDelete", response, OffsetDeleteResponse(error_code=ErrorCode.GROUP_ID_NOT_FOUND)
            )
            return
        promised = []
        for topic, indexes in wanted.items():
            for index in indexes:
                self.writes[group].pop((topic, index), None)
                promised.append(
                    (topic, index, 0 if index in range(SIZES[topic]) else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
                )
        actual = [
            (topic.name, entry.partition_index, entry.error_code)
            for topic in response.topics
            for entry in topic.partitions
        ]
        self.sandbox.expect("the response to OffsetDelete", actual, promised)

    def delete_groups(self, _: str) -> None:
        groups = self.rng.choices(GROUPS, k=self.rng.randint(0, 3))
        results = self.client.call(DeleteGroupsRequest(groups_names=tuple(groups))).results
        promised = {group: 0 if self._exists(group) else ErrorCode.GROUP_ID_NOT_FOUND for group in groups}
        self.sandbox.expect(
            "the response to DeleteGroups",
            [(result.group_id, result.error_code) for result in results],
            list(promised.items()),
        )
        for group in groups:
            self.writes[group].clear()

    def recreate_topic(self, _: str) -> None:
        """The groups that had an offset in the topic begin at 0. These offsets are checked, and then deleted."""
        self.client.delete_topic("payments")
        self.client.create_topic("payments", SIZES["payments"])
        self.first_epoch = self.client.cluster.image.topics["payments"].partitions[0].leader_epoch
        indexes = range(SIZES["payments"])
        partitions = tuple(OffsetDeleteRequestPartition(partition_index=index) for index in indexes)
        for group, writes in self.writes.items():
            first = 0 if any(topic == "payments" for topic, _ in self._committed(group)) else -1
            self.sandbox.expect("the offset in a recreated topic", self.client.committed(group, ("payments", 1)), first)
            topics = (OffsetDeleteRequestTopic(name="payments", partitions=partitions),)
            self.client.call(OffsetDeleteRequest(group_id=group, topics=topics))
            self.writes[group] = {partition: writes[partition] for partition in writes if partition[0] == TOPIC}

    def restart(self) -> None:
        """Crash the node. It must count the same offsets and the same memory afterwards."""
        client = self.client
        memory_bytes = client.memory_bytes()
        client.cluster.crash()
        self.compare_groups()
        self.sandbox.sleep(200)  # The transaction coordinator may load for longer.
        actual = (client.memory_bytes(), client.cluster.metric(f"{CLASSIC_METRICS}numoffsets"))
        self.sandbox.expect(
            "the memory and the number of offsets",
            actual,
            (memory_bytes, sum(len(self._committed(group)) for group in GROUPS)),
        )

    def compare_groups(self) -> None:
        self.sandbox.expect(
            "the groups", self.client.groups(), dict.fromkeys(filter(self._exists, GROUPS), "classic Empty")
        )


def offsets_follow_model(sandbox: Sandbox) -> None:
    """In every version, OffsetFetch returns what was committed last and not deleted since, and each partition of a
    request gets its own error. A group without members exists exactly while it has an offset. Checkpoints and restarts
    change nothing."""
    run = OffsetsRun(sandbox)
    weights: dict[Callable[[str], None], float] = {
        run.commit: 10,
        run.commit_in_transaction: 10,
        run.end_transaction: 2,
    }
    weights |= {run.delete_offsets: 4, run.delete_groups: 2, run.recreate_topic: 0.5}
    for _ in range(3):
        for operation in sandbox.rng.choices(list(weights), list(weights.values()), k=OPERATIONS_PER_START):
            group = sandbox.rng.choice(GROUPS)
            operation(group)
            run.fetch(group)
            run.compare_groups()
        run.restart()
    for transaction in run.open:
        transaction.end(commit=True)
    run.client.delete_all_groups()
