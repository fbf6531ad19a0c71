"""The replicas and leaders of partitions: requested by clients, decided by the controller, applied on every node."""

from typing import Any

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.quorum.image import PartitionImage
from odradek.core.wire.features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
    TopicPartitions,
)
from tests.support.exchanges import batch, creation, produced, production, read_all
from tests.support.lab_cluster import LabCluster


@pytest.fixture(scope="module")
def town() -> LabCluster:
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    return town


def state(town: LabCluster, name: str) -> PartitionImage:
    return town.labs[1].node.broker.metadata.image.topics[name].partitions[0]


def reassign(town: LabCluster, name: str, *replicas: int) -> Any:
    part = ReassignablePartition(partition_index=0, replicas=replicas)
    body = AlterPartitionReassignmentsRequest(topics=(ReassignableTopic(name=name, partitions=(part,)),))
    return town.request(1, body).responses[0].partitions[0]


def test_a_partition_moves_with_its_records_and_leaves_nothing_behind(town: LabCluster) -> None:
    town.request(1, creation("moves"))
    (before,) = state(town, "moves").replicas
    assert produced(town.request(before, production("moves", batch(b"a")), 12)).error_code == 0
    after = next(node for node in town.labs if node != before)

    assert reassign(town, "moves", after).error_code == 0

    assert town.run(5_000, lambda: state(town, "moves").replicas == (after,))
    town.run(1_000)
    assert read_all(town.client(after), "moves") == [b"a"]
    assert "moves" not in {one.name for one in town.labs[before].node.broker.replicas.by_log.values()}
    assert produced(town.request(before, production("moves", batch(b"b")), 12)).error_code == (
        ErrorCode.NOT_LEADER_OR_FOLLOWER
    )


def test_a_move_that_waits_for_a_dead_node_is_listed(town: LabCluster) -> None:
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    town.request(1, creation("waits"))
    (home,) = state(town, "waits").replicas
    dead = next(node for node in town.labs if node not in (home, town.controller, 1))
    town.kill(dead)
    town.run(1_000)
    assert reassign(town, "waits", dead).error_code == 0
    for node in town.labs:
        (topic,) = town.request(node, ListPartitionReassignmentsRequest()).topics
        (part,) = topic.partitions
        assert (topic.name, part.adding_replicas, part.removing_replicas) == ("waits", (dead,), (home,))


def test_a_leader_can_be_asked_for(town: LabCluster) -> None:
    request = creation("led")
    request.topics[0].replication_factor = 3
    town.request(1, request)
    first, second, third = state(town, "led").replicas
    assert reassign(town, "led", second, third, first).error_code == 0
    assert town.run(5_000, lambda: state(town, "led").replicas == (second, third, first))
    assert state(town, "led").leader == first

    wanted = (TopicPartitions(topic="led", partitions=(0,)),)
    answer = town.request(2, ElectLeadersRequest(election_type=0, topic_partitions=wanted))

    assert answer.replica_election_results[0].partition_result[0].error_code == 0
    assert town.run(1_000, lambda: state(town, "led").leader == second)


@pytest.mark.parametrize("version", [0, 1, 2])
def test_an_election_without_a_controller_is_refused_in_every_version(town: LabCluster, version: int) -> None:
    wanted = (TopicPartitions(topic="led", partitions=(0,)),)
    other = next(node for node in town.labs if node != town.controller)
    answer = town.request(other, ElectLeadersRequest(topic_partitions=wanted), version, among_nodes=True)
    assert answer.replica_election_results[0].partition_result[0].error_code == ErrorCode.NOT_CONTROLLER


def test_reassignments_are_listed_by_the_controller_alone(town: LabCluster) -> None:
    other = next(node for node in town.labs if node != town.controller)
    answer = town.request(other, ListPartitionReassignmentsRequest(), among_nodes=True)
    assert answer.error_code == ErrorCode.NOT_CONTROLLER


def test_the_level_of_the_quorum_is_named_without_being_changed(town: LabCluster) -> None:
    """`kafka-features upgrade --release-version` names it with all others."""
    for level, wanted in ((0, ErrorCode.NONE), (1, ErrorCode.INVALID_UPDATE_VERSION)):
        update = FeatureUpdateKey(feature="kraft.version", max_version_level=level)
        assert town.request(1, UpdateFeaturesRequest(feature_updates=(update,))).error_code == wanted
