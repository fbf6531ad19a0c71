"""The number of replicas with which the registry creates its topic."""

import pytest

from odradek.io.web.registry.topic import prepare
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect


@pytest.mark.parametrize("node_count", [2, 3])
def test_the_topic_gets_a_replica_on_each_broker_even_if_one_is_down(monkeypatch, node_count):
    cluster = LabCluster(node_count)
    client = connect(monkeypatch, cluster)
    if cluster.labs.pop(3, None):
        cluster.disconnect(3)
        cluster.run(15_000)
    assert len(client.nodes()) == 2

    prepare(client, "_schemas")

    assert len(client.retry(lambda: client.topic("_schemas")).partitions[0].replicas) == node_count
