"""The replicas and leaders of partitions: requested by clients, decided by the controller, applied on every node."""

from typing import Any

import pytest

from odradek.core.controller.state.image import PartitionImage
from odradek.core.errors import ErrorCode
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
def cluster() -> LabCluster:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    return cluster


def state(cluster: LabCluster, name: str) -> PartitionImage:
    return cluster.labs[1].node.broker.metadata.image.topics[name].partitions[0]


def reassign(cluster: LabCluster, name: str, *replicas: int) -> Any:
    part = ReassignablePartition(partition_index=0, replicas=replicas)
    body = AlterPartitionReassignmentsRequest(topics=(ReassignableTopic(name=name, partitions=(part,)),))
    return cluster.request(1, body).responses[0].partitions[0]


def test_a_partition_moves_with_its_records_and_leaves_nothing_behind(cluster: LabCluster) -> None:
    cluster.request(1, creation("moves"))
    (before,) = state(cluster, "moves").replicas
    assert produced(cluster.request(before, production("moves", batch(b"a")), 12)).error_code == 0
    after = next(node for node in cluster.labs if node != before)

    assert reassign(cluster, "moves", after).error_code == 0

    assert cluster.run(5_000, lambda: state(cluster, "moves").replicas == (after,))
    cluster.run(1_000)
    assert read_all(cluster.client(after), "moves") == [b"a"]
    assert "moves" not in {replica.name for replica in cluster.labs[before].node.broker.replicas.by_log.values()}
    assert produced(cluster.request(before, production("moves", batch(b"b")), 12)).error_code == (
        ErrorCode.NOT_LEADER_OR_FOLLOWER
    )


def test_a_move_that_waits_for_a_dead_node_is_listed(cluster: LabCluster) -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.request(1, creation("waits"))
    (home,) = state(cluster, "waits").replicas
    dead = next(node for node in cluster.labs if node not in (home, cluster.controller, 1))
    cluster.kill(dead)
    cluster.run(1_000)
    assert reassign(cluster, "waits", dead).error_code == 0
    for node in cluster.labs:
        (topic,) = cluster.request(node, ListPartitionReassignmentsRequest()).topics
        (part,) = topic.partitions
        assert (topic.name, part.adding_replicas, part.removing_replicas) == ("waits", (dead,), (home,))


def test_a_leader_can_be_asked_for(cluster: LabCluster) -> None:
    request = creation("led")
    request.topics[0].replication_factor = 3
    cluster.request(1, request)
    first, second, third = state(cluster, "led").replicas
    assert reassign(cluster, "led", second, third, first).error_code == 0
    assert cluster.run(5_000, lambda: state(cluster, "led").replicas == (second, third, first))
    assert state(cluster, "led").leader == first

    wanted = (TopicPartitions(topic="led", partitions=(0,)),)
    answer = cluster.request(2, ElectLeadersRequest(election_type=0, topic_partitions=wanted))

    assert answer.replica_election_results[0].partition_result[0].error_code == 0
    assert cluster.run(1_000, lambda: state(cluster, "led").leader == second)


@pytest.mark.parametrize("version", [0, 1, 2])
def test_an_election_without_a_controller_is_refused_in_every_version(cluster: LabCluster, version: int) -> None:
    wanted = (TopicPartitions(topic="led", partitions=(0,)),)
    other = next(node for node in cluster.labs if node != cluster.controller)
    answer = cluster.request(other, ElectLeadersRequest(topic_partitions=wanted), version, among_nodes=True)
    assert answer.replica_election_results[0].partition_result[0].error_code == ErrorCode.NOT_CONTROLLER


def test_reassignments_are_listed_by_the_controller_alone(cluster: LabCluster) -> None:
    other = next(node for node in cluster.labs if node != cluster.controller)
    answer = cluster.request(other, ListPartitionReassignmentsRequest(), among_nodes=True)
    assert answer.error_code == ErrorCode.NOT_CONTROLLER


def test_the_level_of_the_quorum_is_named_without_being_changed(cluster: LabCluster) -> None:
    """`kafka-features upgrade --release-version` names it with all others."""
    for level, wanted in ((0, ErrorCode.NONE), (2, ErrorCode.INVALID_UPDATE_VERSION)):
        update = FeatureUpdateKey(feature="kraft.version", max_version_level=level)
        assert cluster.request(1, UpdateFeaturesRequest(feature_updates=(update,))).error_code == wanted
