"""A node without an authorizer does not silently ignore the ACLs of its cluster."""

from functools import partial
from types import SimpleNamespace

import pytest

from odradek.core.base.notes import READY
from odradek.core.kernel.lifecycle import IGNORED_ACLS
from tests.support.bad_machines import BadMachines
from tests.support.lab_cluster import BOTH
from tests.support.secured import SETTINGS, grant, revoking

ACL = "READ TOPIC t"
ALLOW = "allow.acls.without.authorizer"


def with_acl(roles, unguarded=None, **settings):
    own = {node: SETTINGS for node in roles if node != unguarded}
    cluster = BadMachines(len(roles), roles=roles, own=own, **settings)
    grant(administrator(cluster), ACL)
    cluster.run(1000)
    return cluster


def administrator(cluster):
    first_broker = min(node for node in cluster.labs if cluster.roles[node] != "controller")
    return SimpleNamespace(request=partial(cluster.request, first_broker))


def restarted(cluster, node, settings):
    if node in cluster.labs:
        cluster.kill(node)
    cluster.node_settings[node] = settings
    lab = cluster.up(node)
    cluster.run(15_000, lambda: lab.halted is not None or lab.node.life.catch_up.done)
    return lab


@pytest.mark.parametrize(
    ("roles", "node"),
    [
        ({1: BOTH}, 1),
        ({1: BOTH, 2: "broker"}, 2),
        ({1: "controller", 2: "broker"}, 1),
        ({1: BOTH, 2: BOTH, 3: "controller"}, 3),
    ],
    ids=["single node", "broker", "sole controller", "one of three voters"],
)
def test_a_node_refuses_to_start_and_names_the_setting_that_allows_it(roles, node):
    cluster = with_acl(roles)

    lab = restarted(cluster, node, {})

    assert ALLOW in lab.halted
    assert roles[node] == "controller" or not lab.noted(READY)
    assert restarted(cluster, node, {ALLOW: "true"}).halted is None


def test_a_broker_starts_if_the_last_acl_was_deleted_while_it_was_down():
    cluster = with_acl({1: BOTH, 2: "broker"})
    cluster.kill(2)
    administrator(cluster).request(revoking())

    assert restarted(cluster, 2, {}).noted(READY)
    assert cluster.faults(2) == set()


def test_a_running_node_reports_acls_for_as_long_as_they_exist():
    cluster = with_acl({1: BOTH, 2: "broker"}, unguarded=2)
    assert cluster.faults(1, 2) == {(2, IGNORED_ACLS.name)}

    administrator(cluster).request(revoking())
    cluster.run(1000)

    assert cluster.faults(1, 2) == set()


def test_under_emulation_a_node_starts_as_in_kafka():
    cluster = with_acl({1: BOTH}, emulate_kafka="true")

    assert restarted(cluster, 1, {}).noted(READY)
