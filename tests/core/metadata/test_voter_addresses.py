"""An address enters the set of voters only after that very voter has responded to another node there."""

from unittest.mock import patch

import pytest

from odradek.core import events as ev
from odradek.core.cluster.links import versions_request
from odradek.core.errors import ErrorCode
from odradek.core.metadata.address_probes import WRONG_VOTER_ADDRESS
from odradek.core.raft.raft import Raft
from odradek.core.wire.features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.core.wire.quorum import AddRaftVoterRequest, AddRaftVoterRequestListener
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


def convert(cluster, validate_only=False):
    update = FeatureUpdateKey(feature="kraft.version", max_version_level=1)
    return cluster.request(1, UpdateFeaturesRequest(feature_updates=(update,), validate_only=validate_only))


def knowing_voters_as(*hosts):
    voters = (f"{node}@{host}:{CONTROLLERS + node}" for node, host in zip(NODES, hosts, strict=True))
    return {"controller.quorum.voters": ",".join(voters)}


def fixed_cluster(own, unresolved=lambda node, host, port: False):
    """Node 1 leads three fixed voters, and node 4 is a broker."""
    cluster = NamingCluster(4, {4: "broker"}, own=own)
    cluster.unresolved = unresolved
    cluster.let_lead(1)
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.run(3_000)
    return cluster


def test_a_follower_that_has_moved_is_followed():
    cluster = dynamic_cluster()
    cluster.unresolved = lambda node, host, port: (host, port) == (FIRST_HOST, CONTROLLERS + 2)

    cluster.restart_at(2, "moved")

    assert cluster.run(UPDATED_MS, lambda: cluster.stored_hosts(2) == {"moved"})
    assert cluster.wrong_addresses() == set()


@pytest.mark.parametrize(
    ("host", "port"),
    [("typo", None), (FIRST_HOST, CONTROLLERS + 3), ("alias", BROKERS + 2)],
    ids=["none", "another node", "another listener"],
)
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
        assert convert(cluster).error_code == 0
        cluster.unresolved = lambda node, host, port: (host, port) == (FIRST_HOST, CONTROLLERS + follower)

    cluster.node_settings[follower] = with_spare_listener(follower, "moved")
    cluster.kill(follower)
    cluster.up(follower)
    cluster.run(UPDATED_MS)

    assert cluster.stored_hosts(follower) == {"moved" if is_converted else FIRST_HOST}
    assert ((cluster.controller, "moved") in cluster.dialled) == is_converted
    assert cluster.wrong_addresses() == set()


def test_a_leader_that_reaches_only_itself_at_its_new_address_does_not_store_it():
    cluster = dynamic_cluster()
    cluster.unresolved = lambda node, host, port: host == "vm-1" and node != 1
    cluster.restart_at(1, "vm-1")
    cluster.let_lead(1)
    admission = cluster.labs[1].node.broker.metadata.admission

    cluster.request(1, versions_request(admission._request(cluster.raft(1).me.endpoints[0])), 4, among_nodes=True)

    cluster.run(1_000)
    assert cluster.stored_hosts(1) == {FIRST_HOST}


# Adding a voter -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("port", "responder"),
    [
        (CONTROLLERS + 1, "another process, of node 1,"),
        (BROKERS + 2, "its listener for brokers or clients"),
        (CONTROLLERS + 9, "no node of this cluster"),
    ],
)
def test_a_voter_is_added_only_at_an_address_where_it_responds(port, responder):
    cluster = NamingCluster(2, dynamic=True)
    assert cluster.run(20_000, lambda: cluster.ready)

    def add(port):
        listeners = (AddRaftVoterRequestListener(name="CONTROLLER", host=FIRST_HOST, port=port),)
        disk = cluster.directory_id(2)
        request = AddRaftVoterRequest(timeout_ms=5_000, voter_id=2, voter_directory_id=disk, listeners=listeners)
        return cluster.request(1, request)

    assert f"{FIRST_HOST}:{port}, but {responder} responds there" in add(port).error_message
    assert cluster.raft(1).voters.ids == (1,)
    assert add(CONTROLLERS + 2).error_code == 0


