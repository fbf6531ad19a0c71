"""Metadata, DescribeCluster, DescribeTopicPartitions, FindCoordinator."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.requests.metadata import COORDINATOR_TOPICS, TOO_FEW_BROKERS, TOO_FEW_MS
from odradek.core.types import ConnId
from odradek.core.wire.membership import FindCoordinatorRequest
from odradek.core.wire.metadata import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsRequestCursor,
    MetadataRequest,
    MetadataRequestTopic,
    TopicRequest,
)
from tests.support.exchanges import (
    batch,
    booted,
    coordinating,
    create,
    creation,
    find,
    produce,
    request_metadata,
)
from tests.support.lab import Client, Lab
from tests.support.lab_cluster import LabCluster

VERSIONS = range(14)


def names(answer: Any) -> list[str]:
    return [topic.name for topic in answer.topics]


# Metadata ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", range(4, 14))
def test_a_missing_topic_is_unknown_if_the_client_does_not_create_it(version: int) -> None:
    _, client = booted()
    (topic,) = request_metadata(client, "none", version=version).topics
    assert (topic.name, topic.error_code) == ("none", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    assert names(request_metadata(client)) == []


@pytest.mark.parametrize("version", VERSIONS)
def test_a_missing_topic_is_created_when_it_is_asked_for(version: int) -> None:
    lab, client = booted()
    (topic,) = request_metadata(client, "new", version=version, create_missing=True).topics
    assert topic.error_code == 0
    assert len(topic.partitions) == lab.node.broker.config.num_partitions
    assert produce(client, "new", batch(b"a")).error_code == 0


@pytest.mark.parametrize("name", ["a/b", "..", "x" * 250, "a b", ""])
@pytest.mark.parametrize("create_missing", [True, False])
def test_an_impossible_name_is_told_and_never_created(name: str, create_missing: bool) -> None:
    _, client = booted()
    (topic,) = request_metadata(client, name, create_missing=create_missing).topics
    assert topic.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
    assert names(request_metadata(client)) == []


def test_a_topic_being_created_by_another_is_waited_for() -> None:
    lab, client = booted()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(creation("new"))
    other.send(MetadataRequest(topics=(MetadataRequestTopic(name="new"),)))
    while lab.held:
        lab.release()
    assert other.take().topics[0].error_code == 0


def test_a_topic_is_told_only_when_it_can_be_written() -> None:
    lab, client = booted()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(creation("new"))
    assert names(request_metadata(other)) == []
    lab.release()
    assert names(request_metadata(other)) == ["new"]
    lab.hold = lambda effect: False
    assert produce(other, "new", batch(b"a")).error_code == 0


def test_clients_are_told_the_address_they_dialled() -> None:
    lab, client = booted()
    lab.conns += 1
    lab.sent[lab.conns] = type(lab.sent[1])()
    lab.feed(ev.Opened(ConnId(lab.conns), ("10.0.0.7", 5), ("10.0.0.1", 19092)))
    (broker,) = request_metadata(Client(lab, lab.conns)).brokers
    assert (broker.host, broker.port) == ("10.0.0.1", 19092)


def test_clients_are_told_the_advertised_address_where_there_is_one() -> None:
    _, client = booted(config={"advertised.listeners": "PLAINTEXT://broker.example:1234"})
    (broker,) = request_metadata(client).brokers
    assert (broker.host, broker.port) == ("broker.example", 1234)


# DescribeTopicPartitions ---------------------------------------------------------------------------------------------


def page(client: Client, *wanted: str, limit: int = 2000, cursor: tuple[str, int] | None = None) -> Any:
    at = None
    if cursor is not None:
        at = DescribeTopicPartitionsRequestCursor(topic_name=cursor[0], partition_index=cursor[1])
    topics = tuple(TopicRequest(name=name) for name in wanted)
    return client.request(DescribeTopicPartitionsRequest(topics=topics, response_partition_limit=limit, cursor=at))


def shown(answer: Any) -> list[tuple[str, list[int]]]:
    return [(topic.name, [p.partition_index for p in topic.partitions]) for topic in answer.topics]


def test_the_cursor_of_a_deleted_topic_skips_no_partitions_of_the_next() -> None:
    _, client = booted()
    create(client, "b", 3)
    assert shown(page(client, "a", "b", cursor=("a", 2))) == [("a", []), ("b", [0, 1, 2])]


def test_a_full_page_ends_also_before_a_missing_topic() -> None:
    _, client = booted()
    create(client, "a", 2)
    answer = page(client, "a", "b", limit=2)
    assert (shown(answer), answer.next_cursor.topic_name) == ([("a", [0, 1])], "b")


# FindCoordinator -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", COORDINATOR_TOPICS)
def test_too_few_brokers_for_a_coordinator_are_told_of_once_it_lasts(kind: int) -> None:
    why = TOO_FEW_BROKERS.format(*COORDINATOR_TOPICS[kind][2:])
    lab, client = booted(config={"offsets.topic.replication.factor": "3"})

    def answer() -> tuple[int, int]:
        (found,) = client.request(coordinating(f"g:{'A' * 22}:0", 6, kind)).coordinators
        assert found.error_message.startswith(why)
        return found.error_code, len([note for note in lab.notes if note.text == why])

    assert answer() == (ErrorCode.COORDINATOR_NOT_AVAILABLE, 0)
    lab.sleep(TOO_FEW_MS - 1)
    assert answer() == (ErrorCode.COORDINATOR_NOT_AVAILABLE, 0)
    lab.sleep(1)
    assert answer() == answer() == (ErrorCode.INVALID_REQUEST, 1)


def test_when_there_are_brokers_enough_that_is_told_too() -> None:
    lab, client = booted(config={"offsets.topic.replication.factor": "2"})
    for _ in range(2):
        assert client.request(FindCoordinatorRequest(coordinator_keys=("g",))).coordinators[0].error_code != 0
        lab.sleep(TOO_FEW_MS)
    create(client, "__consumer_offsets")
    find(client, "g")
    told = [note.text for note in lab.notes if note.fields.get("level") in ("warning", "error")]
    assert told == [TOO_FEW_BROKERS.format("consumer groups", "offsets.topic"), "consumer groups can be used now"]


def test_two_clients_find_a_coordinator_at_once() -> None:
    lab, client = booted()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for each_client in (client, other):
        each_client.send(FindCoordinatorRequest(coordinator_keys=("g",)))
    while lab.held:
        lab.release()
    assert [sender.take().coordinators[0].error_code for sender in (client, other)] == [0, 0]


def test_the_offsets_topic_survives_a_restart() -> None:
    lab, client = booted()
    find(client, "g")
    again = Lab(files=lab.stop()).boot()
    assert "__consumer_offsets" in again.node.broker.topics
    assert len(GROUPS.of(again.node.broker).hosts) == again.node.broker.config.offsets_topic_num_partitions


def test_the_first_coordinator_is_found_while_a_broker_is_stopped() -> None:
    cluster = LabCluster()
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.request(1, creation("t", 3))
    cluster.stop(3)
    cluster.run(2 * TOO_FEW_MS)

    cluster.request(1, coordinating("g", 3), 3)
    cluster.run(1_000)

    assert cluster.request(1, coordinating("g", 3), 3).error_code == ErrorCode.NONE
    offsets = cluster.labs[1].node.broker.metadata.image.topics["__consumer_offsets"]
    assert {len(partition.replicas) for partition in offsets.partitions} == {3}
