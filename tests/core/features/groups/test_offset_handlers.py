"""OffsetCommit, OffsetFetch, OffsetDelete over the wire."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core.coordinator.routing import shard_of
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)
from tests.support.exchanges import (
    booted,
    commit,
    committed,
    committing,
    create,
    deletion,
    fetch,
    fetched_records,
    find,
)
from tests.support.lab import Client, Lab

UNKNOWN = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def bench() -> tuple[Lab, Client, bytes]:
    lab, client = booted()
    topic_id = create(client, "t", 3)
    find(client, "g")
    return lab, client, topic_id


def commit_in(client: Client, version: int, name: str, topic_id: bytes, offset: int) -> Any:
    part = OffsetCommitRequestPartition(partition_index=0, committed_offset=offset, committed_metadata="note")
    topic = OffsetCommitRequestTopic(name=name, topic_id=topic_id, partitions=(part,))
    return client.request(OffsetCommitRequest(group_id="g", topics=(topic,)), version).topics[0]


def asked(version: int, name: str = "t", topic_id: bytes = bytes(16), every: bool = False) -> OffsetFetchRequest:
    if version < 8:
        topics = None if every else (OffsetFetchRequestTopic(name=name, partition_indexes=(0,)),)
        return OffsetFetchRequest(group_id="g", topics=topics)
    wanted = None if every else (OffsetFetchRequestTopics(name=name, topic_id=topic_id, partition_indexes=(0,)),)
    return OffsetFetchRequest(groups=(OffsetFetchRequestGroup(group_id="g", topics=wanted),))


def part_of(answer: Any, version: int) -> Any:
    topics = answer.topics if version < 8 else answer.groups[0].topics
    return topics[0].partitions[0]


@pytest.mark.parametrize("version", range(2, 11))
def test_an_offset_is_committed_in_every_version(version: int) -> None:
    _, client, topic_id = bench()
    answer = commit_in(client, version, "t", topic_id, 42)
    assert answer.partitions[0].error_code == 0
    assert (answer.topic_id == topic_id) if version >= 10 else (answer.name == "t")
    found = committed(client, "g", "t")
    assert (found.committed_offset, found.metadata) == (42, "note")


ASKING = [(version, every) for version in range(1, 11) for every in (False, True) if version >= 2 or not every]
"""Version 1 cannot ask for all offsets of a group."""


@pytest.mark.parametrize(("version", "every"), ASKING)
def test_an_offset_is_fetched_in_every_version(version: int, every: bool) -> None:
    _, client, topic_id = bench()
    commit(client, "g", "t", 42, metadata="note")
    answer = client.request(asked(version, topic_id=topic_id, every=every), version)
    found = part_of(answer, version)
    assert (found.committed_offset, found.metadata, found.error_code) == (42, "note", 0)
    if version >= 10:
        assert answer.groups[0].topics[0].topic_id == topic_id


@pytest.mark.parametrize("version", range(2, 11))
def test_offsets_of_an_unknown_topic_are_not_committed(version: int) -> None:
    _, client, _ = bench()
    code = commit_in(client, version, "none", b"x" * 16, 1).partitions[0].error_code
    assert code == (ErrorCode.UNKNOWN_TOPIC_ID if version >= 10 else UNKNOWN)


def test_an_offset_is_answered_as_committed_only_when_it_is_durable() -> None:
    lab, client, _ = bench()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(committing("g", "t", 5), 9)
    assert client.responses_waiting() == 0
    lab.release()
    assert client.take().topics[0].partitions[0].error_code == 0


@pytest.mark.parametrize("clean", [True, False])
def test_committed_offsets_survive_a_restart(clean: bool) -> None:
    lab, client, _ = bench()
    for number in range(10):
        commit(client, f"g{number}", "t", number, number % 3, metadata=f"m{number}")
    client = Lab(files=lab.stop() if clean else lab.files).boot().connect()
    found = [committed(client, f"g{number}", "t", number % 3) for number in range(10)]
    assert [(offset.committed_offset, offset.metadata) for offset in found] == [(n, f"m{n}") for n in range(10)]


def test_a_deleted_topic_takes_its_offsets_along() -> None:
    lab, client, _ = bench()
    commit(client, "g", "t", 5)
    client.request(deletion("t"))
    create(client, "t")
    assert committed(client, "g", "t").committed_offset == 0
    client = Lab(files=lab.files).boot().connect()
    assert committed(client, "g", "t").committed_offset == 0


def test_without_a_coordinator_every_partition_says_so() -> None:
    _, client = booted()
    create(client, "t")
    assert commit(client, "g", "t", 5) == ErrorCode.COORDINATOR_NOT_AVAILABLE
    for version in range(1, 10):
        answer = client.request(asked(version), version)
        if version == 1:
            code = answer.topics[0].partitions[0].error_code
        else:
            code = answer.error_code if version < 8 else answer.groups[0].error_code
        assert code == ErrorCode.COORDINATOR_NOT_AVAILABLE


def test_a_commit_of_nothing_is_answered() -> None:
    _, client, _ = bench()
    assert client.request(OffsetCommitRequest(group_id="g"), 9).topics == ()


def test_the_records_of_commits_are_in_kafkas_own_schema() -> None:
    lab, client, _ = bench()
    commit(client, "g", "t", 5, metadata="note")
    shard = shard_of("g", len(GROUPS.of(lab.node.broker).hosts))
    (record,) = fetched_records(fetch(client, "__consumer_offsets", 0, shard))
    assert record.key == b"\x00\x01" + b"\x00\x01g" + b"\x00\x01t" + b"\x00\x00\x00\x00"
    assert record.value is not None
    assert record.value[2:10] == (5).to_bytes(8, "big")
