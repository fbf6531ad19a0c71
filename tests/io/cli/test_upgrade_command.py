"""`odradek cluster upgrade` judges by all nodes, whichever one it reaches first."""

import pytest

from odradek.core.controller.state.level import FEATURE
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect


def install_new_release(cluster, *nodes):
    for node in nodes:
        cluster.older.remove(node)
        cluster.kill(node)
        cluster.up(node)
        assert cluster.run(60_000, lambda: cluster.ready)


@pytest.mark.parametrize("roles", [{}, {1: "controller", 2: "broker", 3: "broker"}])
def test_the_older_nodes_are_named_until_all_have_the_new_release(odradek, monkeypatch, roles):
    cluster = LabCluster(3, roles, older=(1, 2, 3))
    connect(monkeypatch, cluster)
    install_new_release(cluster, 1)

    refused = odradek("cluster", "upgrade", "-b", "127.0.0.1:9093")
    assert (refused.code, refused.out) == (1, "")
    assert "new release on node 2, node 3:" in refused.err

    install_new_release(cluster, 2, 3)
    assert f"{FEATURE} was upgraded" in odradek.ok("cluster", "upgrade").out


def test_a_node_that_cannot_be_reached_is_named(odradek, monkeypatch):
    cluster = LabCluster(2, {2: "broker"})
    connect(monkeypatch, cluster)
    cluster.kill(2)

    assert "node 2 cannot be reached" in odradek.ok("cluster", "upgrade").err
