"""Markers reach the leaders of other nodes, through fail-overs and reassignments."""

import pytest

from odradek.core.wire.placement import AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import visible, with_remote_leader


@pytest.mark.parametrize("v2", [False, True])
@pytest.mark.parametrize("dead", [1, 2])
def test_a_commit_outlives_its_coordinator_and_its_leader(dead: int, v2: bool) -> None:
    cluster, p = with_remote_leader(v2)
    p.write(b"aborted", at=cluster.client(2))
    p.end(False)
    p.write(b"kept", at=cluster.client(2))
    p.client.send(*p.ending())
    cluster.kill(dead)
    cluster.run(20_000)
    p.client = cluster.client(3 if dead == 1 else 1)
    assert p.end() == 0
    cluster.run(1_000)
    assert [visible(cluster.client(node)) for node in cluster.labs] == [[b"kept"]] * 2


def move(cluster: LabCluster, *nodes: int, name: str = "t") -> None:
    for node in nodes:
        topic = ReassignableTopic(name=name, partitions=(ReassignablePartition(partition_index=0, replicas=(node,)),))
        cluster.request(1, AlterPartitionReassignmentsRequest(topics=(topic,)))
        cluster.run(5_000)


def test_a_partition_moves_with_its_open_and_aborted_transactions() -> None:
    cluster, p = with_remote_leader()
    p.write(b"aborted", at=cluster.client(2))
    p.end(False)
    p.write(b"open", at=cluster.client(2))
    move(cluster, 2, 3)
    assert cluster.labs[3].noted("replica removed")
    assert cluster.labs[3].node.broker.leader_of("t", 0).replicas == (3,)
    assert (visible(cluster.client(3)), p.end(), visible(cluster.client(3))) == ([], 0, [b"open"])
