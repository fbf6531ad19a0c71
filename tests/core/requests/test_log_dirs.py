"""DescribeLogDirs, AlterReplicaLogDirs: how much each partition takes, and where."""

from typing import Any

import pytest

from odradek.core.events import SpaceMeasured
from odradek.core.wire.log_dirs import (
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


def test_the_size_of_the_disk_is_what_the_driver_said_last() -> None:
    lab, client = booted()
    sizes = []
    for event in (None, SpaceMeasured(100, 60), SpaceMeasured(100, 50)):
        lab.feed(*[event] if event else [])
        (result,) = client.request(DescribeLogDirsRequest(topics=None)).results
        sizes.append((result.total_bytes, result.usable_bytes))
    assert sizes == [(-1, -1), (100, 60), (100, 50)]
