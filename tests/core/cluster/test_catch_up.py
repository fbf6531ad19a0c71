"""After a start, a node is ready when it has caught up with the cluster."""

import pytest

from odradek.core.metrics.readiness import why_not_ready
from odradek.core.wire.placement import AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from tests.support.exchanges import batch, deletion, produced, production
from tests.support.lab_cluster import LabCluster

ROLES = {1: "broker", 2: "broker", 3: "broker", 4: "controller"}


def reason(cluster, node):
    return why_not_ready(cluster.labs[node].node)


def all_get_ready(cluster):
    return cluster.run(30_000, lambda: not any(reason(cluster, node) for node in cluster.labs))


def partition(cluster):
    return cluster.labs[cluster.controller].node.broker.metadata.image.topics["t"].partitions[0]


def with_topic(cluster, *replicas):
    """Create the topic `t`, with one partition for each tuple of replicas."""
    assert all_get_ready(cluster)
    assignments = tuple(
        CreatableReplicaAssignment(partition_index=number, broker_ids=nodes) for number, nodes in enumerate(replicas)
    )
    topic = CreatableTopic(name="t", num_partitions=-1, replication_factor=-1, assignments=assignments)
    assert cluster.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5000)).topics[0].error_code == 0
    return cluster


def restart_cut_off_from_node_1(cluster, node):
    cluster.kill(node)
    cluster.cut.add((node, 1))
    cluster.run(1_000)
    cluster.up(node)
    cluster.run(5_000)


def test_a_restarted_broker_is_ready_only_when_it_is_in_every_isr():
    cluster = with_topic(LabCluster(4, ROLES), (1, 2, 3), (2, 3, 1), (1, 3, 2))
    restart_cut_off_from_node_1(cluster, 3)
    assert reason(cluster, 3) == "replicas are not in sync yet: t-0 and 1 more"
    cluster.cut.clear()
    assert all_get_ready(cluster)
    assert 3 in partition(cluster).isr


def test_a_broker_that_falls_behind_later_stays_ready():
    cluster = with_topic(LabCluster(4, ROLES, replica_lag_time_max_ms="2000"), (1, 2, 3))
    cluster.cut.add((3, 1))
    assert produced(cluster.request(1, production("t", batch(b"x"), acks=1), 12)).error_code == 0
    assert cluster.run(20_000, lambda: 3 not in partition(cluster).isr)
    cluster.run(1_000)
    assert reason(cluster, 3) == ""


def test_the_wait_ends_when_the_only_leader_is_gone_for_good():
    cluster = with_topic(LabCluster(4, ROLES), (1, 3))
    restart_cut_off_from_node_1(cluster, 3)
    assert reason(cluster, 3) == "replicas are not in sync yet: t-0"
    cluster.kill(1)
    assert all_get_ready(cluster)
    assert partition(cluster).leader == -1


def test_the_wait_ends_when_the_topic_is_deleted():
    cluster = with_topic(LabCluster(4, ROLES), (1, 3))
    restart_cut_off_from_node_1(cluster, 3)
    cluster.request(2, deletion("t"))
    assert all_get_ready(cluster)


def test_a_replica_that_is_being_added_is_not_waited_for():
    cluster = with_topic(LabCluster(4, ROLES), (1, 2))
    cluster.cut.add((3, 1))
    move = ReassignableTopic(name="t", partitions=(ReassignablePartition(partition_index=0, replicas=(1, 2, 3)),))
    cluster.request(1, AlterPartitionReassignmentsRequest(topics=(move,)))
    restart_cut_off_from_node_1(cluster, 3)
    assert partition(cluster).adding == (3,)
    assert reason(cluster, 3) == ""


@pytest.mark.parametrize("returning", [(1, 2, 3), (2, 3)])
def test_nodes_that_start_together_get_ready(returning):
    cluster = with_topic(LabCluster(3, min_insync_replicas="2"), (1, 2, 3), (2, 3, 1), (3, 1, 2))
    for node in (1, 2, 3):
        cluster.kill(node)
    for node in returning:
        cluster.up(node)
    assert all_get_ready(cluster)


def test_a_controller_is_ready_only_with_the_metadata_that_it_has_missed():
    cluster = LabCluster(4, {1: "broker", 2: "controller", 3: "controller", 4: "controller"})
    assert all_get_ready(cluster)
    follower = next(node for node in (2, 3, 4) if node != cluster.controller)
    cluster.kill(follower)
    with_topic(cluster, (1,))
    lab = cluster.up(follower)
    seen = set()
    # The function is called for every effect, and lets none fail.
    lab.fail = lambda effect: seen.add((why_not_ready(lab.node), "t" in lab.node.broker.metadata.image.topics))
    assert all_get_ready(cluster)
    assert ("catching up with the metadata", False) in seen
    assert ("", False) not in seen
