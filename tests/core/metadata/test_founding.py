"""A node with a new disk serves no second cluster, and a rightful sole voter is never stopped."""

import pytest

from odradek.core import effects as ef
from odradek.core.base.notes import NOT_ALONE
from odradek.core.cluster.introduction import Introduction
from odradek.core.cluster.links import versions_request
from odradek.core.controller.era import Era, Origin, era_record
from odradek.core.errors import ErrorCode
from odradek.core.events import Started
from odradek.core.features.groups.handlers.offset_handlers import CommitByName
from odradek.core.metadata import snapshots
from odradek.core.metadata.founding import SEARCH_MS, SECOND_CLUSTER, SECOND_CLUSTER_FILE, WAITS_FOR_QUORUM
from odradek.core.offline.fork import Fork
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, voter_set
from odradek.core.wire.quorum import RemoveRaftVoterRequest
from odradek.core.wire.structs import encode_struct
from tests.support import exchanges as x
from tests.support.copies import CopyingCluster
from tests.support.lab import IDENTITY, Lab
from tests.support.lab_cluster import BROKERS, CONTROLLERS, LabCluster
from tests.support.logins import USERS

SERVERS = "controller.quorum.bootstrap.servers"
ALL_SERVERS = ",".join(f"127.0.0.1:{CONTROLLERS + node}" for node in (1, 2, 3))
SASL = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": 'PlainLoginModule required username="node" password="secret" user_node="secret";',
}
ACLS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
LARGER_QUORUM = Introduction(
    cluster_id="town", node_id=2, has_history=True, era=era_record(Era(0, b"o" * 16, Origin.FOUNDING)), voter_count=3
)


class GrownCluster(CopyingCluster):
    """Three voters that have grown from node 1, which is the only bootstrap server of all."""

    def __init__(self, **more):
        self.identities = {}
        super().__init__(dynamic=True, **more)
        self.configs = {}

    def identity(self, machine):
        return self.identities.get(machine) or super().identity(machine)

    def raft(self, machine):
        return self.labs[machine].node.broker.metadata.raft

    def replace_first_disk(self, is_marked):
        self.kill(1)
        assert self.run(30_000, lambda: self.controller and self.partition(2).leader in (2, 3))
        identity = self.identity(1)._replace(directory_id=b"the new disk of1")
        self.identities[1] = identity.without_initial_controllers() if is_marked else identity
        self.files[1] = {}

    def restart(self, machine):
        self.kill(machine)
        return self.up(machine)

    def remove_voter(self, node, at):
        request = RemoveRaftVoterRequest(cluster_id="town", voter_id=node, voter_directory_id=self.directory_id(node))
        assert self.request(at, request).error_code == 0

    def write_at(self, machine):
        response = self.request(self.partition(machine).leader, x.production("t", x.batch(b"record")), 9)
        assert x.produced(response).error_code == 0


def keeps_serving(cluster, machine):
    """Whether a sole voter still runs after a while, and can create a topic."""
    cluster.run(10_000)
    is_stopped = cluster.labs[machine].halted is not None or SECOND_CLUSTER_FILE in cluster.files[machine]
    return not is_stopped and cluster.request(machine, x.creation("still-served")).topics[0].error_code == 0


def sole_voter(**own):
    cluster = LabCluster(1, dynamic=True, own={1: own})
    assert cluster.run(5_000, lambda: cluster.ready)
    return cluster


# A directory that must not found a quorum -----------------------------------------------------------------------------


def test_a_marked_directory_waits_with_a_reason_and_joins_when_its_settings_name_the_others():
    cluster = GrownCluster()
    cluster.replace_first_disk(is_marked=True)
    waiting = cluster.up(1)
    cluster.run(8_000)
    assert [note.text for note in waiting.notes].count(WAITS_FOR_QUORUM) == 1
    assert (waiting.halted, waiting.node.broker.ready, waiting.node.broker.metadata.log.end) == (None, False, 0)
    cluster.write_at(2)

    cluster.node_settings[1] = {SERVERS: ALL_SERVERS}
    joining = cluster.restart(1)
    assert cluster.run(30_000, lambda: cluster.is_in_sync(1, 2, 3))
    assert not joining.noted(WAITS_FOR_QUORUM)

    del cluster.node_settings[1]  # The stored voters are enough from now on.
    cluster.restart(1)
    assert cluster.run(30_000, lambda: cluster.is_in_sync(1, 2, 3))


