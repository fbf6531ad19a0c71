"""A voter's address replaces a known one only after that very node has responded there."""

from unittest.mock import patch

import pytest

from odradek.core import events as ev
from odradek.core.metadata.address_probes import WRONG_VOTER_ADDRESS
from odradek.core.raft.raft import Raft
from odradek.core.wire.features import FeatureUpdateKey, UpdateFeaturesRequest
from tests.support.exchanges import creation
from tests.support.lab_cluster import BROKERS, CONTROLLERS, LabCluster

FIRST_HOST = "127.0.0.1"
NODES = (1, 2, 3)
UPDATED_MS = 15_000


class NamingCluster(LabCluster):
    """A cluster in which every host name leads to the node of the port, except where a test says otherwise."""

    def __init__(self, *arguments, **options):
        self.unresolved = lambda node, host, port: False
        """Returns whether the connections of a node to this address fail."""
        self.dialled = set()
        super().__init__(*arguments, **options)

    def _connect(self, node, lab, dial):
        self.dialled.add((node, dial.host))
        if self.unresolved(node, dial.host, dial.port):
            lab.feed(ev.Closed(dial.conn))
        else:
            super()._connect(node, lab, dial)

    def raft(self, node):
        return self.labs[node].node.broker.metadata.raft

    def stored_hosts(self, voter):
        return {self.raft(node).voters.endpoints_of(voter)[0].host for node in self.labs}

    def wrong_addresses(self):
        observed = (lab.node.broker.observations.current for lab in self.labs.values())
        return {node for current in observed for node, kind in current if kind == WRONG_VOTER_ADDRESS.name}

    def restart_at(self, node, host, port=None):
        self.node_settings[node] = advertising(node, host, port)
        self.kill(node)
        self.up(node)

    def let_lead(self, node):
        """Keep the others from running for election, until this node leads."""
        with patch.object(Raft, "may_campaign", property(lambda raft: raft.key.id == node)):
            assert self.run(30_000, lambda: self.controller == node)


def advertising(node, host, port=None):
    controller = f"CONTROLLER://{host}:{port or CONTROLLERS + node}"
    return {"advertised.listeners": f"PLAINTEXT://{FIRST_HOST}:{BROKERS + node},{controller}"}


def with_spare_listener(node, controller_host):
    controllers = f"CONTROLLER://{controller_host}:{CONTROLLERS + node},SPARE://{FIRST_HOST}:{CONTROLLERS + 100 + node}"
    return {
        "listeners": f"PLAINTEXT://{FIRST_HOST}:{BROKERS + node},{controllers}",
        "controller.listener.names": "CONTROLLER,SPARE",
    }


def dynamic_cluster(count=3):
    """Node 1 leads a dynamic quorum, which the others have joined."""
    servers = ",".join(f"{FIRST_HOST}:{CONTROLLERS + node}" for node in NODES)
    cluster = NamingCluster(count, dynamic=True, controller_quorum_auto_join_enable="true")
    assert cluster.run(60_000, lambda: cluster.ready and len(cluster.raft(1).voters.ids) == count)
    cluster.run(1_000)
    if count > 1:
        cluster.more["controller.quorum.bootstrap.servers"] = servers
    return cluster


def test_a_follower_that_has_moved_is_followed():
    cluster = dynamic_cluster()
    cluster.unresolved = lambda node, host, port: (host, port) == (FIRST_HOST, CONTROLLERS + 2)

    cluster.restart_at(2, "moved")

    assert cluster.run(UPDATED_MS, lambda: cluster.stored_hosts(2) == {"moved"})
    assert cluster.wrong_addresses() == set()


@pytest.mark.parametrize(("host", "port"), [("typo", None), (FIRST_HOST, CONTROLLERS + 3)], ids=["none", "another"])
def test_an_address_at_which_the_follower_does_not_respond_is_reported_and_not_stored(host, port):
    cluster = dynamic_cluster()
    cluster.unresolved = lambda node, host, port: host == "typo"
    before = cluster.raft(1).voters

    cluster.restart_at(2, host, port)
    cluster.run(UPDATED_MS)

    assert cluster.raft(1).voters == before
    assert cluster.wrong_addresses() == {2}


