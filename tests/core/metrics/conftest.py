"""Three nodes with one replicated topic, for the figures that need others."""

import pytest

from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest
from tests.support.lab_cluster import LabCluster


@pytest.fixture
def cluster() -> LabCluster:
    """The topic `t` has one partition and a replica on each node."""
    cluster = LabCluster(3, min_insync_replicas="3")
    assert cluster.run(10_000, lambda: cluster.ready)
    topic = CreatableTopic(name="t", num_partitions=1, replication_factor=3)
    assert cluster.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5000)).topics[0].error_code == 0
    return cluster


@pytest.fixture
def leader(cluster: LabCluster) -> int:
    """The node that leads it."""
    return next(node for node, lab in cluster.labs.items() if lab.node.broker.topics["t"].leaders[0] is not None)