def test_a_controller_that_advertises_another_node_does_not_join_by_itself_and_is_reported():
    servers = {"controller.quorum.bootstrap.servers": f"first:{CONTROLLERS + 1}"}
    own = {2: advertising(2, FIRST_HOST, CONTROLLERS + 1) | servers}
    cluster = NamingCluster(2, dynamic=True, own=own, controller_quorum_auto_join_enable="true")

    cluster.run(UPDATED_MS)
    assert (cluster.raft(1).voters.ids, cluster.wrong_addresses()) == ((1,), {2})

    cluster.restart_at(2, FIRST_HOST)
    assert cluster.run(UPDATED_MS, lambda: cluster.raft(1).voters.ids == (1, 2))
    assert cluster.wrong_addresses() == set()


# Converting fixed voters ----------------------------------------------------------------------------------------------

OWN_NAME_IS_LOCAL = {
    node: knowing_voters_as(*("localhost" if voter == node else FIRST_HOST for voter in NODES)) for node in NODES
}


def test_the_conversion_stores_the_listener_of_a_leader_that_knows_itself_by_a_local_name():
    cluster = fixed_cluster(OWN_NAME_IS_LOCAL)

    assert convert(cluster).error_code == 0

    assert [cluster.stored_hosts(voter) for voter in NODES] == [{FIRST_HOST}] * 3


def test_the_conversion_keeps_the_names_of_the_settings_if_the_voters_advertise_unusable_ones():
    cluster = NamingCluster(own={node: advertising(node, f"vm-{node}") for node in NODES})
    cluster.unresolved = lambda node, host, port: host.startswith("vm-")
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.run(3_000)

    assert convert(cluster).error_code == 0

    cluster.run(UPDATED_MS)
    assert [cluster.stored_hosts(voter) for voter in NODES] == [{FIRST_HOST}] * 3


@pytest.mark.parametrize("validate_only", [False, True])
@pytest.mark.parametrize(
    ("own", "reason"),
    [
        ({1: OWN_NAME_IS_LOCAL[1] | advertising(1, "vm-1")}, "no other node has reached voter 1 at localhost"),
        ({1: knowing_voters_as(FIRST_HOST, FIRST_HOST, "typo")}, "voter 3 has not responded to node 1 at typo"),
        ({2: knowing_voters_as(FIRST_HOST, FIRST_HOST, "outer")}, "node 2 knows voter 3 as outer"),
        ({4: knowing_voters_as("outer", "outer", "outer")}, "node 4 knows voter 1 as outer"),
        ({2: advertising(2, "inner")}, "but that voter advertises inner"),
    ],
)
def test_the_conversion_is_refused_until_the_setting_that_it_names_is_corrected(own, reason, validate_only):
    cluster = fixed_cluster(dict(own), lambda node, host, port: host == "typo")

    response = convert(cluster, validate_only)

    assert (response.error_code, cluster.raft(1).history.kraft_version) == (ErrorCode.INVALID_UPDATE_VERSION, 0)
    assert reason in response.error_message
    assert "controller.quorum.voters" in response.error_message or "advertised.listeners" in response.error_message
    (wrong,) = own
    del cluster.node_settings[wrong]
    cluster.kill(wrong)
    cluster.up(wrong)
    cluster.run(UPDATED_MS)
    assert convert(cluster).error_code == 0


def test_the_conversion_is_possible_as_soon_as_a_restarted_voter_is_ready():
    cluster = fixed_cluster({})
    cluster.kill(3)
    cluster.run(UPDATED_MS)
    cluster.up(3)
    assert cluster.run(20_000, lambda: cluster.ready)

    assert convert(cluster).error_code == 0
