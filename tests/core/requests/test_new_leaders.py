"""A client that asks the wrong node for a partition is told its leader (KIP-951)."""

from typing import Any

import pytest

from odradek.core.controller.state.image import PartitionImage
from odradek.core.errors import ErrorCode
from odradek.core.wire.fetch import FetchRequest
from tests.support.exchanges import batch, creation, fetched, fetching, produced, production
from tests.support.lab_cluster import BROKERS, LabCluster

Hints = tuple[tuple[int, int] | None, list[tuple[int, str, int]]]


@pytest.fixture
def cluster() -> LabCluster:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    request = creation("t", 1)
    request.topics[0].replication_factor = 3
    assert cluster.request(1, request).topics[0].error_code == 0
    return cluster


def known_by(cluster: LabCluster, node: int) -> PartitionImage:
    """What a node knows of the partition."""
    return cluster.labs[node].node.broker.metadata.image.topics["t"].partitions[0]


def another(cluster: LabCluster, node: int) -> int:
    """A node that is up, and is not this one."""
    return next(other for other in cluster.labs if other != node)


def asking(cluster: LabCluster, offset: int = 0, epoch: int = -1) -> FetchRequest:
    lab = next(iter(cluster.labs.values()))
    return fetching("", (0, offset), topic_id=lab.node.broker.topics["t"].id, current_leader_epoch=epoch)


def hints(answer: Any, part: Any) -> Hints:
    """The leader that a partition's result names with its epoch, and where the answer says that nodes are."""
    leader = part.current_leader
    ends = [(endpoint.node_id, endpoint.host, endpoint.port) for endpoint in answer.node_endpoints]
    return None if leader is None else (leader.leader_id, leader.leader_epoch), ends


def to(leader: PartitionImage) -> Hints:
    return (leader.leader, leader.leader_epoch), [(leader.leader, "127.0.0.1", BROKERS + leader.leader)]


def test_a_producer_that_waits_for_replicas_is_told_the_next_leader(cluster: LabCluster) -> None:
    """Its records are written and not replicated when the node is replaced."""
    old = known_by(cluster, 1)
    rest = another(cluster, old.leader)
    client = cluster.client(old.leader)
    cluster.cut = {(node, old.leader) for node in old.replicas if node != old.leader}
    client.send(production("t", batch(b"a"), timeout_ms=60_000), 12)
    assert cluster.run(30_000, lambda: known_by(cluster, rest).leader != old.leader)
    cluster.cut.clear()
    assert cluster.run(30_000, client.responses_waiting)
    answer = client.take()
    assert produced(answer).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert hints(answer, produced(answer)) == to(known_by(cluster, rest))


def test_a_consumer_that_knows_an_older_epoch_is_told_the_new_one(cluster: LabCluster) -> None:
    old = known_by(cluster, 1)
    cluster.kill(old.leader)
    rest = another(cluster, old.leader)
    assert cluster.run(30_000, lambda: known_by(cluster, rest).leader not in (old.leader, -1))
    new = known_by(cluster, rest)
    answer = cluster.request(new.leader, asking(cluster, epoch=old.leader_epoch), 18)
    assert fetched(answer).error_code == ErrorCode.FENCED_LEADER_EPOCH
    assert hints(answer, fetched(answer)) == to(new)
