"""A backup has each transaction wholly or not at all, or says why it cannot, and leaves out no group unseen."""

import json

import pytest

from odradek.core.security.acl import CLUSTER_NAME, Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.client import TopicPartition
from odradek.io.client.link import Link
from odradek.io.tools.backup import expiry, groups
from odradek.io.tools.backup.archive import read_manifest
from tests.sim.commands.row import commit, create_topic, produce
from tests.sim.commands.transfers import Transfers
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect, wall_ms

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "min.insync.replicas": "1",
    "log.message.timestamp.type": "LogAppendTime",
    "log.retention.ms": "-1",
}
TOPICS = ("debits", "credits")


@pytest.fixture
def cluster():
    return LabCluster(1, **SETTINGS)


@pytest.fixture
def client(monkeypatch, cluster):
    connected = connect(monkeypatch, cluster)
    for name in TOPICS:
        create_topic(connected, name, [(1,)])
    return connected


@pytest.fixture
def home(tmp_path):
    return tmp_path / "saved"


@pytest.fixture
def before_each(monkeypatch, client):
    """`before_each("Fetch", action)` runs the action before each such request of a command."""

    def arrange(api, action):
        send = Link.send

        def disturbed(link, body, **options):
            if type(body).__name__ == f"{api}Request" and link._client_id != client.client_id:
                action(body)
            return send(link, body, **options)

        monkeypatch.setattr(Link, "send", disturbed)

    return arrange


def restored(odradek, home, prefix="r."):
    odradek.ok("restore", home, "--prefix", prefix)
    return [odradek.ok("consume", prefix + name, "-e").lines for name in TOPICS]


def deny(client, operation, kind, name):
    everyone = (kind, name, PatternType.LITERAL, "User:*", "*")
    client.create_acls([Acl(*everyone, Operation.ALL, Permission.ALLOW), Acl(*everyone, operation, Permission.DENY)])


def test_commits_behind_an_open_transaction_are_saved_and_the_next_backup_adds_that_one(odradek, client, tmp_path):
    slow, quick = Transfers(client, "slow"), Transfers(client, "quick")
    quick.transfer(TOPICS)
    slow.begin(["debits"])
    quick.begin(TOPICS)
    quick.end(commits=False)
    quick.transfer(TOPICS)
    odradek.ok("backup", tmp_path / "a")
    odradek.ok("backup", tmp_path / "b", "--since", tmp_path / "a")
    slow.end()
    (last,) = odradek.ok("backup", tmp_path / "c", "--since", tmp_path / "b", "--json").objects

    whole = ["quick 1", "quick 2"]
    assert restored(odradek, tmp_path / "a", "a.") == restored(odradek, tmp_path / "b", "b.") == [whole, whole]
    assert restored(odradek, tmp_path / "c", "c.") == [["quick 1", "slow 1", "quick 2"], whole]
    assert read_manifest(tmp_path / "c").topics["debits"].logs[0].parts, "the first transaction is not read again"
    assert last["why_no_cut"] is None


@pytest.mark.parametrize("api", ["ListOffsets", "ListTransactions", "ListGroups", "OffsetFetch", "Metadata", "Fetch"])
@pytest.mark.parametrize("idle_offsets_max", [0, 500])
def test_a_commit_at_any_step_is_saved_wholly_or_not_at_all(
    odradek, client, home, before_each, monkeypatch, api, idle_offsets_max
):
    monkeypatch.setattr(groups, "IDLE_OFFSETS_IN_CUT_MAX", idle_offsets_max)
    writer = Transfers(client, "writer")
    writer.transfer(TOPICS)
    # The commits end at some time, because one that is held would block this thread, and with it the command.
    before_each(api, lambda _: writer.committed < 6 and writer.transfer(TOPICS))

    odradek.ok("backup", home)

    debits, credited = restored(odradek, home)
    assert debits == credited
    assert client.committed_offsets("r.writer") == {TopicPartition("r.debits", 0): len(debits)}


def test_a_topic_that_a_transaction_begins_to_use_during_the_backup_joins_it(odradek, client, home, before_each):
    writer = Transfers(client, "writer")
    writer.transfer(TOPICS)

    def use_new_topic(_):
        if writer.committed == 1:
            create_topic(client, "fees", [(1,)])
            writer.transfer([*TOPICS, "fees"])

    before_each("Fetch", use_new_topic)
    odradek.ok("backup", home)

    assert restored(odradek, home) == [["writer 1", "writer 2"]] * 2
    assert odradek.ok("consume", "r.fees", "-e").lines == ["writer 2"]


def test_without_a_cut_the_backup_names_the_missing_permission_unless_it_may_be_inconsistent(
    odradek, client, home, before_each
):
    deny(client, Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME)
    writer = Transfers(client, "writer")
    writer.transfer(TOPICS)
    before_each("ListGroups", lambda _: writer.transfer(TOPICS))

    failed = odradek("backup", home, "--timeout", 2)
    assert (failed.code, "ALTER on the cluster" in failed.err, list(home.iterdir())) == (1, True, [])

    assert "is inconsistent" in odradek.ok("backup", home, "--timeout", 2, "--allow-inconsistent").err
    assert (
        "--allow-inconsistent" in odradek("restore", home, "--prefix", "r.").err,
        "r.debits" in client.metadata().topics,
    ) == (True, False)
    assert "is inconsistent" in odradek.ok("restore", home, "--prefix", "r.", "--allow-inconsistent").err
    assert len(odradek.ok("consume", "r.debits", "-e").lines) > 1