def test_a_marked_directory_whose_bootstrap_servers_are_down_says_why_it_waits():
    cluster = GrownCluster()
    cluster.replace_first_disk(is_marked=True)
    cluster.kill(2)
    cluster.kill(3)
    cluster.node_settings[1] = {SERVERS: ALL_SERVERS}
    waiting = cluster.up(1)
    assert cluster.run(6_000, lambda: waiting.noted(WAITS_FOR_QUORUM))


def test_a_marked_directory_without_any_way_to_a_quorum_does_not_start():
    lab = Lab(identity=IDENTITY.without_initial_controllers())
    lab.feed(Started("", cleans=False, links=True))
    assert "set controller.listener.names and controller.quorum.bootstrap.servers" in lab.halted


@pytest.mark.parametrize("count", [1, 3])
def test_fixed_voters_found_a_quorum_on_marked_directories(count):
    class Marked(LabCluster):
        def identity(self, node):
            return super().identity(node).without_initial_controllers()

    cluster = Marked(count)
    assert cluster.run(20_000, lambda: cluster.ready)


@pytest.mark.parametrize("plan", [QuorumRecovery, lambda survey, config: Fork(survey, b"c" * 16, config)])
def test_a_recovery_or_a_fork_makes_a_marked_directory_the_sole_voter(tmp_path, plan):
    cluster = GrownCluster()
    for node in (1, 2, 3):
        cluster.kill(node)
    cluster.identities[1] = cluster.identity(1).without_initial_controllers()
    cluster.offline(1, tmp_path, plan)
    cluster.up(1)
    assert cluster.run(30_000, lambda: cluster.ready)
    cluster.up(2)
    cluster.up(3)
    assert keeps_serving(cluster, 1)


# A sole voter that has founded a second cluster -----------------------------------------------------------------------


def test_a_second_cluster_stops_for_good_and_the_larger_quorum_goes_on():
    cluster = GrownCluster()
    cluster.replace_first_disk(is_marked=False)
    founder = cluster.up(1)
    assert cluster.run(3_000, lambda: founder.halted)
    assert "belongs to a quorum of 3 voters" in founder.halted
    assert SECOND_CLUSTER.advice in founder.halted

    cluster.kill(1)
    cluster.run(70_000)
    assert (1, "second-cluster") in cluster.observed(2, 3)
    cluster.write_at(2)

    restarted = cluster.up(1)
    assert SECOND_CLUSTER.advice in restarted.halted
    assert not restarted.noted("ready")


def test_the_followers_of_a_lost_leader_do_not_follow_its_successor_on_an_empty_disk():
    cluster = GrownCluster()
    assert (cluster.raft(2).leader, cluster.raft(2).epoch) == (1, 1)
    cluster.kill(1)
    identity = cluster.identity(1)._replace(directory_id=b"the new disk of1")
    founder = cluster.labs[1] = Lab({}, cluster.config(1), identity=identity)
    founder._set(cluster.mono)
    founder.hold = lambda effect: founder.noted("broker registers")
    founder.feed(Started("", cleans=False, links=True))
    metadata = founder.node.broker.metadata
    assert (metadata.raft.leader, metadata.raft.epoch, metadata.image.era.has_id) == (1, 1, False)
    assert cluster.run(20_000, lambda: cluster.raft(2).leader in (2, 3))
    founder.release()
    assert "has founded a second cluster" in founder.halted
    assert not founder.noted("ready")


def test_the_report_of_a_second_cluster_ends_when_its_node_has_joined():
    cluster = GrownCluster()
    cluster.replace_first_disk(is_marked=False)
    founder = cluster.up(1)
    assert cluster.run(3_000, lambda: founder.halted)
    cluster.replace_first_disk(is_marked=True)
    cluster.node_settings[1] = {SERVERS: ALL_SERVERS}
    cluster.up(1)
    assert cluster.run(30_000, lambda: cluster.is_in_sync(1, 2, 3))
    assert (1, "second-cluster") not in cluster.observed(2, 3)


def test_a_second_cluster_that_is_forked_serves_as_a_cluster_of_its_own(tmp_path):
    cluster = GrownCluster()
    cluster.replace_first_disk(is_marked=False)
    founder = cluster.up(1)
    assert cluster.run(3_000, lambda: founder.halted)
    cluster.kill(1)
    cluster.offline(1, tmp_path, lambda survey, config: Fork(survey, b"c" * 16, config))
    del cluster.files[1]["meta.properties"]
    forked = cluster.up(1)
    cluster.run(15_000)
    assert (forked.halted, forked.node.broker.ready) == (None, True)


