"""Health reports the nodes that would give a topic different defaults, and no others."""

import pytest

from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.client.admin.configs import ALL_BROKERS, BROKER, change_configs
from odradek.io.testing import Cluster
from odradek.io.tools.health.evidence import Evidence, NodeEvidence, parse_state
from odradek.io.tools.health.findings import DEFAULTS_DIFFER, Status
from odradek.io.tools.health.judgement import judge
from tests.docs.markdown import ROOT
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect

FACTOR = "default.replication.factor"


def started(settings, roles=None):
    """Start three nodes. `settings` has the file of each node that is not empty."""
    cluster = LabCluster(3, roles, own=settings)
    assert cluster.run(60_000, lambda: cluster.ready)
    cluster.run(1000)
    return cluster


def differences(cluster):
    """Return the end of the text of each finding."""
    nodes = {}
    for node, roles in cluster.roles.items():
        response = cluster.request(node, DescribeNodeStateRequest(), among_nodes="broker" not in roles)
        state = parse_state(bytes(response.state).decode())
        nodes[node] = NodeEvidence(node, None, state=state)
    findings = judge(Evidence(0, nodes=nodes)).findings
    return [finding.text.partition(" in ")[2] for finding in findings if finding.kind is DEFAULTS_DIFFER]


@pytest.mark.parametrize(
    ("setting", "value", "expected"),
    [
        (FACTOR, "2", f"{FACTOR}: 2 on nodes 1 and 2; 3 on node 3"),
        ("num.partitions", "6", "num.partitions: 6 on nodes 1 and 2; 1 on node 3"),
        ("log.retention.hours", "1", "log.retention.ms: 3600000 on nodes 1 and 2; 604800000 on node 3"),
        ("log.cleanup.policy", "compact", "log.cleanup.policy: compact on nodes 1 and 2; delete on node 3"),
        ("offsets.topic.num.partitions", "9", "offsets.topic.num.partitions: 9 on nodes 1 and 2; 3 on node 3"),
    ],
)
def test_a_node_whose_file_lacks_a_default_is_named(setting, value, expected):
    cluster = started({1: {setting: value}, 2: {setting: value}})

    assert differences(cluster) == [expected]


def test_files_that_differ_without_an_effect_are_not_reported():
    broker = {"log.retention.hours": "1", "min.insync.replicas": "2", "offsets.topic.replication.factor": "2"}
    controller = {FACTOR: "2", "unclean.leader.election.enable": "true"}
    other_spelling = {"log.retention.ms": "3600000", "offsets.topic.replication.factor": "2", FACTOR: " 2"}

    cluster = started({1: controller, 2: broker, 3: other_spelling}, {1: "controller", 2: "broker", 3: "broker"})

    assert differences(cluster) == []


def test_a_file_that_names_the_derived_values_does_not_differ():
    assert differences(started({1: {FACTOR: "3", "min.insync.replicas": "2"}})) == []


def test_a_broker_that_creates_topics_automatically_is_compared_with_the_controller():
    files = {2: {FACTOR: "1"}, 3: {FACTOR: "1", "auto.create.topics.enable": "false"}}

    cluster = started(files, {1: "controller", 2: "broker", 3: "broker"})

    assert differences(cluster) == [f"{FACTOR}: 2 on node 1; 1 on node 2"]


def test_a_default_of_the_cluster_ends_a_difference(monkeypatch):
    cluster = started({1: {"log.retention.ms": "3600000"}})
    with connect(monkeypatch, cluster) as client:
        change_configs(client, BROKER, ALL_BROKERS, {"log.retention.ms": "7200000"})

    assert differences(cluster) == []


def test_the_manuals_file_for_a_new_node_is_a_copy_of_that_of_an_old_one():
    def shared_lines(page, first_line):
        text = (ROOT / "docs/operating" / page).read_text("utf-8")
        lines = text[text.index(first_line) :].partition("```")[0].splitlines()
        return {line for line in lines if not line.startswith(("node.id=", "listeners=", "controller.quorum."))}

    assert shared_lines("add-remove-nodes.md", "node.id=4\n") == shared_lines("cluster.md", "node.id=1\n")


def test_a_rolling_restart_that_changes_a_default_is_not_held_up_by_health(odradek):
    with Cluster() as cluster:
        cluster.nodes[2].stop()
        cluster.nodes[2].config["num.partitions"] = "6"
        cluster.nodes[2].start()

        waited = odradek.ok(
            "cluster", "health", "--wait", 120, "--ignore", "machine-fault", "-b", cluster.bootstrap_servers
        )

        assert "defaults-differ" in waited.err
        assert odradek("cluster", "health", "-b", cluster.bootstrap_servers).code == Status.WARNING.value
