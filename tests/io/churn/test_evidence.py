"""The twins of `test_churn.py`: only a topic that has certainly vanished, and is not named, may be left out."""

import pytest

from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import GROUP
from odradek.io.client.coverage import Coverage
from odradek.io.client.link import Link
from odradek.io.client.retries import Backoff
from odradek.io.shims import tools as shims
from odradek.io.tools.backup.archive import MANIFEST, read_manifest
from tests.sim.commands.row import commit, create_topic, produce
from tests.support.lab_cluster import BROKERS, LabCluster
from tests.support.lab_sockets import connect, wall_ms

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "broker.session.timeout.ms": "600000",
    "min.insync.replicas": "1",
}
BOTH_WAYS = {(1, 2), (2, 1)}


@pytest.fixture
def cluster():
    return LabCluster(2, roles={2: "broker"}, **SETTINGS)


@pytest.fixture
def client(monkeypatch, cluster):
    """A client of a cluster whose node 1 has the topics `orders` and `scratch`, with two records each."""
    connected = connect(monkeypatch, cluster)
    for name in ("orders", "scratch"):
        create_topic(connected, name, [(1,)], retention_ms="-1", message_timestamp_type="LogAppendTime")
        produce(connected, name, range(2))
    return connected


@pytest.fixture
def before(monkeypatch, cluster):
    """`before("FetchRequest", action)` runs the action just before the next request of that class."""

    def arrange(request, action):
        send = Link.send

        def disturbed(link, body, **options):
            if type(body).__name__ == request:
                monkeypatch.setattr(Link, "send", send)
                action()
                cluster.run(500)
            return send(link, body, **options)

        monkeypatch.setattr(Link, "send", disturbed)

    return arrange


def test_a_backup_without_a_vanished_topic_can_be_restored(odradek, client, before, tmp_path):
    commit(client, "billing", "scratch", 1)
    before("FetchRequest", lambda: client.delete_topics(["scratch"]))

    (saved,) = odradek.ok("backup", tmp_path / "saved", "--topic", "*r*", "--json").objects

    assert (saved["topics"], saved["groups"]) == (1, 0)
    assert saved["omitted"] == ["topic scratch was not saved: it was deleted meanwhile"]
    assert sorted(path.name for path in (tmp_path / "saved").iterdir()) == [MANIFEST, "orders-0"]
    assert "2 records were written" in odradek.ok("restore", tmp_path / "saved", "--prefix", "r.").out


def test_an_incremental_backup_does_not_wait_for_a_vanished_topic(odradek, cluster, client, before, tmp_path):
    odradek.ok("backup", tmp_path / "first")
    before("FetchRequest", lambda: client.delete_topics(["scratch"]))
    began_ms = wall_ms(cluster)

    odradek.ok("backup", tmp_path / "second", "--since", tmp_path / "first", "--timeout", 300)

    assert wall_ms(cluster) - began_ms < 30_000
    assert list(read_manifest(tmp_path / "second").topics) == ["orders"]


def test_a_named_topic_fails_the_backup_and_the_rest_is_saved(odradek, client, before, tmp_path):
    before("FetchRequest", lambda: client.delete_topics(["scratch"]))

    failed = odradek("backup", tmp_path / "saved", "--topic", "orders", "--topic", "scratch")

    assert (failed.code, "topic scratch was not saved" in failed.err) == (1, True)
    assert list(read_manifest(tmp_path / "saved").topics) == ["orders"]


@pytest.mark.parametrize(
    ("line", "request_name"),
    [
        ("topic describe scratch", "DescribeConfigsRequest"),
        ("topic size scratch", "DescribeLogDirsRequest"),
        ("txn find-hanging --topic scratch", "DescribeProducersRequest"),
        ("group reset-offsets billing --topic scratch --to earliest --execute", "OffsetCommitRequest"),
        ("topic alter scratch -r 2", "AlterPartitionReassignmentsRequest"),
        ("partition reassign scratch:0=2 --wait", "ListPartitionReassignmentsRequest"),
        ("kafka-topics --describe --topic orders,scratch", "DescribeConfigsRequest"),
        ("kafka-get-offsets --topic scratch", "ListOffsetsRequest"),
    ],
)
def test_a_named_topic_still_fails_the_command(odradek, client, before, line, request_name):
    before(request_name, lambda: client.delete_topics(["scratch"]))

    assert (shims.main(line.split()) if line.startswith("kafka-") else odradek(*line.split()).code) == 1


def test_a_backup_waits_for_a_leader_that_has_not_learnt_of_its_topic(odradek, cluster, client, monkeypatch, tmp_path):
    cluster.cut |= BOTH_WAYS
    create_topic(client, "new", [(2,)])
    pause, pauses = Backoff.pause, []

    def pause_and_reconnect(backoff):
        pauses.append(backoff)
        if len(pauses) == 3:
            cluster.cut.clear()
            cluster.disconnect(2)
        return pause(backoff)

    monkeypatch.setattr(Backoff, "pause", pause_and_reconnect)

    odradek.ok("backup", tmp_path / "saved")

    assert len(pauses) >= 3
    assert list(read_manifest(tmp_path / "saved").topics) == ["new", "orders", "scratch"]


@pytest.mark.parametrize("request_name", ["ListOffsetsRequest", "FetchRequest"])
def test_a_topic_that_is_hidden_meanwhile_is_an_error_of_the_backup(odradek, client, before, tmp_path, request_name):
    hiding = Acl(ResourceType.TOPIC, "scratch", PatternType.LITERAL, "User:*", "*", Operation.ALL, Permission.DENY)
    before(request_name, lambda: client.create_acls([hiding]))

    failed = odradek("backup", tmp_path / "saved")

    assert (failed.code, "TOPIC_AUTHORIZATION_FAILED" in failed.err, "deleted" in failed.err) == (1, True, False)
    assert list(read_manifest(tmp_path / "saved").topics) == ["orders"]


def test_without_the_witness_all_brokers_must_agree(cluster, client):
    cluster.run(500)
    cluster.cut |= BOTH_WAYS
    create_topic(client, "new", [(1,)])
    coverage = Coverage(client)
    client.close()
    client.node(2)  # Any request may now go to the broker that lacks `new`.
    assert client.any().address.port == BROKERS + 2

    assert "new" in coverage.remaining()

    with Client(f"127.0.0.1:{BROKERS + 1}") as other:
        other.delete_topics(["scratch"])
    assert "scratch" in coverage.remaining()

    cluster.cut.clear()
    cluster.disconnect(2)
    assert cluster.run(60_000, lambda: "new" in cluster.labs[2].node.broker.topics)
    client.close()
    assert list(coverage.remaining()) == ["new", "orders"]


def test_a_vanished_topic_takes_nothing_from_a_group_of_the_same_name(client):
    with Coverage(client) as coverage:
        client.delete_topics(["scratch"])

        assert client.list_offsets({TopicPartition("scratch", 0): -1}) == {}
        assert list(coverage.vanished) == list(client.read_configs(GROUP, ["scratch"])) == ["scratch"]