def test_a_standalone_controller_finds_the_larger_quorum_at_its_bootstrap_servers():
    cluster = GrownCluster()
    cluster.roles[4] = "broker,controller"
    cluster.node_settings[4] = {SERVERS: ALL_SERVERS}
    voter = Voter(ReplicaKey(4, cluster.directory_id(4)), (Endpoint("CONTROLLER", "127.0.0.1", CONTROLLERS + 4),))
    first = SnapshotId(0, 0)
    cluster.files[4] = {snapshots.file_of(first): bytearray(snapshots.encode(first, voter_set(voter), 1, ()))}
    founder = cluster.up(4)
    assert cluster.run(5_000, lambda: founder.halted)
    assert "has founded a second cluster" in founder.halted
    assert (4, "second-cluster") in cluster.observed(1, 2, 3)


@pytest.mark.parametrize(
    ("settings_of_founder", "stops"),
    [
        ({}, True),
        (ACLS | {"super.users": "User:node"}, True),
        (ACLS | {"super.users": "User:another"}, False),
        ({"sasl.jaas.config": SASL["sasl.jaas.config"].replace("secret", "another")}, False),
    ],
)
def test_with_sasl_only_a_quorum_that_logs_in_with_the_rights_of_a_node_stops_a_sole_voter(settings_of_founder, stops):
    cluster = LabCluster(**SASL)
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.kill(1)
    assert cluster.run(20_000, lambda: cluster.controller)
    cluster.files[1] = {}
    cluster.node_settings[1] = {"controller.quorum.voters": f"1@127.0.0.1:{CONTROLLERS + 1}"} | settings_of_founder
    founder = cluster.up(1)
    cluster.run(6_000, lambda: founder.halted)
    assert any((1, "second-cluster") in cluster.labs[node].node.broker.observations.current for node in (2, 3))
    assert (founder.halted is not None) == stops


def test_no_request_is_served_while_the_reason_is_written():
    cluster = sole_voter()
    lab, client = cluster.labs[1], cluster.client(1)
    x.create(client, "t")
    lab.hold = lambda effect: type(effect) is ef.Replace and effect.file == SECOND_CLUSTER_FILE
    cluster.request(1, versions_request(encode_struct(LARGER_QUORUM, 0)), 4, among_nodes=True)
    client.send(x.production("t", x.batch(b"record")), 9)
    assert not cluster.run(2_000, client.responses_waiting)
    lab.release()
    assert "has founded a second cluster" in lab.halted


def test_a_second_cluster_also_stops_on_a_full_disk():
    cluster = sole_voter()
    cluster.labs[1].fail = lambda effect: "ENOSPC" if type(effect) is ef.Replace else None
    cluster.request(1, versions_request(encode_struct(LARGER_QUORUM, 0)), 4, among_nodes=True)
    assert "second-cluster cannot be written (ENOSPC)" in cluster.labs[1].halted


# Rightful sole voters -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("settings", [SASL, ACLS | {"super.users": "User:node"}])
@pytest.mark.parametrize("among_nodes", [False, True])
def test_the_introduction_of_a_stranger_stops_no_sole_voter(settings, among_nodes):
    cluster = sole_voter(**settings)
    cluster.request(1, versions_request(encode_struct(LARGER_QUORUM, 0)), 4, among_nodes=among_nodes)
    cluster.run(1_000)
    assert (cluster.labs[1].halted, cluster.labs[1].node.broker.outdated) == (None, False)


def test_a_quorum_that_has_shrunk_to_one_voter_outlives_the_return_of_a_removed_one():
    cluster = GrownCluster()
    cluster.kill(3)
    cluster.remove_voter(3, at=1)
    cluster.remove_voter(2, at=1)
    cluster.node_settings[1] = {SERVERS: ALL_SERVERS}
    cluster.kill(1)
    cluster.kill(2)
    cluster.up(3)
    assert cluster.raft(3).voters.ids == (1, 2, 3)
    cluster.up(1)
    assert keeps_serving(cluster, 1)


def test_the_original_of_a_fork_that_has_grown_keeps_serving():
    cluster = sole_voter()
    era = cluster.labs[1].node.broker.metadata.image.era.child(b"c" * 16, Origin.COPY, (1, 1))
    fork = Introduction(cluster_id="town", node_id=2, has_history=True, era=era_record(era), voter_count=3)
    cluster.request(1, versions_request(encode_struct(fork, 0)), 4, among_nodes=True)
    assert keeps_serving(cluster, 1)


