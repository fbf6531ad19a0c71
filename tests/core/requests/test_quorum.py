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
def town() -> LabCluster:
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    return town


def raft(town: LabCluster) -> Any:
    return town.labs[town.controller].node.broker.metadata.raft


def ask(town: LabCluster, body: Any, node: int = 0) -> Any:
    return town.request(node or town.controller, body, among_nodes=True)


def fetching(town: LabCluster, cluster: str = "town") -> Any:
    return m.fetch_request(cluster, STRANGER, raft(town).epoch, (0, 0), 0, 0, 1 << 20)


def test_a_controller_tells_where_controllers_are_and_not_of_brokers(town: LabCluster) -> None:
    other = next(node for node in town.labs if node != town.controller)
    answer = ask(town, DescribeClusterRequest(endpoint_type=2), other)
    assert (answer.error_code, answer.cluster_id, answer.controller_id) == (0, "town", town.controller)
    assert [(one.broker_id, one.port) for one in answer.brokers] == [(node, CONTROLLERS + node) for node in town.labs]
    assert ask(town, DescribeClusterRequest()).error_code == ErrorCode.MISMATCHED_ENDPOINT_TYPE


def of_begin(town: LabCluster) -> Any:
    return m.begin_request("town", STRANGER.id, raft(town).key, m.KnownLeader(STRANGER.id, 0, ()))


def of_end(town: LabCluster) -> Any:
    return m.end_request("town", STRANGER.id, 0, (), ())


def of_snapshot(town: LabCluster) -> Any:
    return m.snapshot_request("town", STRANGER, 0, SnapshotId(1, 1), 0, 1)


def of_vote(town: LabCluster) -> Any:
    return m.vote_request("town", STRANGER, raft(town).key, 0, (0, 0), False)


def of_describe(town: LabCluster) -> Any:
    part = DescribeQuorumRequestPartitionData(partition_index=0)
    return DescribeQuorumRequest(topics=(DescribeQuorumRequestTopicData(topic_name=m.TOPIC, partitions=(part,)),))


@pytest.mark.parametrize("question", [fetching, of_vote, of_begin, of_end, of_snapshot, of_describe])
def test_a_question_in_any_version_is_answered_in_that_version(town: LabCluster, question: Any) -> None:
    """Older versions have no fields for the addresses of nodes, and a node must not fail because of that."""
    api = APIS[type(question(town)).__wire__.key]
    for node in town.labs:
        for version in range(api.lowest, api.settled + 1):
            answer = town.request(node, narrowed(question(town), version), version, among_nodes=True)
            assert isinstance(answer, api.response), version
            if question is of_describe:
                told = m.only_partition(town.request(node, question(town), version))
                assert told is not None
                assert told.leader_id == town.controller, version


@pytest.mark.parametrize("question", [of_begin, of_end, of_snapshot])
def test_a_question_of_an_older_epoch_is_fenced(town: LabCluster, question: Any) -> None:
    answer = m.only_partition(ask(town, question(town)))
    assert answer is not None
    assert answer.error_code == ErrorCode.FENCED_LEADER_EPOCH


def test_the_voters_of_a_quorum_that_the_settings_name_cannot_be_changed(town: LabCluster) -> None:
    where = AddRaftVoterRequestListener(name="CONTROLLER", host="h", port=1)
    bodies = (
        AddRaftVoterRequest(cluster_id="town", voter_id=9, voter_directory_id=STRANGER.directory, listeners=(where,)),
        RemoveRaftVoterRequest(cluster_id="town", voter_id=9, voter_directory_id=STRANGER.directory),
        m.update_voter_request("town", raft(town).epoch, town.labs[1].node.broker.metadata.me),
    )
    assert {ask(town, body).error_code for body in bodies} == {ErrorCode.UNSUPPORTED_VERSION}
