"""A backup or a restore whose files or topics change while it runs, or whose target differs from its source."""

import errno
import os
from shutil import rmtree
from unittest.mock import Mock

import pytest

from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.io.base.runtime import time
from odradek.io.client import TopicPartition
from odradek.io.client.admin.configs import GROUP, TOPIC
from odradek.io.client.admin.topics import delete_topics
from odradek.io.tools.backup import appending, copying, renumbering, restore, save
from odradek.io.tools.backup.archive import DRAFT, MANIFEST
from odradek.io.tools.backup.target import Target
from tests.sim.commands.facts import cluster_facts
from tests.sim.commands.row import SETTINGS, commit, create_topic, produce
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect

BOTH_WAYS = pytest.mark.parametrize("way", [(), ("--new-offsets",)])
ALL_RECORDS = [f"{number}:{number}" for number in range(6)]


@pytest.fixture
def client(monkeypatch):
    """A client of a cluster whose topic `orders` has three batches of two records."""
    connected = connect(monkeypatch, LabCluster(1, **SETTINGS, **{"share.coordinator.state.topic.num.partitions": "1"}))
    create_topic(connected, "orders", [(1,)], retention_ms="-1", message_timestamp_type="LogAppendTime")
    for first in (0, 2, 4):
        produce(connected, "orders", [first, first + 1])
    return connected


@pytest.fixture
def home(client, tmp_path):
    return tmp_path / "saved"


@pytest.fixture
def before(monkeypatch):
    """`before(owner, name, action)` runs the action just before the next call of that function of `owner`."""

    def arrange(owner, name, action):
        original = getattr(owner, name)

        def disturbed(*arguments, **options):
            monkeypatch.setattr(owner, name, original)
            action()
            return original(*arguments, **options)

        monkeypatch.setattr(owner, name, disturbed)

    return arrange


def records(odradek):
    """The offset and the key of each record of the restored topic."""
    return odradek.ok("consume", "r.orders", "-e", "-f", "%o:%k\\n").lines


def restored(odradek, home, *options):
    odradek.ok("restore", home, "--prefix", "r.", *options)
    return records(odradek)


def test_records_that_arrive_during_a_backup_are_left_to_the_next_one(odradek, client, home, before, tmp_path):
    before(copying, "Fetcher", lambda: produce(client, "orders", [6]))
    (first,) = odradek.ok("backup", home, "--json").objects
    (second,) = odradek.ok("backup", tmp_path / "next", "--since", home, "--json").objects

    assert second["linked_bytes"] == first["bytes"]
    assert restored(odradek, tmp_path / "next") == [*ALL_RECORDS, "6:6"]


@pytest.mark.parametrize("start", [2, 6])
def test_records_that_are_deleted_during_a_backup_are_named(odradek, client, home, before, start):
    before(copying, "Fetcher", lambda: client.delete_records({TopicPartition("orders", 0): start}))

    assert f"0 was requested, reading from {start}" in odradek.ok("backup", home).err
    assert restored(odradek, home) == ALL_RECORDS[start:]


def test_the_only_named_topic_that_is_created_again_during_its_backup_leaves_no_backup(odradek, client, home, before):
    def replace_topic():
        delete_topics(client, ["orders"]).checked()
        create_topic(client, "orders", [(1,)])

    before(save, "_check_identity", replace_topic)

    assert "deleted and created again" in odradek("backup", home, "--topic", "orders").err
    assert not (home / MANIFEST).exists()
    assert "was interrupted" in odradek("backup", home).err
    assert (home / DRAFT).exists()


def test_a_misspelled_topic_leaves_no_backup_that_lacks_it(odradek, home):
    assert "no topic matches 'ledgr'" in odradek("backup", home, "--topic", "orders", "--topic", "ledgr").err
    assert not home.exists()


@pytest.mark.parametrize("obstacle", ["another file system", "a missing file"])
def test_an_incremental_backup_that_cannot_link_is_complete(odradek, client, home, tmp_path, monkeypatch, obstacle):
    earlier = tmp_path / "earlier"
    odradek.ok("backup", earlier)
    produce(client, "orders", [6])
    if obstacle == "a missing file":
        next(earlier.glob("*/*.log")).unlink()
    else:
        monkeypatch.setattr(os, "link", Mock(side_effect=OSError(errno.EXDEV, "Invalid cross-device link")))

    odradek.ok("backup", home, "--since", earlier)
    rmtree(earlier)

    assert restored(odradek, home) == [*ALL_RECORDS, "6:6"]


