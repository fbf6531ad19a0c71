"""Each request of the quorum reaches its machine, which answers; clients cannot send most of them."""

from typing import Any

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.raft import messages as m
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import ReplicaKey
from odradek.core.types import NodeId
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.core.wire.narrowing import narrowed
from odradek.core.wire.quorum import (
    AddRaftVoterRequest,
    AddRaftVoterRequestListener,
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    RemoveRaftVoterRequest,
)
from odradek.core.wire.registry import APIS
from tests.support.lab_cluster import CONTROLLERS, LabCluster

STRANGER = ReplicaKey(NodeId(9), b"nine's directory")


@pytest.fixture(scope="module")
def cluster() -> LabCluster:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    return cluster


def raft(cluster: LabCluster) -> Any:
    return cluster.labs[cluster.controller].node.broker.metadata.raft


def ask(cluster: LabCluster, body: Any, node: int = 0) -> Any:
    return cluster.request(node or cluster.controller, body, among_nodes=True)


def fetching(cluster: LabCluster, cluster_id: str = "town") -> Any:
    return m.fetch_request(cluster_id, STRANGER, raft(cluster).epoch, (0, 0), 0, 0, 1 << 20)


def test_a_controller_tells_where_controllers_are_and_not_of_brokers(cluster: LabCluster) -> None:
    other = next(node for node in cluster.labs if node != cluster.controller)
    answer = ask(cluster, DescribeClusterRequest(endpoint_type=2), other)
    assert (answer.error_code, answer.cluster_id, answer.controller_id) == (0, "town", cluster.controller)
    assert [(broker.broker_id, broker.port) for broker in answer.brokers] == [
        (node, CONTROLLERS + node) for node in cluster.labs
    ]
    assert ask(cluster, DescribeClusterRequest()).error_code == ErrorCode.MISMATCHED_ENDPOINT_TYPE


def of_begin(cluster: LabCluster) -> Any:
    return m.begin_request("town", STRANGER.id, raft(cluster).key, m.KnownLeader(STRANGER.id, 0, ()))


def of_end(cluster: LabCluster) -> Any:
    return m.end_request("town", STRANGER.id, 0, (), ())


def of_snapshot(cluster: LabCluster) -> Any:
    return m.snapshot_request("town", STRANGER, 0, SnapshotId(1, 1), 0, 1)


def of_vote(cluster: LabCluster) -> Any:
    return m.vote_request("town", STRANGER, raft(cluster).key, 0, (0, 0), False)


def of_describe(cluster: LabCluster) -> Any:
    part = DescribeQuorumRequestPartitionData(partition_index=0)
    return DescribeQuorumRequest(topics=(DescribeQuorumRequestTopicData(topic_name=m.TOPIC, partitions=(part,)),))


@pytest.mark.parametrize("question", [fetching, of_vote, of_begin, of_end, of_snapshot, of_describe])
def test_a_question_in_any_version_is_answered_in_that_version(cluster: LabCluster, question: Any) -> None:
    """Older versions have no fields for the addresses of nodes, and a node must not fail because of that."""
    api = APIS[type(question(cluster)).__wire__.key]
    for node in cluster.labs:
        for version in range(api.lowest, api.settled + 1):
            answer = cluster.request(node, narrowed(question(cluster), version), version, among_nodes=True)
            assert isinstance(answer, api.response), version
            if question is of_describe:
                told = m.only_partition(cluster.request(node, question(cluster), version))
                assert told is not None
                assert told.leader_id == cluster.controller, version


@pytest.mark.parametrize("question", [of_begin, of_end, of_snapshot])
def test_a_question_of_an_older_epoch_is_fenced(cluster: LabCluster, question: Any) -> None:
    answer = m.only_partition(ask(cluster, question(cluster)))
    assert answer is not None
    assert answer.error_code == ErrorCode.FENCED_LEADER_EPOCH


def test_the_voters_of_a_quorum_that_the_settings_name_cannot_be_changed(cluster: LabCluster) -> None:
    where = AddRaftVoterRequestListener(name="CONTROLLER", host="h", port=1)
    bodies = (
        AddRaftVoterRequest(cluster_id="town", voter_id=9, voter_directory_id=STRANGER.directory, listeners=(where,)),
        RemoveRaftVoterRequest(cluster_id="town", voter_id=9, voter_directory_id=STRANGER.directory),
        m.update_voter_request("town", raft(cluster).epoch, cluster.labs[1].node.broker.metadata.me),
    )
    assert {ask(cluster, body).error_code for body in bodies} == {ErrorCode.UNSUPPORTED_VERSION}
