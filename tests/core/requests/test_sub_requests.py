"""Requests with long lists are served as sub-requests, and their clients do not notice."""

from itertools import pairwise

import pytest

from odradek.core import events as ev
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.core.wire.membership import FindCoordinatorRequest
from odradek.core.wire.offsets import OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic
from odradek.core.wire.quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasRequestEntityData,
    AlterClientQuotasRequestEntryData,
    OpData,
)
from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest
from tests.support.exchanges import TOPIC, booted, create
from tests.support.lab_cluster import LabCluster

NAMES = [f"t{number}" for number in range(600)]


def creating(names: list[str]) -> CreateTopicsRequest:
    topics = tuple(CreatableTopic(name=name, num_partitions=1, replication_factor=1) for name in names)
    return CreateTopicsRequest(topics=topics)


def describing(names: list[str]) -> DescribeConfigsRequest:
    asked = [
        DescribeConfigsResource(resource_type=TOPIC, resource_name=name, configuration_keys=None) for name in names
    ]
    return DescribeConfigsRequest(resources=tuple(asked))


@pytest.mark.parametrize("version", [2, 7])
def test_many_topics_are_created_over_several_turns_and_one_that_is_named_twice_is_refused(version: int) -> None:
    lab, client = booted()
    lab.gives_turns = False
    client.send(creating([*NAMES, "t0", "t0"]), version)
    counts = []
    while not client.responses_waiting() and len(counts) < 20:
        lab.feed(ev.Woke())
        counts.append(len(lab.node.broker.topics))

    assert max(after - before for before, after in zip([0, *counts], counts, strict=False)) <= 250
    told = [(topic.name, topic.error_code) for topic in client.take().topics]
    assert told == [("t0", ErrorCode.INVALID_REQUEST)] + [(name, 0) for name in NAMES[1:]]
    assert (lab.node.broker.backlog.bytes, lab.node.broker.parked) == (0, {})


def test_sub_requests_are_forwarded_to_the_controller() -> None:
    cluster = LabCluster()
    assert cluster.run(20_000, lambda: cluster.ready)
    other = next(node for node, lab in cluster.labs.items() if lab.node.broker.metadata.controller is None)

    told = cluster.request(other, creating(NAMES[:300])).topics

    assert [(topic.name, topic.error_code) for topic in told] == [(name, 0) for name in NAMES[:300]]


def test_each_entry_has_the_answer_that_it_gets_alone() -> None:
    _, client = booted()
    client.request(creating(NAMES[:100]))

    told = client.request(describing(NAMES[:120])).results

    assert told == tuple(client.request(describing([name])).results[0] for name in NAMES[:120])


def test_the_entries_beyond_the_largest_response_are_refused() -> None:
    _, client = booted(limits=Limits(answer_bytes_max=10_000))
    client.request(creating(NAMES[:100]))

    told = client.request(describing(NAMES[:100])).results

    assert [topic.error_code for topic in told] == [0] * 50 + [ErrorCode.POLICY_VIOLATION] * 50


def test_a_topic_with_very_many_partitions_is_split() -> None:
    _, client = booted()
    create(client, "t")
    asked = tuple(OffsetForLeaderPartition(partition=index) for index in range(6_000))

    told = client.request(
        OffsetForLeaderEpochRequest(topics=(OffsetForLeaderTopic(topic="t", partitions=asked),))
    ).topics

    assert [len(topic.partitions) for topic in told] == [2_500, 2_500, 1_000]
    assert [partition.partition for topic in told for partition in topic.partitions] == list(range(6_000))


def test_a_flood_of_short_requests_takes_turns() -> None:
    lab, client = booted()
    client.request(creating(NAMES[:10]))
    lab.gives_turns = False
    for _ in range(20):
        client.send(describing(NAMES[:10]))
    assert client.responses_waiting() < 10

    lab.sleep(1)

    assert client.responses_waiting() == 20


def test_a_request_of_too_many_objects_closes_its_connection_before_they_are_made() -> None:
    lab, client = booted()

    client.send(FindCoordinatorRequest(coordinator_keys=("a group with a name",) * 300_000), 4)

    assert client.is_closed
    assert "over the budget" in lab.notes[-1].fields["why"]


@pytest.mark.parametrize(("partitions", "served"), [(1, False), (4_500, True)])
def test_the_cap_on_objects_leaves_room_to_name_each_partition_of_the_cluster(partitions: int, served: bool) -> None:
    _, client = booted(limits=Limits(decoded_bytes_max=10_000))
    create(client, "t", partitions)
    topic = OffsetForLeaderTopic(topic="n" * 249, partitions=(OffsetForLeaderPartition(partition=0),))

    client.send(OffsetForLeaderEpochRequest(topics=(topic,) * 4_500))

    assert (client.is_closed, client.responses_waiting()) == (not served, served)


@pytest.mark.parametrize("version", [0, 1])
def test_many_quotas_are_set_over_several_turns_and_an_entity_that_is_named_twice_is_refused(version: int) -> None:
    def entry(user: str) -> AlterClientQuotasRequestEntryData:
        parts = {"user": user, "client-id": "c"}.items()
        entity = tuple(AlterClientQuotasRequestEntityData(entity_type=kind, entity_name=name) for kind, name in parts)
        return AlterClientQuotasRequestEntryData(entity=entity, ops=(OpData(key="producer_byte_rate", value=1e6),))

    lab, client = booted()
    lab.gives_turns = False
    client.send(AlterClientQuotasRequest(entries=tuple(entry(f"u{n}") for n in [*range(1_200), 0])), version)
    counts = [0]
    while not client.responses_waiting() and len(counts) < 20:
        lab.feed(ev.Woke())
        counts.append(len(lab.node.broker.access.quotas))

    assert max(after - before for before, after in pairwise(counts)) <= 500
    assert counts[-1] == 1_199
    told = [(entry.entity[1].entity_name, entry.error_code) for entry in client.take().entries]
    assert told == [("u0", ErrorCode.INVALID_REQUEST)] * 2 + [(f"u{n}", 0) for n in range(1, 1_200)]