@BOTH_WAYS
def test_a_file_that_is_cut_after_its_check_stops_the_restore_until_it_is_whole(odradek, home, before, way):
    odradek.ok("backup", home)
    (file,) = home.glob("*/*.log")
    whole = file.read_bytes()
    before(restore, "Renumbering" if way else "keep", lambda: file.write_bytes(whole[: len(whole) // 3 + 10]))

    assert "has changed since it was checked" in odradek("restore", home, "--prefix", "r.", *way).err
    file.write_bytes(whole)
    assert restored(odradek, home, "--resume", *way) == ALL_RECORDS


def test_an_append_that_arrives_twice_is_restored_once(odradek, home, monkeypatch):
    def append_twice(*arguments, append=appending.append_mirrors):
        append(*arguments)
        return append(*arguments)

    odradek.ok("backup", home)
    monkeypatch.setattr(appending, "REQUEST_BYTES", 1)
    monkeypatch.setattr(appending, "append_mirrors", append_twice)

    assert "6 records were written" in odradek.ok("restore", home, "--prefix", "r.").out
    assert records(odradek) == ALL_RECORDS


def test_another_producer_stops_a_restore_before_groups_get_wrong_offsets(odradek, client, home, before):
    commit(client, "billing", "orders", 3)
    odradek.ok("backup", home)
    before(renumbering, "Producer", lambda: produce(client, "r.orders", [99]))

    assert "not from this backup" in odradek("restore", home, "--prefix", "r.", "--new-offsets").err
    assert client.committed_offsets("r.billing") == {}


def test_a_topic_that_another_client_creates_during_a_restore_stays_empty(odradek, client, home, before):
    odradek.ok("backup", home)
    before(Target, "create_topic", lambda: create_topic(client, "r.orders", [(1,)]))

    assert "by another client" in odradek("restore", home, "--prefix", "r.").err
    assert records(odradek) == []


@pytest.mark.parametrize(("partitions", "complaint"), [(1, "not from this backup"), (2, "has 2 partitions")])
def test_a_larger_topic_of_the_same_name_is_not_resumed(odradek, client, home, partitions, complaint):
    commit(client, "billing", "orders", 3)
    odradek.ok("backup", home)
    create_topic(client, "r.orders", [(1,)] * partitions, message_timestamp_type="LogAppendTime")
    produce(client, "r.orders", range(10, 20))
    facts = cluster_facts(client)

    assert complaint in odradek("restore", home, "--prefix", "r.", "--resume").err
    assert cluster_facts(client) == facts


@BOTH_WAYS
def test_limits_that_were_lowered_after_a_record_was_written_do_not_keep_it_out(odradek, client, home, way):
    client.change_configs(TOPIC, "orders", {"max.message.bytes": "2000000"})
    produce(client, "orders", [6], template=b"%d" + bytes(1_100_000))
    limits = {"segment.bytes": "1048576", "max.decompressed.message.bytes": "1000", "compression.type": "gzip"}
    client.change_configs(TOPIC, "orders", limits)
    odradek.ok("backup", home)

    assert restored(odradek, home, *way) == [*ALL_RECORDS, "6:6"]
    facts = cluster_facts(client)
    assert {name: facts[f"topic r.orders setting {name}"] for name in limits} == limits
    assert " 0 records" in odradek.ok("restore", home, "--prefix", "r.", "--resume", *way).out


def test_a_restored_topic_needs_no_more_replicas_in_sync_than_it_has(odradek, client, home):
    client.change_configs(TOPIC, "orders", {"min.insync.replicas": "2"})
    odradek.ok("backup", home)

    assert restored(odradek, home, "-r", 1) == ALL_RECORDS
    assert cluster_facts(client)["topic r.orders setting min.insync.replicas"] == "1"


def test_a_refused_setting_of_a_share_group_costs_neither_its_offsets_nor_its_other_settings(odradek, client, home):
    client.set_share_offsets("workers", {TopicPartition("orders", 0): 2})
    client.change_configs(GROUP, "workers", {"share.delivery.count.limit": "3", "share.auto.offset.reset": "earliest"})
    odradek.ok("backup", home)
    (home / MANIFEST).write_text((home / MANIFEST).read_text().replace('"earliest"', '"sideways"'))

    done = odradek("restore", home, "--prefix", "r.")

    assert (done.code, "share.auto.offset.reset was not restored" in done.err) == (1, True)
    assert client.share_offsets("r.workers")[TopicPartition("r.orders", 0)].start == 2
    assert Target(client, Mock(), resume=False).own_settings(GROUP, "r.workers") == {"share.delivery.count.limit": "3"}


@pytest.mark.parametrize(("options", "code"), [((), 1), (("-c", "retention.ms=3600000"), 0)])
def test_a_shorter_default_of_the_target_deletes_no_records_unasked(odradek, client, home, options, code):
    create_topic(client, "events", [(1,)])
    now_ms = int(time() * 1000)
    odradek.ok("produce", "events", "-f", "%T %v\\n", stdin=b"%d old\n%d new\n" % (now_ms - 7_200_000, now_ms))
    odradek.ok("backup", home)
    client.change_configs(BROKER_RESOURCE, "", {"log.retention.ms": "3600000"})

    done = odradek("restore", home, "--prefix", "r.", *options)

    assert (done.code, "--allow-expired" in done.err) == (code, bool(code))
