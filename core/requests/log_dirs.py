"""This module handles DescribeLogDirs and AlterReplicaLogDirs for the node's single data directory.

The sizes of partitions come from their logs, and the size of the disk is what the driver last reported.

Invariant: no replica moves to another directory, because there is only one.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.requests.splicing import ListedResponse, reply_listed
from odradek.core.types import Now, TopicPartition
from odradek.core.wire.log_dirs import (
    AlterReplicaLogDirPartitionResult,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
    AlterReplicaLogDirTopicResult,
    DescribeLogDirsPartition,
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
    DescribeLogDirsResult,
    DescribeLogDirsTopic,
)

ENTRY_WORK: Final = 3
"""The cost of listing one topic or partition, in the units of `base/work.py`."""


def describe_log_dirs(broker: Broker, call: Call[DescribeLogDirsRequest], now: Now, out: Out) -> None:
    """Handle a DescribeLogDirs request (key 35, KIP-113, KIP-827)."""
    body = call.body
    named: dict[str, list[int]] = {}
    for requested in body.topics or ():
        named.setdefault(requested.topic, []).extend(requested.partitions)
    if body.topics is None:
        names, count = partial(sorted, broker.topics), len(broker.topics) + broker.metadata.image.partition_count
    else:
        names, count = partial(list, named), len(named) + sum(map(len, named.values()))
    listed = ListedResponse("results.topics", names, partial(_topic, broker, named), partial(_response, broker))
    broker.scheduler.begin(now)
    reply_listed(broker, call, listed, ENTRY_WORK * count, out)


def _topic(broker: Broker, named: dict[str, list[int]], name: str, out: Out) -> tuple[DescribeLogDirsTopic | None, int]:
    topic, held = broker.topics.get(name), broker.replicas.by_partition
    if topic is None:
        return None, ENTRY_WORK
    indexes = dict.fromkeys(named[name]) if name in named else range(len(topic.leaders))
    replicas = [(index, held.get(TopicPartition(topic.id, index))) for index in indexes]
    partitions = tuple(
        DescribeLogDirsPartition(
            partition_index=index,
            partition_size=replica.log.size,
            offset_lag=max(0, replica.high_watermark - replica.log.end),
        )
        for index, replica in replicas
        if replica is not None
    )
    described = DescribeLogDirsTopic(name=name, partitions=partitions) if partitions else None
    return described, ENTRY_WORK * (1 + len(indexes))


def _response(broker: Broker, topics: tuple[DescribeLogDirsTopic, ...]) -> DescribeLogDirsResponse:
    total, usable = broker.disk_space
    directory = broker.config.log_dirs[0]
    result = DescribeLogDirsResult(log_dir=directory, topics=topics, total_bytes=total, usable_bytes=usable)
    return DescribeLogDirsResponse(results=(result,))


def alter_replica_log_dirs(broker: Broker, call: Call[AlterReplicaLogDirsRequest], now: Now, out: Out) -> None:
    """Handle an AlterReplicaLogDirs request (key 34, KIP-113): every replica is already in the only directory."""
    body = call.body
    results: dict[str, dict[int, ErrorCode]] = {}
    for directory in body.dirs:
        is_ours = directory.path.rstrip("/") == broker.config.log_dirs[0].rstrip("/")
        for topic in directory.topics:
            codes = results.setdefault(topic.name, {})
            for index in topic.partitions:
                codes[index] = _move(broker, topic.name, index) if is_ours else ErrorCode.LOG_DIR_NOT_FOUND
    response = AlterReplicaLogDirsResponse(
        results=tuple(
            AlterReplicaLogDirTopicResult(
                topic_name=name,
                partitions=tuple(
                    AlterReplicaLogDirPartitionResult(partition_index=index, error_code=code)
                    for index, code in codes.items()
                ),
            )
            for name, codes in results.items()
        )
    )
    broker.reply(call, response, out)


def _move(broker: Broker, name: str, index: int) -> ErrorCode:
    topic = broker.topics.get(name)
    replica = None if topic is None else broker.replicas.by_partition.get(TopicPartition(topic.id, index))
    return ErrorCode.REPLICA_NOT_AVAILABLE if replica is None else replica.failure or ErrorCode.NONE
