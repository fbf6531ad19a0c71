"""Markers reach the leaders of other nodes, through fail-overs and reassignments."""

import pytest

from odradek.core.wire.placement import AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import visible, with_remote_leader


@pytest.mark.parametrize("v2", [False, True])
@pytest.mark.parametrize("dead", [1, 2])
def test_a_commit_outlives_its_coordinator_and_its_leader(dead: int, v2: bool) -> None:
    town, p = with_remote_leader(v2)
    p.write(b"aborted", at=town.client(2))
    p.end(False)
    p.write(b"kept", at=town.client(2))
    p.client.send(*p.ending())
    town.kill(dead)
    town.run(20_000)
    p.client = town.client(3 if dead == 1 else 1)
    assert p.end() == 0
    town.run(1_000)
    assert [visible(town.client(node)) for node in town.labs] == [[b"kept"]] * 2


def move(town: LabCluster, *nodes: int, name: str = "t") -> None:
    for node in nodes:
        topic = ReassignableTopic(name=name, partitions=(ReassignablePartition(partition_index=0, replicas=(node,)),))
        town.request(1, AlterPartitionReassignmentsRequest(topics=(topic,)))
        town.run(5_000)


def test_a_partition_moves_with_its_open_and_aborted_transactions() -> None:
    town, p = with_remote_leader()
    p.write(b"aborted", at=town.client(2))
    p.end(False)
    p.write(b"open", at=town.client(2))
    move(town, 2, 3)
    assert town.labs[3].noted("replica removed")
    assert town.labs[3].node.broker.leader_of("t", 0).replicas == (3,)
    assert (visible(town.client(3)), p.end(), visible(town.client(3))) == ([], 0, [b"open"])