def test_an_address_that_begins_to_work_later_is_stored_then():
    cluster = dynamic_cluster()
    cluster.unresolved = lambda node, host, port: host == "late"
    cluster.restart_at(2, "late")
    assert cluster.run(UPDATED_MS, cluster.wrong_addresses)

    cluster.unresolved = lambda node, host, port: False

    assert cluster.run(UPDATED_MS, lambda: cluster.stored_hosts(2) == {"late"})
    assert cluster.wrong_addresses() == set()


@pytest.mark.parametrize("is_former_address_gone", [False, True])
@pytest.mark.parametrize("count", [1, 3])
def test_a_leader_records_its_own_new_address(count, is_former_address_gone):
    cluster = dynamic_cluster(count)
    cluster.unresolved = lambda node, host, port: (
        is_former_address_gone and (host, port) == (FIRST_HOST, CONTROLLERS + 1)
    )

    cluster.restart_at(1, "moved")
    cluster.let_lead(1)
    epoch = cluster.raft(1).epoch

    assert cluster.run(2_000, lambda: cluster.stored_hosts(1) == {"moved"})
    assert cluster.raft(1).epoch == epoch


def test_a_leader_whose_name_only_its_own_machine_resolves_keeps_its_address_and_its_followers():
    cluster = dynamic_cluster()
    cluster.unresolved = lambda node, host, port: host == "vm-1" and node != 1

    cluster.restart_at(1, "vm-1")
    cluster.let_lead(1)
    epoch = cluster.raft(1).epoch
    cluster.run(UPDATED_MS)

    assert (cluster.stored_hosts(1), cluster.raft(1).epoch) == ({FIRST_HOST}, epoch)
    assert cluster.wrong_addresses() == {1}
    assert cluster.request(2, creation("orders")).topics[0].error_code == 0


@pytest.mark.parametrize("do_names_resolve", [False, True])
def test_fixed_voters_use_their_configured_addresses_whatever_the_leader_announces(do_names_resolve):
    cluster = NamingCluster(own={node: advertising(node, f"vm-{node}") for node in NODES})
    cluster.unresolved = lambda node, host, port: host.startswith("vm-") and not do_names_resolve
    assert cluster.run(20_000, lambda: cluster.ready)
    epoch = cluster.raft(1).epoch

    cluster.run(UPDATED_MS)

    assert cluster.raft(1).epoch == epoch
    assert {host for _, host in cluster.dialled} == {FIRST_HOST}
    assert cluster.wrong_addresses() == set()


def test_a_fixed_voter_that_has_moved_can_lead_before_the_settings_of_the_others_are_changed():
    cluster = NamingCluster()
    assert cluster.run(20_000, lambda: cluster.ready)
    leader = cluster.controller
    cluster.run(1_000)
    cluster.unresolved = lambda node, host, port: (host, port) == (FIRST_HOST, CONTROLLERS + leader)

    cluster.restart_at(leader, "moved")
    cluster.let_lead(leader)
    epoch = cluster.raft(leader).epoch
    cluster.run(UPDATED_MS)

    assert (cluster.controller, cluster.raft(leader).epoch) == (leader, epoch)
    assert cluster.request(leader % 3 + 1, creation("orders")).topics[0].error_code == 0
    assert cluster.stored_hosts(leader) == {FIRST_HOST}


@pytest.mark.parametrize("is_converted", [False, True])
def test_nodes_with_two_controller_listeners_use_their_configured_voters_only_until_the_conversion(is_converted):
    """The nodes of a secured quorum choose among addresses in the same way."""
    cluster = NamingCluster(own={node: with_spare_listener(node, FIRST_HOST) for node in NODES})
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.run(1_000)
    follower = next(node for node in NODES if node != cluster.controller)
    if is_converted:
        update = FeatureUpdateKey(feature="kraft.version", max_version_level=1)
        assert cluster.request(follower, UpdateFeaturesRequest(feature_updates=(update,))).error_code == 0
        cluster.unresolved = lambda node, host, port: (host, port) == (FIRST_HOST, CONTROLLERS + follower)

    cluster.node_settings[follower] = with_spare_listener(follower, "moved")
    cluster.kill(follower)
    cluster.up(follower)
    cluster.run(UPDATED_MS)

    assert cluster.stored_hosts(follower) == {"moved" if is_converted else FIRST_HOST}
    assert ((cluster.controller, "moved") in cluster.dialled) == is_converted
    assert cluster.wrong_addresses() == set()