def test_a_stuck_commit_is_named(odradek, monkeypatch, home):
    cluster = LabCluster(2, roles={2: "broker"}, **SETTINGS)
    client = connect(monkeypatch, cluster)
    for name, node in (("debits", 1), ("credits", 2), ("__transaction_state", 1), ("__consumer_offsets", 1)):
        create_topic(client, name, [(node,)])
    writer = Transfers(client, "writer")
    writer.begin(TOPICS)
    cluster.kill(2)
    writer.end()
    cluster.run(30_000)

    failed = odradek("backup", home, "--timeout", 2)
    assert "transactional id writer is stuck, and waits for partition credits-0" in failed.err

    assert odradek("backup", home, "--timeout", 2, "--allow-inconsistent").code == 1, "a partition is missing too"
    manifest = read_manifest(home)
    assert ("is stuck" in manifest.why_no_cut, manifest.topics["debits"].logs[0].bytes > 0) == (True, True)


@pytest.mark.parametrize("reports_hidden_ids", [True, False], ids=["Odradek", "Kafka"])
def test_an_open_transaction_with_a_hidden_id_is_an_obstacle_only_if_the_broker_does_not_report_it(
    odradek, client, home, before_each, reports_hidden_ids
):
    Transfers(client, "theirs").begin(TOPICS)
    deny(client, Operation.DESCRIBE, ResourceType.TRANSACTIONAL_ID, "theirs")
    before_each("ListTransactions", lambda request: setattr(request, "report_hidden", reports_hidden_ids))

    done = odradek("backup", home, "--timeout", 2)

    assert (done.code, "DESCRIBE on the transactional ids" in done.err) == (
        (0, False) if reports_hidden_ids else (1, True)
    )


def test_a_purged_repartition_topic_causes_no_warning(odradek, client, home, before_each):
    partition = TopicPartition("app-key-repartition", 0)
    create_topic(client, partition.topic, [(1,)])
    produce(client, partition.topic, range(3))
    before_each("Fetch", lambda _: client.delete_records({partition: 2}))

    assert odradek.ok("backup", home).err == ""


@pytest.mark.parametrize("may_list_all", [False, True])
@pytest.mark.parametrize(
    ("options", "saved"),
    [((), None), (("--group", "ours"), ["ours"]), (("--no-groups",), []), (("--group", "theirs"), None)],
)
def test_a_group_that_the_user_cannot_read_is_left_out_only_on_request(
    odradek, client, home, may_list_all, options, saved
):
    for group in ("ours", "theirs"):
        commit(client, group, "debits", 0)
    deny(client, Operation.DESCRIBE, ResourceType.GROUP, "theirs")
    if not may_list_all:
        deny(client, Operation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME)

    done = odradek("backup", home, "--topic", "debits", *options)

    if saved is None and may_list_all:
        assert (done.code, "group theirs was not saved" in done.err) == (1, True)
    elif saved is None:
        assert (done.code, "--group" in done.err, home.exists()) == (1, True, False)
    else:
        assert (done.code, list(read_manifest(home).groups)) == (0, saved)


@pytest.mark.parametrize(("reports_hidden_groups", "code"), [(True, 0), (False, 1)], ids=["Odradek", "Kafka"])
def test_a_user_who_sees_every_group_needs_no_permission_on_the_cluster_if_the_broker_confirms_that(
    odradek, client, home, before_each, reports_hidden_groups, code
):
    commit(client, "ours", "debits", 0)
    deny(client, Operation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME)
    before_each("ListGroups", lambda request: setattr(request, "report_hidden", reports_hidden_groups))

    assert odradek("backup", home, "--topic", "debits").code == code


@pytest.mark.parametrize(("options", "code"), [((), 1), (("--topic", "debits"), 0)])
def test_acls_that_the_backup_could_not_read_are_not_restored_as_none(odradek, client, home, options, code):
    deny(client, Operation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME)
    done = odradek("backup", home, *options)
    assert (done.code, "the ACLs were not saved" in done.err) == (code, True)

    assert "leave out --acls" in odradek("restore", home, "--prefix", "r.", "--acls").err
    odradek.ok("restore", home, "--prefix", "r.")


@pytest.mark.parametrize(
    ("age_days", "options", "code"),
    [(0, (), 0), (6, (), 0), (8, (), 1), (8, ("--allow-expired",), 0), (8, ("-c", "retention.ms=-1"), 0)],
    ids=["fresh", "partly expired", "expired", "allowed", "kept"],
)
def test_a_restore_that_retention_would_empty_is_refused(
    odradek, cluster, client, home, monkeypatch, age_days, options, code
):
    day_s = 86_400
    create_topic(client, "orders", [(1,)], retention_ms=str(7 * day_s * 1000), message_timestamp_type="CreateTime")
    made_s = wall_ms(cluster) // 1000
    odradek.ok("produce", "orders", "-f", "%T %v\\n", stdin=b"%d000 old\n%d000 new\n" % (made_s - 2 * day_s, made_s))
    odradek.ok("backup", home)
    manifest = json.loads((home / "manifest.json").read_text())
    (home / "manifest.json").write_text(json.dumps(manifest | {"at_ms": made_s * 1000}))
    monkeypatch.setattr(expiry, "time", lambda: made_s + age_days * day_s)

    done = odradek("restore", home, "--prefix", "r.", *options)

    assert (done.code, "r.debits" in client.metadata().topics) == (code, code == 0)
    assert ("--allow-expired" in done.err) == bool(code)
