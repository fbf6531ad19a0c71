"""CreateTopics, DeleteTopics, CreatePartitions: answered when what they decided can be used."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.errors import ErrorCode
from odradek.core.wire.topics import (
    CreatePartitionsRequest,
    CreatePartitionsTopic,
    DeleteTopicsRequest,
    DeleteTopicState,
)
from tests.support.exchanges import (
    batch,
    booted,
    create,
    creation,
    deletion,
    produce,
    read_all,
    request_metadata,
)
from tests.support.lab import Client, Lab


def names(client: Client) -> list[str]:
    return [topic.name for topic in request_metadata(client).topics]


def grown(client: Client, name: str, count: int, version: int = 3, validate_only: bool = False) -> Any:
    topic = CreatePartitionsTopic(name=name, count=count, assignments=None)
    request = CreatePartitionsRequest(topics=(topic,), timeout_ms=1000, validate_only=validate_only)
    return client.request(request, version).results[0]


# Creating ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", range(2, 8))
def test_a_topic_can_be_written_as_soon_as_its_creation_is_answered(version: int) -> None:
    _, client = booted()
    (result,) = client.request(creation("t", 3), version).topics
    assert (result.name, result.error_code) == ("t", 0)
    assert produce(client, "t", batch(b"a"), 2).error_code == 0
    if version >= 5:
        assert (result.num_partitions, result.replication_factor) == (3, 1)
    if version >= 7:
        assert result.topic_id == request_metadata(client, "t").topics[0].topic_id


@pytest.mark.parametrize("version", range(2, 8))
def test_a_topic_that_exists_is_not_created_again(version: int) -> None:
    _, client = booted()
    create(client, "t")
    assert client.request(creation("t"), version).topics[0].error_code == ErrorCode.TOPIC_ALREADY_EXISTS


def test_a_creation_is_answered_only_when_its_record_is_durable() -> None:
    lab, client = booted()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(creation("t"))
    assert client.responses_waiting() == 0
    lab.release()
    assert client.take().topics[0].error_code == 0


def test_an_unknown_cleanup_policy_is_refused_by_name() -> None:
    _, client = booted()
    (result,) = client.request(creation("t", cleanup_policy="shrink")).topics
    assert result.error_code == ErrorCode.INVALID_CONFIG
    assert "cleanup.policy" in result.error_message


def test_a_creation_refused_by_a_full_disk_leaves_no_topic() -> None:
    lab, client = booted()
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None
    assert client.request(creation("t")).topics[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
    lab.fail = lambda effect: None
    assert names(client) == []
    assert client.request(creation("t")).topics[0].error_code == 0
    assert Lab(files=lab.files).boot().node.broker.topics.keys() == {"t"}


def test_a_topic_does_not_exist_for_a_creation_that_is_lost() -> None:
    lab, client = booted()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Append)
    client.send(creation("t"))
    other.send(creation("t"))
    lab.feed(*[ev.Failed(done.then, "ENOSPC") for done in lab.held])
    assert client.take().topics[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert other.take().topics[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR


# Deleting ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", range(1, 7))
def test_a_topic_is_deleted_in_every_version(version: int) -> None:
    _, client = booted()
    create(client, "t")
    wanted = (
        DeleteTopicsRequest(topics=(DeleteTopicState(name="t"),))
        if version >= 6
        else DeleteTopicsRequest(topic_names=("t",))
    )
    (result,) = client.request(wanted, version).responses
    assert (result.name, result.error_code) == ("t", 0)
    assert names(client) == []
    assert produce(client, "t", batch(b"a")).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_the_files_of_a_deleted_topic_go() -> None:
    lab, client = booted(config={"log.trash.ms": "0"})
    directory = create(client, "t").hex()
    produce(client, "t", batch(b"a"))
    client.request(deletion("t"))
    lab.sleep(120_000)
    assert [name for name in lab.files if name.startswith(directory)] == []


def test_a_topic_deleted_right_before_a_kill_is_gone_with_its_files() -> None:
    lab, client = booted(config={"log.trash.ms": "0"})
    directory = create(client, "t").hex()
    produce(client, "t", batch(b"a"))
    client.request(deletion("t"))
    again = Lab(files=lab.files).boot()
    again.sleep(120_000)
    assert "t" not in again.node.broker.topics
    assert [name for name in again.files if name.startswith(directory)] == []


def test_a_topic_of_the_same_name_begins_empty() -> None:
    lab, client = booted()
    create(client, "t")
    produce(client, "t", batch(b"old"))
    client.request(deletion("t"))
    create(client, "t")
    assert produce(client, "t", batch(b"new")).base_offset == 0
    again = Lab(files=lab.files).boot().connect()
    assert read_all(again, "t") == [b"new"]


# Growing -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", range(4))
def test_a_topic_grows_in_every_version_and_keeps_its_records(version: int) -> None:
    lab, client = booted()
    create(client, "t", 1)
    produce(client, "t", batch(b"a"))
    assert (grown(client, "t", 3, version).name, grown(client, "t", 4, version).error_code) == ("t", 0)
    assert produce(client, "t", batch(b"b"), 3).error_code == 0
    again = Lab(files=lab.files).boot().connect()
    assert (read_all(again, "t"), read_all(again, "t", 3)) == ([b"a"], [b"b"])
