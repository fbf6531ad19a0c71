"""Metadata, DescribeCluster, DescribeTopicPartitions, FindCoordinator."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.feature import GROUPS
from odradek.core.limits import Limits
from odradek.core.requests.metadata import COORDINATED, TOO_FEW, TOO_FEW_MS
from odradek.core.types import NO_TOPIC_ID, ConnId
from odradek.core.wire.cluster import DescribeClusterRequest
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
    fetch,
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


@pytest.mark.parametrize("version", VERSIONS)
def test_a_topic_is_told_with_its_partitions_in_every_version(version: int) -> None:
    lab, client = booted()
    topic_id = create(client, "t", 2)
    answer = request_metadata(client, "t", version=version)
    (broker,) = answer.brokers
    assert (broker.node_id, broker.host, broker.port) == (lab.node.broker.config.node_id, "127.0.0.1", 9092)
    (topic,) = answer.topics
    assert (topic.name, topic.error_code, [p.partition_index for p in topic.partitions]) == ("t", 0, [0, 1])
    assert {(p.leader_id, p.replica_nodes, p.isr_nodes) for p in topic.partitions} == {
        (broker.node_id, (broker.node_id,), (broker.node_id,))
    }
    if version >= 10:
        assert topic.topic_id == topic_id
    if version >= 2:
        assert answer.cluster_id == "lab"


@pytest.mark.parametrize("version", VERSIONS)
def test_all_topics_are_told_in_every_version(version: int) -> None:
    _, client = booted()
    for name in ("b", "a"):
        create(client, name)
    wanted = () if version == 0 else None
    assert names(client.request(MetadataRequest(topics=wanted), version)) == ["a", "b"]


@pytest.mark.parametrize("version", range(1, 14))
def test_no_topics_are_told_when_none_is_asked_for(version: int) -> None:
    _, client = booted()
    create(client, "t")
    assert client.request(MetadataRequest(topics=()), version).topics == ()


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


def test_no_topic_is_created_where_that_is_switched_off() -> None:
    _, client = booted(config={"auto.create.topics.enable": "false"})
    (topic,) = request_metadata(client, "new", create_missing=True).topics
    assert topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("name", ["a/b", "..", "x" * 250, "a b", ""])
@pytest.mark.parametrize("create_missing", [True, False])
def test_an_impossible_name_is_told_and_never_created(name: str, create_missing: bool) -> None:
    _, client = booted()
    (topic,) = request_metadata(client, name, create_missing=create_missing).topics
    assert topic.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
    assert names(request_metadata(client)) == []


def test_an_impossible_name_does_not_keep_others_from_being_created() -> None:
    _, client = booted()
    topics = request_metadata(client, "a/b", "good", create_missing=True).topics
    assert [topic.error_code for topic in topics] == [ErrorCode.INVALID_TOPIC_EXCEPTION, 0]


def test_two_clients_that_ask_for_one_missing_topic_both_get_it() -> None:
    lab, client = booted()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    wanted = MetadataRequest(topics=(MetadataRequestTopic(name="new"),))
    client.send(wanted)
    other.send(wanted)
    assert client.responses_waiting() + other.responses_waiting() == 0
    while lab.held:
        lab.release()
    assert [one.take().topics[0].error_code for one in (client, other)] == [0, 0]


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


def test_a_topic_named_twice_is_told_once() -> None:
    _, client = booted()
    create(client, "t")
    assert names(request_metadata(client, "t", "t")) == ["t"]


@pytest.mark.parametrize("version", [12, 13])
def test_a_topic_is_found_by_its_id(version: int) -> None:
    _, client = booted()
    topic_id = create(client, "t")
    wanted = (MetadataRequestTopic(name=None, topic_id=topic_id),)
    assert names(client.request(MetadataRequest(topics=wanted), version)) == ["t"]


@pytest.mark.parametrize("version", [10, 11, 12, 13])
def test_an_unknown_id_is_told(version: int) -> None:
    _, client = booted()
    (topic,) = client.request(
        MetadataRequest(topics=(MetadataRequestTopic(name=None, topic_id=b"x" * 16),)), version
    ).topics
    assert (topic.error_code, topic.topic_id) == (ErrorCode.UNKNOWN_TOPIC_ID, b"x" * 16)


def test_a_topic_of_neither_name_nor_id_is_refused() -> None:
    _, client = booted()
    (topic,) = client.request(MetadataRequest(topics=(MetadataRequestTopic(name=None, topic_id=NO_TOPIC_ID),))).topics
    assert topic.error_code == ErrorCode.INVALID_REQUEST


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


def test_a_partition_that_cannot_serve_has_no_leader() -> None:
    lab, client = booted()
    create(client, "t", 2)
    lab.node.broker.topics["t"].leaders[1].failure = ErrorCode.KAFKA_STORAGE_ERROR
    (topic,) = request_metadata(client, "t").topics
    assert [(p.error_code, p.leader_id) for p in topic.partitions] == [
        (0, topic.partitions[0].replica_nodes[0]),
        (ErrorCode.LEADER_NOT_AVAILABLE, -1),
    ]


def test_operations_are_listed_only_on_request() -> None:
    _, client = booted()
    create(client, "t")
    wanted = (MetadataRequestTopic(name="t"),)
    for ask in (False, True):
        answer = client.request(
            MetadataRequest(
                topics=wanted, include_topic_authorized_operations=ask, include_cluster_authorized_operations=ask
            ),
            9,
        )
        assert (answer.topics[0].topic_authorized_operations > 0) == ask
        assert (answer.cluster_authorized_operations > 0) == ask


# DescribeCluster -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", [0, 1, 2])
def test_the_cluster_is_described_in_every_version(version: int) -> None:
    lab, client = booted()
    answer = client.request(DescribeClusterRequest(include_cluster_authorized_operations=True), version)
    assert (answer.error_code, answer.cluster_id) == (0, "lab")
    assert [(b.broker_id, b.host, b.port) for b in answer.brokers] == [
        (lab.node.broker.config.node_id, "127.0.0.1", 9092)
    ]
    assert answer.cluster_authorized_operations > 0


def test_controllers_are_not_described_here() -> None:
    _, client = booted()
    answer = client.request(DescribeClusterRequest(endpoint_type=2), 1)
    assert answer.error_code == ErrorCode.MISMATCHED_ENDPOINT_TYPE


def test_an_unknown_type_of_endpoint_is_unsupported() -> None:
    _, client = booted()
    assert client.request(DescribeClusterRequest(endpoint_type=3), 1).error_code == ErrorCode.UNSUPPORTED_ENDPOINT_TYPE


# DescribeTopicPartitions ---------------------------------------------------------------------------------------------


def page(client: Client, *wanted: str, limit: int = 2000, cursor: tuple[str, int] | None = None) -> Any:
    at = None
    if cursor is not None:
        at = DescribeTopicPartitionsRequestCursor(topic_name=cursor[0], partition_index=cursor[1])
    topics = tuple(TopicRequest(name=name) for name in wanted)
    return client.request(DescribeTopicPartitionsRequest(topics=topics, response_partition_limit=limit, cursor=at))


def shown(answer: Any) -> list[tuple[str, list[int]]]:
    return [(topic.name, [p.partition_index for p in topic.partitions]) for topic in answer.topics]


def test_all_topics_are_described_when_none_is_named() -> None:
    _, client = booted()
    create(client, "b", 1)
    create(client, "a", 2)
    answer = page(client)
    assert (shown(answer), answer.next_cursor) == ([("a", [0, 1]), ("b", [0])], None)


def test_a_page_is_never_longer_than_the_broker_wants() -> None:
    _, client = booted(config={"max.request.partition.size.limit": "2"})
    create(client, "a", 3)
    answer = page(client)
    assert shown(answer) == [("a", [0, 1])]
    assert answer.next_cursor.partition_index == 2


def test_pages_follow_their_cursor_to_the_end() -> None:
    _, client = booted()
    for name in ("a", "b"):
        create(client, name, 3)
    cursor, seen = None, []
    for _ in range(10):
        answer = page(client, limit=2, cursor=cursor)
        seen.append(shown(answer))
        if answer.next_cursor is None:
            break
        cursor = (answer.next_cursor.topic_name, answer.next_cursor.partition_index)
    flat = [(name, index) for one in seen for name, indexes in one for index in indexes]
    assert flat == [(name, index) for name in ("a", "b") for index in range(3)]
    assert all(sum(len(indexes) for _, indexes in one) <= 2 for one in seen)


def test_missing_and_impossible_topics_are_told() -> None:
    _, client = booted()
    codes = {topic.name: topic.error_code for topic in page(client, "none", "a/b").topics}
    assert codes == {"none": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "a/b": ErrorCode.INVALID_TOPIC_EXCEPTION}


def test_the_cursor_of_a_deleted_topic_skips_no_partitions_of_the_next() -> None:
    _, client = booted()
    create(client, "b", 3)
    assert shown(page(client, "a", "b", cursor=("a", 2))) == [("a", []), ("b", [0, 1, 2])]


def test_a_full_page_ends_also_before_a_missing_topic() -> None:
    _, client = booted()
    create(client, "a", 2)
    answer = page(client, "a", "b", limit=2)
    assert (shown(answer), answer.next_cursor.topic_name) == ([("a", [0, 1])], "b")


@pytest.mark.parametrize("cursor", [("z", 0), ("a", -1)])
def test_an_invalid_cursor_is_the_error_of_every_named_topic(cursor: tuple[str, int]) -> None:
    _, client = booted()
    create(client, "a")
    codes = {topic.name: topic.error_code for topic in page(client, "a", "b", cursor=cursor).topics}
    assert codes == dict.fromkeys("ab", ErrorCode.INVALID_REQUEST)


def test_the_operations_on_a_missing_topic_are_told() -> None:
    _, client = booted()
    create(client, "a")
    asked = tuple(MetadataRequestTopic(name=name) for name in "ab")
    request = MetadataRequest(topics=asked, allow_auto_topic_creation=False, include_topic_authorized_operations=True)
    for existing, missing in (client.request(request).topics, page(client, "a", "b").topics):
        assert missing.topic_authorized_operations == existing.topic_authorized_operations > 0


def test_a_cursor_before_the_first_partition_is_refused() -> None:
    _, client = booted()
    create(client, "a")
    assert page(client, cursor=("a", -1)).topics[0].error_code == ErrorCode.INVALID_REQUEST


# FindCoordinator -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", range(7))
def test_the_coordinator_is_found_in_every_version(version: int) -> None:
    lab, client = booted()
    answer = client.request(coordinating("g", version), version)
    found = answer.coordinators[0] if version >= 4 else answer
    assert (found.error_code, found.node_id, found.host, found.port) == (
        0,
        lab.node.broker.config.node_id,
        "127.0.0.1",
        9092,
    )


def test_several_coordinators_are_found_at_once() -> None:
    _, client = booted()
    answer = client.request(FindCoordinatorRequest(coordinator_keys=("a", "b")), 4)
    assert [(one.key, one.error_code) for one in answer.coordinators] == [("a", 0), ("b", 0)]


@pytest.mark.parametrize("version", range(1, 7))
def test_coordinators_of_transactions_are_refused_for_good_before_the_upgrade(version: int) -> None:
    _, client = booted(limits=Limits(level_max=1))
    answer = client.request(coordinating("x", version, 1), version)
    found = answer.coordinators[0] if version >= 4 else answer
    assert found.error_code == ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    assert "odradek cluster upgrade" in found.error_message


def test_coordinators_of_other_kinds_are_an_invalid_request() -> None:
    _, client = booted()
    assert client.request(coordinating("x", 6, 2), 6).coordinators[0].error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("kind", COORDINATED)
def test_too_few_brokers_for_a_coordinator_are_told_of_once_it_lasts(kind: int) -> None:
    why = TOO_FEW.format(*COORDINATED[kind][2:])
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
    assert told == [TOO_FEW.format("consumer groups", "offsets.topic"), "consumer groups can be used now"]


def test_finding_a_coordinator_creates_the_offsets_topic() -> None:
    lab, client = booted()
    find(client, "g")
    (topic,) = request_metadata(client, "__consumer_offsets").topics
    assert (topic.is_internal, len(topic.partitions)) == (True, lab.node.broker.config.offsets_topic_num_partitions)
    assert fetch(client, "__consumer_offsets", 0).error_code == 0


def test_two_clients_find_a_coordinator_at_once() -> None:
    lab, client = booted()
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for one in (client, other):
        one.send(FindCoordinatorRequest(coordinator_keys=("g",)))
    while lab.held:
        lab.release()
    assert [one.take().coordinators[0].error_code for one in (client, other)] == [0, 0]


def test_the_offsets_topic_survives_a_restart() -> None:
    lab, client = booted()
    find(client, "g")
    again = Lab(files=lab.stop()).boot()
    assert "__consumer_offsets" in again.node.broker.topics
    assert len(GROUPS.of(again.node.broker).hosts) == again.node.broker.config.offsets_topic_num_partitions


def test_clients_retry_while_a_broker_for_the_first_coordinator_is_stopped() -> None:
    town = LabCluster()
    assert town.run(20_000, lambda: town.ready)
    town.request(1, creation("t", 3))
    town.stop(3)
    for _ in range(3):
        town.run(2 * TOO_FEW_MS)
        told = town.request(1, coordinating("g", 3), 3)
        assert (told.error_code, "stopped" in told.error_message) == (ErrorCode.COORDINATOR_NOT_AVAILABLE, True)
