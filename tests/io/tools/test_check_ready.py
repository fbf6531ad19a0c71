"""What `odradek cluster check` calls ready survives the loss of a node, and its advice harms no application."""

import shlex

import pytest

from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import Group, GroupState, Member, Position
from odradek.io.client.errors import ClientError
from odradek.io.tools.check import applications
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.report import Readiness
from tests.io.tools.kill_each import WAIVERS, Applications, cluster_of, experiment, report_of
from tests.support import lab_sockets
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect


def gaps(client):
    return {gap.resource for result in report_of(client).results for gap in result.gaps}


def test_drawn_clusters_that_are_ready_survive_the_kill_of_each_node():
    assert [experiment(seed) for seed in (0, 14, 67, 88)] == [Readiness.NOT_READY, *[Readiness.READY] * 3]


def test_the_experiment_notices_a_queue_that_stands_still(monkeypatch):
    cluster = cluster_of("xxx", {"share.coordinator.state.topic.min.isr": "3"})
    users = Applications(cluster, connect(monkeypatch, cluster))
    users.create_topic("orders")
    users.work()

    with pytest.raises(ClientError):
        users.kill_each([1])


@pytest.mark.parametrize(
    "setting",
    [
        "default.replication.factor=1",
        "default.replication.factor=4",
        "offsets.topic.replication.factor=2",
        "transaction.state.log.min.isr=3",
        "share.coordinator.state.topic.replication.factor=1",
        "broker.session.timeout.ms=600000",
    ],
)
def test_a_weak_default_of_one_node_is_a_gap_before_any_topic_exists(monkeypatch, setting):
    name, value = setting.split("=")

    assert name in gaps(connect(monkeypatch, cluster_of("xxx", {}, {2: {name: value}})))


def test_the_commands_close_the_gaps_of_dynamic_defaults(odradek, monkeypatch):
    connect(monkeypatch, cluster_of("xxx", {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"}))
    (report,) = odradek("cluster", "check", "--json", "--waive", WAIVERS).objects
    for command in {command for gap in report["gaps"] for command in gap["commands"]}:
        odradek.ok(*shlex.split(command)[1:])

    assert report["status"] == "not ready"
    odradek.ok("cluster", "check", "--waive", WAIVERS)


@pytest.mark.parametrize("is_reachable", [True, False])
def test_a_single_controller_and_its_own_default_are_gaps(monkeypatch, is_reachable):
    client = connect(monkeypatch, cluster_of("cbbb", {}, {1: {"default.replication.factor": "1"}}))
    if not is_reachable:
        monkeypatch.setattr(lab_sockets, "CONTROLLERS", 65_535)

    assert gaps(client) == {"__cluster_metadata", "default.replication.factor"}
    assert client.metadata().topics == {}


def test_the_default_of_a_standby_controller_is_a_gap(monkeypatch):
    cluster = cluster_of("cxxb", {}, {1: {"default.replication.factor": "1"}})
    cluster.kill(1)
    client = connect(monkeypatch, cluster)
    cluster.up(1)
    cluster.run(5000)

    assert cluster.controller != 1
    assert gaps(client) == {"default.replication.factor"}


def test_a_cluster_that_has_lost_a_node_already_is_not_ready(monkeypatch):
    cluster = cluster_of("xxx", {})
    client = connect(monkeypatch, cluster)
    client.create_topics(["t"], configs={}).checked()
    cluster.kill(3)
    cluster.run(20_000)

    assert gaps(client) == {"__cluster_metadata", "t"}


def group(name, strategy, *assignments, committed=""):
    """Each assignment is a member's, and has one letter for each topic whose partition 0 that member reads."""
    members = [Member("", None, "", "", tuple(TopicPartition(topic, 0) for topic in own)) for own in assignments]
    positions = {TopicPartition(topic, 0): Position(0) for topic in committed.split()}
    return {
        name: GroupState(Group(name, "Stable" if members else "Empty", strategy, "", members), "classic", positions)
    }


@pytest.fixture
def evidence(monkeypatch):
    client = connect(monkeypatch, LabCluster(1))
    client.create_topics(["t", "u", "stopped-store-changelog", "stopped-by-key-repartition"], configs={}).checked()
    return Evidence(client, 100, None)


@pytest.mark.parametrize(
    ("other", "adds_partitions"),
    [
        (group("counter", "stream", "t"), False),
        (group("stopped", "", committed="t"), False),
        (group("counter", "stream", "u"), True),
    ],
)
def test_partitions_are_added_only_where_streams_does_not_read(evidence, other, adds_partitions):
    evidence.groups = group("mailer", "range", "t", "") | other
    (gap,) = applications.idle_members(evidence)

    assert bool(gap.commands) == ("cannot be undone" in gap.advice) == adds_partitions


def test_a_member_is_idle_although_the_topics_together_have_enough_partitions(evidence):
    evidence.groups = group("mailer", "range", "tu", "")
    (gap,) = applications.idle_members(evidence)

    assert ("assignor" in gap.advice, gap.commands) == (True, [])


def test_a_repartition_topic_needs_no_schema(evidence):
    evidence.groups = group("stopped", "", committed="t stopped-by-key-repartition")

    assert [finding.resource for finding in applications.schemas(evidence)] == ["t"]
