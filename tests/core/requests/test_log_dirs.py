"""DescribeLogDirs, AlterReplicaLogDirs: how much each partition takes, and where."""

from typing import Any

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.events import SpaceMeasured
from odradek.core.wire.log_dirs import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirTopic,
    DescribableLogDirTopic,
    DescribeLogDirsRequest,
)
from tests.support.exchanges import batch, booted, create, produce
from tests.support.lab import Client


def described(client: Client, *wanted: tuple[str, tuple[int, ...]], version: int = 5) -> Any:
    topics = tuple(DescribableLogDirTopic(topic=name, partitions=indexes) for name, indexes in wanted) or None
    (result,) = client.request(DescribeLogDirsRequest(topics=topics), version).results
    assert result.error_code == 0
    return {topic.name: {p.partition_index: p.partition_size for p in topic.partitions} for topic in result.topics}


@pytest.mark.parametrize("version", range(1, 6))
def test_sizes_of_all_partitions_are_told_in_every_version(version: int) -> None:
    _, client = booted()
    create(client, "t", 2)
    create(client, "u")
    data = batch(b"x" * 1000)
    produce(client, "t", data, 1)
    assert described(client, version=version) == {"t": {0: 0, 1: len(data)}, "u": {0: 0}}


def test_only_what_is_asked_for_and_there_is_told() -> None:
    _, client = booted()
    create(client, "t", 3)
    assert described(client, ("t", (2, 7, 2)), ("none", (0,))) == {"t": {2: 0}}


def test_the_directory_has_the_name_it_was_configured_with() -> None:
    lab, client = booted()
    (result,) = client.request(DescribeLogDirsRequest(topics=None)).results
    assert result.log_dir == lab.node.broker.config.log_dirs[0]


def test_the_size_of_the_disk_is_what_the_driver_said_last() -> None:
    lab, client = booted()
    sizes = []
    for event in (None, SpaceMeasured(100, 60), SpaceMeasured(100, 50)):
        lab.feed(*[event] if event else [])
        (result,) = client.request(DescribeLogDirsRequest(topics=None)).results
        sizes.append((result.total_bytes, result.usable_bytes))
    assert sizes == [(-1, -1), (100, 60), (100, 50)]


def moved(client: Client, path: str, name: str, *indexes: int, version: int = 2) -> dict[int, int]:
    topics = (AlterReplicaLogDirTopic(name=name, partitions=indexes),)
    (topic,) = client.request(
        AlterReplicaLogDirsRequest(dirs=(AlterReplicaLogDir(path=path, topics=topics),)), version
    ).results
    assert topic.topic_name == name
    return {part.partition_index: part.error_code for part in topic.partitions}


@pytest.mark.parametrize("version", [1, 2])
def test_a_replica_moves_to_the_directory_it_is_in_and_to_no_other(version: int) -> None:
    lab, client = booted()
    create(client, "t", 2)
    here = lab.node.broker.config.log_dirs[0]
    nowhere = ErrorCode.REPLICA_NOT_AVAILABLE
    assert moved(client, here, "t", 0, 1, 9, version=version) == {0: 0, 1: 0, 9: nowhere}
    assert moved(client, here, "none", 0, version=version) == {0: nowhere}
    assert moved(client, here + "/other", "t", 0, version=version) == {0: ErrorCode.LOG_DIR_NOT_FOUND}
