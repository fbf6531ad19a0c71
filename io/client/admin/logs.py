"""This module reads the sizes of logs (DescribeLogDirs), and deletes their oldest records (DeleteRecords).

Invariant: a size that a broker does not report is missing or -1, never 0.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import partial
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.log_dirs import DescribableLogDirTopic, DescribeLogDirsRequest
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.io.client import Client, Partition, Topic, TopicPartition, missing
from odradek.io.client.admin import TIMEOUT_MS, WAIT_S
from odradek.io.client.admin.configs import TOPIC, read_configs
from odradek.io.client.admin.fenced import IS_DOWN, BrokerDown, fenced_brokers
from odradek.io.client.admin.groups import by_topic
from odradek.io.client.admin.offsets import LATEST, list_offsets
from odradek.io.client.errors import ClientError, ServerError, check, error_of
from odradek.io.client.link import Link
from odradek.io.client.retries import Results

ONLY_COMPACTED = (
    "it has cleanup.policy=compact, so its records cannot be deleted by offset. Write tombstones for their keys, or "
    "set cleanup.policy=compact,delete, with which retention applies too"
)
REFUSED_BY_POLICY = "its topic has cleanup.policy=compact without delete, or is still being mirrored"


class StoredLog(NamedTuple):
    """A `StoredLog` is one replica in a data directory. `size` is in bytes, and `lag` in records. `future` is true
    while the replica is being moved into this directory."""

    size: int
    lag: int
    future: bool


class LogDir(NamedTuple):
    """A data directory.  `total` and `usable` are the bytes of its file system, -1 if not reported (KIP-827)."""

    path: str
    error: int
    total: int
    usable: int
    logs: dict[TopicPartition, StoredLog]


class PartitionSize(NamedTuple):
    """The bytes of a partition's largest replica, and of all its replicas. Each is None if it is not known."""

    number: int
    one_copy: int | None
    all_copies: int | None


def read_log_dirs(
    client: Client, nodes: Iterable[int] | None = None, *, partitions: Iterable[TopicPartition] | None = None
) -> Results[int, list[LogDir]]:
    """Describe the data directories of these brokers (None: of all, also of those that are down), with the logs of
    these partitions (None: of all)."""
    topics = None
    if partitions is not None:
        topics = tuple(DescribableLogDirTopic(topic=name, partitions=indexes) for name, indexes in by_topic(partitions))
    live = client.nodes() if nodes is None else list(nodes)
    fenced = fenced_brokers(client, live) if nodes is None else []
    results: Results[int, list[LogDir]] = Results({node: BrokerDown() for node in fenced})
    results |= client.each_broker(partial(_dirs_of, DescribeLogDirsRequest(topics=topics)), live)
    return results


def log_dirs(client: Client, nodes: Iterable[int] | None = None) -> dict[int, list[LogDir]]:
    """Describe the data directories of these brokers (None: of all live ones), and raise the first error."""
    return read_log_dirs(client, client.nodes() if nodes is None else nodes).checked()


def _dirs_of(request: DescribeLogDirsRequest, node: int, link: Link) -> list[LogDir]:
    response = link.ask(request)
    check(response.error_code, f"the directories of broker {node}")
    directories = []
    for result in response.results:
        logs = {
            TopicPartition(topic.name, entry.partition_index): StoredLog(
                entry.partition_size, entry.offset_lag, entry.is_future_key
            )
            for topic in result.topics
            for entry in topic.partitions
        }
        directories.append(LogDir(result.log_dir, result.error_code, result.total_bytes, result.usable_bytes, logs))
    return directories


def replica_sizes(dirs: Mapping[int, Iterable[LogDir]]) -> dict[TopicPartition, dict[int, int]]:
    """For each partition, its bytes on each broker."""
    sizes: dict[TopicPartition, dict[int, int]] = {}
    for node, directories in dirs.items():
        for directory in directories:
            for partition, log in directory.logs.items():
                if not log.future:
                    sizes.setdefault(partition, {})[node] = log.size
    return sizes