@pytest.mark.parametrize("voter_count", [0, 1])
def test_a_sole_voter_does_not_give_way_to_another_one_or_to_an_earlier_release(voter_count):
    cluster = sole_voter()
    other = Introduction(cluster_id="town", has_history=True, era=LARGER_QUORUM.era, voter_count=voter_count)
    cluster.request(1, versions_request(encode_struct(other, 0)), 4, among_nodes=True)
    assert keeps_serving(cluster, 1)


def test_a_sole_voter_keeps_serving_while_empty_nodes_with_three_fixed_voters_join_it():
    cluster = LabCluster(1)
    assert cluster.run(5_000, lambda: cluster.ready)
    cluster.roles |= dict.fromkeys((2, 3), "broker,controller")
    for node in (2, 3):
        cluster.files[node] = {}
        cluster.up(node)
    assert keeps_serving(cluster, 1)


def test_a_sole_voter_probes_its_bootstrap_servers_only_after_its_start():
    cluster = sole_voter()
    cluster.node_settings[1] = {SERVERS: ALL_SERVERS}
    cluster.kill(1)
    lab = cluster.up(1)
    assert {dial.port for dial in lab.dials} == {CONTROLLERS + 2, CONTROLLERS + 3}
    cluster.run(SEARCH_MS + 5_000)
    lab.sleep(10_000)
    assert not lab.dials


# Whether a node is alone ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("role", ["broker", "controller"])
def test_a_node_is_alone_until_another_one_registers_and_knows_that_at_its_next_start(role):
    cluster = sole_voter()
    assert cluster.labs[1].node.broker.metadata.is_alone
    assert not cluster.labs[1].noted(NOT_ALONE)
    cluster.roles[2] = role
    cluster.files[2] = {}
    cluster.up(2)
    assert cluster.run(5_000, lambda: cluster.labs[1].noted(NOT_ALONE))
    cluster.kill(1)
    notes = [note.text for note in cluster.up(1).notes]
    assert notes.index(NOT_ALONE) < notes.index("joining the quorum")
    assert not cluster.labs[1].node.broker.metadata.is_alone


def test_the_option_that_adds_users_to_a_single_node_adds_none_to_a_grown_cluster():
    cluster = sole_voter()
    cluster.roles[2] = "broker"
    cluster.files[2] = {}
    cluster.up(2)
    assert cluster.run(5_000, lambda: cluster.ready)
    cluster.kill(1)
    identity = cluster.identity(1)._replace(users=USERS, users_at_any_start=True)
    cluster.identity = lambda node: identity
    lab = cluster.up(1)
    assert cluster.run(15_000, lambda: cluster.ready)
    assert not lab.node.broker.metadata.image.credentials.users
    assert any(note.text.startswith("--add-scram is for a single node") for note in lab.notes)


def test_the_first_node_of_a_grown_cluster_advertises_what_the_others_report_for_it():
    assert GrownCluster().labs[1].node.broker.advertised == {"PLAINTEXT": ("127.0.0.1", BROKERS + 1)}


def test_the_first_node_of_a_grown_cluster_checks_the_topics_of_a_commit_by_name(monkeypatch):
    checks = []
    original = CommitByName.__init__
    monkeypatch.setattr(CommitByName, "__init__", lambda *arguments: checks.append(original(*arguments)))
    for cluster, expected in ((sole_voter(), 0), (GrownCluster(), 1)):
        cluster.request(1, x.committing("g", "t", 0), 9)
        assert len(checks) == expected


def test_the_first_node_of_a_grown_cluster_does_not_rule_out_a_coordinator_that_it_has_not_heard_of():
    cluster = GrownCluster()
    codes = {}
    for node in (1, 2):
        assignment = x.creation(f"on-{node}")
        assignment.topics[0].num_partitions = 3
        cluster.request(1, assignment)
        partitions = cluster.image(1).topics[f"on-{node}"].partitions
        index = [partition.leader for partition in partitions].index(node)
        data = x.batch(b"record", producer_id=5, producer_epoch=0, base_sequence=0, transactional=True)
        request = x.production(f"on-{node}", data, index)
        request.transactional_id = "x"
        codes[node] = x.produced(cluster.request(node, request, 11)).error_code
    assert codes[1] == codes[2] != ErrorCode.INVALID_PRODUCER_ID_MAPPING
