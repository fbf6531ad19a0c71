"""A restore into a cluster that has been used since an earlier run, or that refuses some entries."""

import json

import pytest

from odradek.io.base.errors import Failed
from odradek.io.client import TopicPartition
from odradek.io.client.admin.configs import GROUP, TOPIC
from odradek.io.client.member import GroupMember
from odradek.io.tools.backup.archive import DRAFT, claim
from tests.sim.commands.facts import cluster_facts
from tests.sim.commands.row import SETTINGS, commit, create_topic, may_read, produce
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect

SHOP = (("user", "shop"),)
RESTORED = TopicPartition("r.orders", 0)
BOTH_WAYS = pytest.mark.parametrize("way", [(), ("--new-offsets",)])


@pytest.fixture
def client(monkeypatch):
    return connect(monkeypatch, LabCluster(1, **SETTINGS, **{"share.coordinator.state.topic.num.partitions": "1"}))


@pytest.fixture
def restore(odradek, client, tmp_path):
    """The words of a restore of two topics, a consumer group, a share group and a quota."""
    for topic in ("audit", "orders"):
        create_topic(client, topic, [(1,)], retention_ms="-1", message_timestamp_type="LogAppendTime")
        produce(client, topic, range(10))
        commit(client, "billing", topic, 1)
    client.set_share_offsets("workers", {TopicPartition("orders", 0): 2})
    client.change_configs(GROUP, "workers", {"share.delivery.count.limit": "3"})
    client.alter_quotas(SHOP, {"producer_byte_rate": 1000.0})
    odradek.ok("backup", tmp_path / "saved")
    return ("restore", tmp_path / "saved", "--prefix", "r.", "--resume", "--quotas", "--acls")


def edit_manifest(restore, change):
    path = restore[1] / "manifest.json"
    manifest = json.loads(path.read_text())
    change(manifest)
    path.write_text(json.dumps(manifest))


@BOTH_WAYS
def test_a_finished_restore_changes_nothing(odradek, client, restore, way):
    odradek.ok(*restore, *way)
    commit(client, "r.billing", "r.orders", 10)
    client.set_share_offsets("r.workers", {RESTORED: 9})
    client.change_configs(GROUP, "r.workers", {"share.delivery.count.limit": "7"})
    client.change_configs(TOPIC, "r.orders", {"cleanup.policy": "compact", "retention.bytes": "-1"})
    client.alter_quotas(SHOP, {"producer_byte_rate": 5000.0})
    GroupMember(client, "r.billing", ("r.orders",)).join()
    before = cluster_facts(client)

    again = odradek.ok(*restore, *way)

    assert cluster_facts(client) == before
    assert client.share_offsets("r.workers")[RESTORED].start == 9
    assert "group r.billing keeps its offset r.orders-0=10" in again.err
    assert "r.workers keeps its setting share.delivery.count.limit=7" in again.err


def test_a_restore_that_stopped_before_the_groups_adds_them_although_a_topic_is_in_use(odradek, client, restore):
    odradek.ok(*restore, "--no-groups", "--topic", "audit")
    produce(client, "r.audit", [10])

    assert "is in use, so it stays as it is" in odradek(*restore).err

    assert client.committed_offsets("r.billing") == {TopicPartition("r.audit", 0): 1, RESTORED: 1}
    assert client.share_offsets("r.workers")[RESTORED].start == 2


def test_a_topic_that_the_user_has_created_keeps_its_settings(odradek, client, restore):
    create_topic(client, "r.orders", [(1,)], cleanup_policy="compact")

    odradek.ok(*restore)

    facts = cluster_facts(client)
    assert facts["topic r.orders partition 0 records"] == facts["topic orders partition 0 records"]
    assert facts["topic r.orders setting cleanup.policy"] == "compact"


def test_a_group_that_read_a_deleted_namesake_gets_its_saved_offset_once(odradek, client, restore):
    """The broker shows the offset 0 for such a group as soon as the topic exists, as after an interrupted run."""
    create_topic(client, "r.orders", [(1,)])
    commit(client, "r.billing", "r.orders", 7)
    odradek.ok("topic", "delete", "r.orders")
    create_topic(client, "r.orders", [(1,)])

    odradek.ok(*restore)
    assert client.committed_offsets("r.billing")[RESTORED] == 1

    commit(client, "r.billing", "r.orders", 0)
    odradek.ok(*restore)
    assert client.committed_offsets("r.billing")[RESTORED] == 0


def test_a_first_restore_names_the_quota_that_it_replaces(odradek, client, restore):
    client.alter_quotas(SHOP, {"producer_byte_rate": 5000.0})

    assert "(ODRADEK_BROKERS): This replaces quota producer_byte_rate=5000" in odradek.ok(*restore).err

    assert client.list_quotas()[SHOP] == {"producer_byte_rate": 1000.0}


def test_a_refused_topic_and_a_refused_quota_stop_nothing_else(odradek, client, restore):
    def add_unknown_names(manifest):
        manifest["topics"]["audit"]["configs"]["no.such.setting"] = "1"
        manifest["quotas"].append({"entity": {"user": "ann"}, "values": {"no_such_rate": 1, "consumer_byte_rate": 9}})

    edit_manifest(restore, add_unknown_names)

    done = odradek(*restore)

    assert (done.code, done.err.count("was not restored")) == (1, 2)
    assert "Restored 1 topics" in done.out
    assert client.committed_offsets("r.billing") == {RESTORED: 1}
    assert client.list_quotas()[(("user", "ann"),)] == {"consumer_byte_rate": 9}


def test_an_acl_that_had_no_effect_in_kafka_is_only_a_warning(odradek, client, restore):
    acls = [may_read("ann", "orders")._replace(host="billing.example"), may_read("bob", "orders")]
    edit_manifest(restore, lambda manifest: manifest.update(acls=[acl._asdict() for acl in acls]))

    done = odradek.ok(*restore)

    assert ("billing.example" in done.err, "Restored 1 ACLs" in done.out) == (True, True)
    assert client.list_acls() == acls[1:]


@pytest.mark.parametrize("other_file", [DRAFT, "manifest.json"])
def test_a_backup_leaves_a_directory_alone_that_another_has_taken_since_its_start(tmp_path, other_file):
    (tmp_path / other_file).touch()

    with pytest.raises(Failed, match="name a new directory"):
        claim(tmp_path)

    assert [path.name for path in tmp_path.iterdir()] == [other_file]