def partition_sizes(client: Client, topics: Collection[Topic]) -> dict[str, list[PartitionSize]]:
    """Read the sizes of the partitions of each topic, from the brokers that have their replicas. A broker that does
    not report them is noted as missing, which is essential only if no replica that is in sync makes up for it."""
    holders = {node for topic in topics for partition in topic.partitions for node in partition.replicas}
    reports = read_log_dirs(client, holders.intersection(client.nodes()))
    dirs = reports.succeeded
    sizes = replica_sizes(dirs)
    intact = {node for node, directories in dirs.items() if not any(directory.error for directory in directories)}
    reasons: dict[int, object] = {**dict.fromkeys(dirs, "a directory has failed"), **reports.errors}

    def size_of(name: str, partition: Partition) -> PartitionSize:
        # An intact broker that lacks a replica has not created it yet.
        copies = dict.fromkeys(intact.intersection(partition.replicas), 0)
        copies |= sizes.get(TopicPartition(name, partition.number), {})
        unknown = [node for node in partition.replicas if node not in copies]
        has_whole_copy = not unknown or any(node in copies for node in partition.isr)
        for node in unknown:
            reason = reasons.get(node, IS_DOWN)
            if has_whole_copy:
                with missing.optional():
                    missing.note(f"the sizes of the replicas on broker {node}", reason)
            else:
                missing.note(f"the sizes of partitions on broker {node}", f"{name}-{partition.number}: {reason}")
        one_copy = max(copies.values(), default=0) if has_whole_copy else None
        return PartitionSize(partition.number, one_copy, None if unknown else sum(copies.values()))

    return {topic.name: [size_of(topic.name, partition) for partition in topic.partitions] for topic in topics}


def known_sum(numbers: Iterable[int | None]) -> int | None:
    """Return the sum, or None if one of the numbers is not known."""
    total = 0
    for number in numbers:
        if number is None:
            return None
        total += number
    return total


def refusals_of_deletion(client: Client, topics: Iterable[str]) -> dict[str, ServerError]:
    """Return an error for each topic whose `cleanup.policy` makes the brokers refuse DeleteRecords. A topic whose
    settings this client cannot read gets no error."""
    results = read_configs(client, TOPIC, topics, keys=("cleanup.policy",))
    policies = results.ignoring_errors(because="the brokers refuse anyway, only with a vaguer error")
    return {
        name: ServerError(ErrorCode.POLICY_VIOLATION, f"topic {name}", ONLY_COMPACTED)
        for name, entries in policies.items()
        for entry in entries
        if entry.name == "cleanup.policy" and set((entry.value or "").replace(",", " ").split()) == {"compact"}
    }


def delete_records(client: Client, before: Mapping[TopicPartition, int]) -> Results[TopicPartition, int]:
    """Delete the records below the given offsets, and return the new log start offset of each partition.

    The offset -1 deletes all records. It is first resolved to the current end offset, because a retry must not delete
    records that arrived after the first attempt.
    """
    ends = list_offsets(client, {partition: LATEST for partition, offset in before.items() if offset == LATEST})
    offsets = {**before, **ends.succeeded}

    def row_of(name: str, index: int) -> DeleteRecordsPartition:
        return DeleteRecordsPartition(partition_index=index, offset=offsets[TopicPartition(name, index)])

    def attempt(link: Link, places: list[TopicPartition]) -> dict[TopicPartition, int | ClientError]:
        topics = tuple(
            DeleteRecordsTopic(name=name, partitions=tuple(row_of(name, index) for index in indexes))
            for name, indexes in by_topic(places)
        )
        response = link.ask(DeleteRecordsRequest(topics=topics, timeout_ms=TIMEOUT_MS), timeout_s=WAIT_S)
        rows = {
            TopicPartition(topic.name, row.partition_index): row
            for topic in response.topics
            for row in topic.partitions
        }
        causes: dict[int, str] = {ErrorCode.POLICY_VIOLATION: REFUSED_BY_POLICY}  # The response has no messages.
        return {
            at: error_of(row.error_code, f"partition {at}", causes.get(row.error_code)) or row.low_watermark
            for at, row in rows.items()
        }

    failed = ends.errors
    results = client.each_leader([partition for partition in before if partition not in failed], attempt)
    return Results({partition: failed.get(partition) or results[partition] for partition in before})
