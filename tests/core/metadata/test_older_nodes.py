"""A stored feature level below the oldest one is raised, but not while a node runs that lacks the new level."""

import pytest

from odradek.core.controller.brokers import features
from odradek.core.controller.state import level
from odradek.core.controller.state.identity import Identity
from odradek.core.limits import Limits
from odradek.core.metadata.older_nodes import PROBE_MS
from odradek.core.node import Node
from tests.core.cluster.test_catch_up import with_topic
from tests.support.lab_cluster import LabCluster

TOO_OLD = level.OLDEST - 1
OLD_RELEASE = Limits(level_max=TOO_OLD)
SOLE_VOTER = {2: "broker", 3: "broker"}
ROLES = {"three voters": {}, "sole voter": SOLE_VOTER, "dedicated controller": SOLE_VOTER | {1: "controller"}}


@pytest.fixture(autouse=True)
def old_release(monkeypatch):
    """A node with the limits `OLD_RELEASE` takes each step with the levels of that release."""
    step = Node.step

    def step_as_installed(node, event, now):
        with monkeypatch.context() as patch:
            if node.limits.level_max == TOO_OLD:
                patch.setattr(level, "OLDEST", TOO_OLD)
                patch.setattr(level, "NEWEST", TOO_OLD)
                patch.setitem(features.FEATURES, level.FEATURE, (1, TOO_OLD))
            return step(node, event, now)

    monkeypatch.setattr(Node, "step", step_as_installed)


def old_cluster(roles=None):
    cluster = with_topic(LabCluster(3, roles, limits=OLD_RELEASE), (2, 3))
    assert levels(cluster) == {TOO_OLD}
    return cluster


def levels(cluster):
    images = [lab.node.broker.metadata.image_with_uncommitted() for lab in cluster.labs.values()]
    return set(map(level.current, images))


def stop(cluster, *nodes):
    for node in nodes:
        cluster.kill(node)


def start(cluster, *nodes, limits=None):
    cluster.limits = limits
    for node in nodes:
        cluster.up(node)


def halted(cluster):
    return {node: lab.halted for node, lab in cluster.labs.items() if lab.halted is not None}


@pytest.mark.parametrize("roles", ROLES.values(), ids=ROLES)
@pytest.mark.parametrize("is_silent", [False, True], ids=["refuses connections", "is silent"])
def test_old_data_gets_the_oldest_level_by_itself_although_a_node_is_dead(roles, is_silent):
    cluster = old_cluster(roles)
    stop(cluster, 1, 2)
    if is_silent:
        cluster.cut |= {(1, 3), (3, 1), (2, 3), (3, 2)}
    else:
        stop(cluster, 3)

    start(cluster, 1, 2)

    assert cluster.run(30_000 + PROBE_MS, lambda: cluster.labs[2].noted("ready"))
    assert level.current(cluster.labs[2].node.broker.metadata.image) == level.OLDEST
    assert "t" in cluster.labs[2].node.broker.topics

    if is_silent:
        stop(cluster, 3)
        cluster.cut.clear()
    start(cluster, 3)
    assert cluster.run(30_000, lambda: cluster.ready)
    assert (levels(cluster), halted(cluster)) == ({level.OLDEST}, {})


@pytest.mark.parametrize("roles", ROLES.values(), ids=ROLES)
@pytest.mark.parametrize("new", [(1,), (2,), (1, 2)], ids=str)
def test_new_nodes_stop_beside_an_old_one_and_leave_the_way_back_open(roles, new):
    cluster = old_cluster(roles)
    stop(cluster, *new)

    start(cluster, *new)
    cluster.run(30_000)

    assert set(halted(cluster)) == set(new)
    assert all("stop all nodes and start all with this release" in why for why in halted(cluster).values())
    assert levels(cluster) == {TOO_OLD}

    stop(cluster, *new)
    start(cluster, *new, limits=OLD_RELEASE)
    assert cluster.run(30_000, lambda: cluster.ready)
    assert (levels(cluster), halted(cluster)) == ({TOO_OLD}, {})


def test_an_old_voter_that_starts_after_the_probes_does_not_elect_a_new_one():
    cluster = old_cluster()
    stop(cluster, 1, 2, 3)
    start(cluster, 1)
    cluster.run(2 * PROBE_MS)

    start(cluster, 2, limits=OLD_RELEASE)
    cluster.run(30_000)

    assert (list(halted(cluster)), levels(cluster)) == ([1], {TOO_OLD})


def test_an_old_node_stops_no_node_of_a_cluster_whose_level_was_raised():
    cluster = old_cluster()
    stop(cluster, 1, 2, 3)
    start(cluster, 1, 2)
    assert cluster.run(30_000, lambda: cluster.ready)

    stop(cluster, 2)
    start(cluster, 3, limits=OLD_RELEASE)
    start(cluster, 2)
    cluster.run(30_000)

    assert not {1, 2} & set(halted(cluster))
    assert cluster.labs[2].noted("ready")


def test_an_old_node_of_another_cluster_at_the_address_of_a_dead_broker_stops_nothing(monkeypatch):
    cluster = old_cluster(SOLE_VOTER)
    stop(cluster, 1, 2, 3)
    with monkeypatch.context() as patch:
        patch.setattr(cluster, "identity", lambda node: Identity("elsewhere", cluster.directory_id(node)))
        cluster.files[3] = {}
        cluster.node_settings[3] = {
            "process.roles": "broker,controller",
            "listeners": cluster.config(3)["listeners"] + ",CONTROLLER://127.0.0.1:9193",
            "controller.quorum.voters": "3@127.0.0.1:9193",
        }
        start(cluster, 3, limits=OLD_RELEASE)
    assert cluster.run(30_000, lambda: cluster.labs[3].noted("ready"))

    start(cluster, 1, 2)

    assert cluster.run(30_000, lambda: cluster.labs[2].noted("ready"))
    assert not halted(cluster)
