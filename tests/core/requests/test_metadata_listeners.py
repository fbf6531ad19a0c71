"""These tests check what Metadata says of a broker that lacks the listener of the client."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from tests.support.lab_cluster import BROKERS, CONTROLLERS, LabCluster


def with_new_listener(node):
    """Return the settings with which the tests' clients reach a node at the listener NEW."""
    old = f"PLAINTEXT://127.0.0.1:{BROKERS + 200 + node},CONTROLLER://127.0.0.1:{CONTROLLERS + node}"
    return {
        "listeners": f"NEW://127.0.0.1:{BROKERS + node},{old}",
        "listener.security.protocol.map": "NEW:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
    }


def partitions(cluster, version):
    (topic,) = cluster.request(1, MetadataRequest(topics=None), version).topics
    return [(state.error_code, state.leader_id, list(state.offline_replicas)) for state in topic.partitions]


@pytest.mark.parametrize(("version", "code"), [(5, ErrorCode.LEADER_NOT_AVAILABLE), (6, ErrorCode.LISTENER_NOT_FOUND)])
def test_a_leader_is_named_only_when_it_has_the_listener_of_the_client(version, code):
    cluster = LabCluster(3, own={1: with_new_listener(1)})
    assert cluster.run(30_000, lambda: cluster.ready)
    replicas = tuple(CreatableReplicaAssignment(partition_index=at, broker_ids=(at + 1,)) for at in range(2))
    topic = CreatableTopic(name="t", num_partitions=-1, replication_factor=-1, assignments=replicas)
    assert not cluster.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000)).topics[0].error_code
    cluster.run(1_000)

    assert partitions(cluster, version) == [(0, 1, []), (code, -1, [2])]
    cluster.kill(2)
    cluster.node_settings[2] = with_new_listener(2)
    cluster.up(2)
    cluster.run(20_000)

    assert partitions(cluster, version) == [(0, 1, []), (0, 2, [])]
