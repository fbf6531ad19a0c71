"""A marked directory founds no second cluster, and two histories refuse each other without stopping."""

import pytest

from odradek.core.base.notes import NOT_ALONE
from odradek.core.cluster.introduction import AdmissionResult, Introduction, read_introduction
from odradek.core.cluster.links import versions_request
from odradek.core.controller.state.era import Era, Origin, era_record
from odradek.core.errors import ErrorCode
from odradek.core.events import Started
from odradek.core.features.groups.handlers.offset_handlers import CommitByName
from odradek.core.metadata.admission import REPORTED_MS
from odradek.core.metadata.founding import SECOND_CLUSTER_FILE, STOPPED_EARLIER, WAITS_FOR_QUORUM
from odradek.core.offline.fork import Fork
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.wire.quorum import RemoveRaftVoterRequest
from odradek.core.wire.structs import encode_struct
from tests.support import exchanges as x
from tests.support.copies import CopyingCluster
from tests.support.lab import IDENTITY, Lab
from tests.support.lab_cluster import BROKERS, CONTROLLERS, LabCluster
from tests.support.logins import USERS

SERVERS = "controller.quorum.bootstrap.servers"
ALL_SERVERS = ",".join(f"127.0.0.1:{CONTROLLERS + node}" for node in (1, 2, 3))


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
    is_running = cluster.labs[machine].halted is None
    return is_running and cluster.request(machine, x.creation("still-served")).topics[0].error_code == 0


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
    lab.feed(Started("", cleans=False))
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


def test_a_second_cluster_and_the_first_both_serve_and_each_reports_the_other():
    cluster = GrownCluster()
    cluster.replace_first_disk(is_marked=False)
    cluster.up(1)

    assert keeps_serving(cluster, 1)
    cluster.write_at(2)
    cluster.run(2 * REPORTED_MS)
    assert (1, "other-history") in cluster.observed(2, 3)
    assert cluster.observed(1) & {(2, "other-history"), (3, "other-history")}
    assert "still-served" not in cluster.image(2).topics


def test_an_empty_quorum_does_not_stop_the_single_node_that_has_the_data():
    cluster = LabCluster(1)
    assert cluster.run(5_000, lambda: cluster.ready)
    cluster.request(1, x.creation("orders"))
    cluster.kill(1)
    cluster.node_settings[1] = cluster.config(1)
    cluster.roles |= dict.fromkeys((2, 3), "broker,controller")
    for node in (2, 3):
        cluster.files[node] = {}
        cluster.up(node)
    assert cluster.run(30_000, lambda: cluster.ready)

    single = cluster.up(1)

    assert keeps_serving(cluster, 1)
    assert "orders" in single.node.broker.topics


def test_the_followers_of_a_lost_leader_do_not_follow_its_successor_on_an_empty_disk():
    cluster = GrownCluster()
    assert (cluster.raft(2).leader, cluster.raft(2).epoch) == (1, 1)
    cluster.kill(1)
    identity = cluster.identity(1)._replace(directory_id=b"the new disk of1")
    founder = cluster.labs[1] = Lab({}, cluster.config(1), identity=identity)
    founder._set(cluster.mono)
    founder.hold = lambda effect: founder.noted("broker registers")
    founder.feed(Started("", cleans=False))
    metadata = founder.node.broker.metadata
    assert (metadata.raft.leader, metadata.raft.epoch, metadata.image.era.has_id) == (1, 1, False)
    assert cluster.run(20_000, lambda: cluster.raft(2).leader in (2, 3))
    founder.hold = lambda effect: False
    founder.release()
    assert keeps_serving(cluster, 1)
    cluster.write_at(2)


def test_a_directory_that_release_0_9_has_halted_is_refused_until_it_is_forked(tmp_path):
    cluster = GrownCluster()
    cluster.replace_first_disk(is_marked=False)
    founder = cluster.up(1)
    assert cluster.run(3_000, lambda: founder.noted("ready"))
    cluster.files[1][SECOND_CLUSTER_FILE] = bytearray(b"node 2 belongs to a quorum of 3 voters\n")
    assert cluster.restart(1).halted == STOPPED_EARLIER

    cluster.kill(1)
    cluster.offline(1, tmp_path, lambda survey, config: Fork(survey, b"c" * 16, config))
    del cluster.files[1]["meta.properties"]
    cluster.up(1)
    assert keeps_serving(cluster, 1)


@pytest.mark.parametrize("among_nodes", [False, True])
def test_the_introduction_of_a_larger_quorum_of_release_0_9_stops_no_sole_voter(among_nodes):
    cluster = sole_voter()
    era = era_record(Era(0, b"o" * 16, Origin.FOUNDING))
    untagged = encode_struct(Introduction(cluster_id="town", node_id=2, has_history=True, era=era), 0)
    three_voters = bytes((1, 1, 4, 0, 0, 0, 3))  # One tagged field, with the tag 1 and four bytes.
    request = versions_request(untagged[:-1] + three_voters)

    response = cluster.request(1, request, 4, among_nodes=among_nodes)

    assert read_introduction(response.introduction).verdict == AdmissionResult.OTHER_HISTORY
    assert keeps_serving(cluster, 1)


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


def test_a_sole_voter_keeps_serving_while_empty_nodes_with_three_fixed_voters_join_it():
    cluster = LabCluster(1)
    assert cluster.run(5_000, lambda: cluster.ready)
    cluster.roles |= dict.fromkeys((2, 3), "broker,controller")
    for node in (2, 3):
        cluster.files[node] = {}
        cluster.up(node)
    assert keeps_serving(cluster, 1)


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
