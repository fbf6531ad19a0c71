"""Backup and restore, from one end to the other."""

import hashlib
import json
from contextlib import suppress
from pathlib import Path
from random import Random
from shutil import rmtree

import pytest

from odradek.core.security.acl import Acl
from odradek.io.base.errors import Failed
from odradek.io.cli.shared.progress import Progress
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit, committed_at, committed_offsets
from odradek.io.client.admin.quotas import alter_quotas
from odradek.io.client.fetcher import Fetcher
from odradek.io.testing import Broker, Cluster
from odradek.io.tools.backup import appending, copying, renumbering
from odradek.io.tools.backup.archive import SavedPart, read_manifest
from odradek.io.tools.backup.rules import SavedRules, as_rows
from tests.support.retries import few_retries
from tests.support.stored_offsets import stored_topic_ids
from tests.support.waiting import wait_until

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
WHOLE = ("-e", "-f", "%p %T %K %k %V %v %h\\n")


@pytest.fixture
def saved(odradek, client, name, tmp_path):
    """Partition 1 had the offsets 0 to 9, of which the first three are deleted; a group is at offset 5."""
    odradek.ok("topic", "create", name, "-p", 2, "-c", "message.timestamp.type=LogAppendTime", "-c", "retention.ms=-1")
    lines = b"".join(b"k%d:\xff%d\n" % (n, n) for n in range(9)) + b"gone:\n"
    odradek.ok("produce", name, "-p", 1, "-K:", "-Z", "-H", "a:b", "-z", "zstd", stdin=lines)
    odradek.ok("topic", "delete-records", f"{name}:1", "--before", 3, "--execute")
    commit(
        client, name, {TopicPartition(name, 0): 0, TopicPartition(name, 1): 5}, metadata={TopicPartition(name, 1): "ü"}
    )
    odradek.ok("backup", tmp_path / "saved", "--topic", name)
    return tmp_path / "saved"


@pytest.mark.parametrize(("way", "first"), [((), 3), (("--new-offsets",), 0)])
def test_another_cluster_gets_the_records_settings_and_positions(odradek, name, saved, way, first):
    with Broker() as other, Client(other.bootstrap_servers) as client:
        at = ("-b", other.bootstrap_servers)
        assert "use -r 1" in odradek("restore", saved, "-r", 3, *at).err
        done = odradek.ok("restore", saved, *way, *at).out
        assert ("has new offsets" in done, "7 records were written" in done) == (bool(way), True)
        offsets = odradek.ok("consume", name, "-e", "-f", "%o\\n", *at).lines
        assert offsets == [str(first + n) for n in range(7)]

        assert odradek.ok("consume", name, *WHOLE, *at).bytes == odradek.ok("consume", name, *WHOLE).bytes
        old, new = (odradek.ok("topic", "describe", name, "-o", "json", *where).objects[0] for where in ((), at))
        assert new["configs"] == old["configs"]
        assert committed_at(client.any(), [name]).checked()[name] == {
            TopicPartition(name, 0): (0, ""),
            TopicPartition(name, 1): (first + 2, "ü"),
        }
        assert stored_topic_ids(other, client) == {name: client.topics([name])[name].id}
        assert odradek.ok("consume", name, "-g", name, "-n", 1, "-f", "%k", *at).out == "k5"


def test_a_broker_that_is_stopped_counts_for_the_replicas_of_a_restored_topic(odradek, name, saved):
    with Cluster(3) as cluster:
        cluster.nodes[2].stop()
        for node in cluster.nodes[:2]:  # Each broker learns of the fencing by itself, perhaps after node 3 has ended.
            with Client(node.bootstrap_servers) as survivor:
                wait_until(survivor.nodes, "the fencing of node 3", accept=lambda nodes: nodes.keys() == {1, 2})
        at = ("-b", cluster.nodes[0].bootstrap_servers)

        assert "has 4 replicas, but 2 brokers run" in odradek("restore", saved, "-r", 4, *at).err
        odradek.ok("restore", saved, "-r", 3, *at)

        assert odradek.ok("consume", name, *WHOLE, *at).bytes == odradek.ok("consume", name, *WHOLE).bytes
        partitions = odradek.ok("partition", "list", name, "-o", "json", *at).objects
        assert [sorted(partition["replicas"]) for partition in partitions] == [[1, 2, 3]] * 2


def test_an_interrupted_restore_continues_without_duplicates(odradek, name, saved, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(renumbering, "BATCH_BYTES", 120)
        patch.setattr(Progress, "add", interrupt)
        assert "--resume continues" in odradek("restore", saved, "--prefix", "r", "--new-offsets").err

    assert "5 records were written" in odradek.ok("restore", saved, "--prefix", "r", "--resume").out
    assert odradek.ok("consume", f"r{name}", *WHOLE).bytes == odradek.ok("consume", name, *WHOLE).bytes


def test_a_restore_with_offsets_is_closed_to_producers_until_it_is_resumed(odradek, name, saved, tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    for _ in range(3):
        odradek.ok("produce", name, "-p", 1, stdin=b"more\n")
    odradek.ok("backup", tmp_path / "b", "--topic", name)
    with monkeypatch.context() as patch:
        patch.setattr(appending, "REQUEST_BYTES", 1)
        patch.setattr(Progress, "add", interrupt)
        assert "--resume continues" in odradek("restore", tmp_path / "b", "--prefix", "r").err

    assert "being restored" in odradek("produce", f"r{name}", stdin=b"early\n").err
    assert "not of this backup" in odradek("restore", saved, "--prefix", "r", "--resume").err
    for written in (3, 0):
        assert f" {written} records" in odradek.ok("restore", tmp_path / "b", "--prefix", "r", "--resume").out
    for topic in (name, f"r{name}"):
        odradek.ok("produce", topic, "-p", 1, stdin=b"next\n")
    assert with_offsets(odradek, f"r{name}") == with_offsets(odradek, name)


def test_a_topic_that_was_written_since_its_restore_is_not_resumed(odradek, at_broker, client, name, saved):
    at = ("-b", at_broker.bootstrap_servers)
    odradek.ok("restore", saved, "--prefix", "r", *at)
    odradek.ok("produce", f"r{name}", "-p", 1, *at, stdin=b"next\n")
    commit(client, f"r{name}", {TopicPartition(f"r{name}", 1): 11})

    again = odradek("restore", saved, "--prefix", "r", "--resume", *at)

    assert (again.code, "has records that are not from this backup" in again.err) == (1, True)
    assert committed_at(client.any(), [f"r{name}"]).checked()[f"r{name}"][TopicPartition(f"r{name}", 1)].offset == 11


def with_offsets(odradek, topic):
    return odradek.ok("consume", topic, "-e", "-f", "%p %o %k %v\\n").bytes


def test_an_incremental_backup_reads_only_new_records_and_is_complete_alone(odradek, name, saved, tmp_path):
    def increment(home, since):
        return odradek.ok("backup", tmp_path / home, "--topic", name, "--since", since, "-o", "json").objects[0]

    (old,) = saved.glob("*/*.log")
    odradek.ok("produce", name, "-p", 1, stdin=b"tuesday\n")
    made = increment("b", saved)
    assert (made["linked_bytes"], made["bytes"] < 100, old.stat().st_nlink) == (old.stat().st_size, True, 2)
    assert increment("c", tmp_path / "b")["bytes"] == 0
    rmtree(saved)
    rmtree(tmp_path / "b")
    for prefix, way in (("r", ()), ("n", ("--new-offsets",))):
        odradek.ok("restore", tmp_path / "c", "--prefix", prefix, *way)
        assert odradek.ok("consume", prefix + name, *WHOLE).bytes == odradek.ok("consume", name, *WHOLE).bytes
    assert with_offsets(odradek, f"r{name}") == with_offsets(odradek, name)

    odradek.ok("topic", "delete-records", f"{name}:1", "--before", 10, "--execute")
    assert increment("d", tmp_path / "c")["linked_bytes"] == made["bytes"]


@pytest.mark.parametrize("change", ["damage", "other records", "another topic", "compaction"])
def test_an_incremental_backup_links_nothing_that_may_differ_from_the_cluster(odradek, name, saved, tmp_path, change):
    if change == "damage":
        next(saved.glob("*/*.log")).write_bytes(b"")
    elif change == "compaction":
        odradek.ok("topic", "alter", name, "-c", "cleanup.policy=compact")
    else:
        field = '"last_crc": ' if change == "other records" else '"id": "'
        (saved / "manifest.json").write_text((saved / "manifest.json").read_text().replace(field, field + "1"))

    made = odradek.ok("backup", tmp_path / "b", "--topic", name, "--since", saved, "-o", "json").objects[0]
    assert (made["linked_bytes"], made["bytes"] > 0) == (0, True)
    assert json.loads((tmp_path / "b/manifest.json").read_text())["format"] == 1


def test_acls_and_quotas_are_saved_and_restored_on_request(odradek, saved, tmp_path):
    config = {"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}
    with Broker(config=config) as old, Broker(config=config) as new:
        at, to = ("-b", old.bootstrap_servers), ("-b", new.bootstrap_servers)
        odradek.ok("acl", "add", "--allow-principal", "User:ü", "--producer", "--topic", "t", *at)
        with Client(old.bootstrap_servers) as client:
            alter_quotas(client, (("client-id", None), ("user", "ü")), {"producer_byte_rate": 1024.0})
        odradek.ok("backup", tmp_path / "b", *at)
        assert "another cluster" in odradek("backup", tmp_path / "c", "--since", saved, *at).err

        assert "--acls restores them" in odradek.ok("restore", tmp_path / "b", *to).err
        assert "No Authorizer" in odradek("restore", tmp_path / "b", "--acls").err
        assert odradek.ok("acl", "list", *to).out != odradek.ok("acl", "list", *at).out
        odradek.ok("restore", tmp_path / "b", "--acls", "--quotas", *to)
        for kind in ("acl", "quota"):
            assert odradek.ok(kind, "list", *to).out == odradek.ok(kind, "list", *at).out


def test_a_user_who_may_not_alter_topics_gets_new_offsets_and_a_warning(odradek, name, saved):
    with Broker(config={"authorizer.class.name": AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}) as other:
        at = ("-b", other.bootstrap_servers)
        for verdict, operation in (("--allow-principal", "All"), ("--deny-principal", "Alter")):
            odradek.ok("acl", "add", verdict, "User:ANONYMOUS", "--operation", operation, "--topic", name, *at)
        done = odradek.ok("restore", saved, *at)
        assert ("cannot keep their offsets" in done.err, "has new offsets" in done.out) == (True, True)


def test_nothing_is_overwritten(odradek, name, saved):
    odradek.ok("topic", "create", f"r{name}", "-p", 2)
    odradek.ok("produce", f"r{name}", "-p", 1, stdin=b"other\n")

    assert "is not empty" in odradek("backup", saved).err
    assert f"topic {name} exists" in odradek("restore", saved).err
    assert "not from this backup" in odradek("restore", saved, "--prefix", "r", "--resume").err
    assert odradek.ok("consume", f"r{name}", "-e").lines == ["other"]


@pytest.mark.parametrize("way", [(), ("--new-offsets",)])
def test_a_restore_goes_past_damaged_batches_and_missing_files(odradek, at_broker, name, tmp_path, way):
    odradek.ok("topic", "create", name, "-p", 2)
    for partition, value in ((0, b"first"), (0, b"second"), (0, b"third"), (1, b"other")):
        odradek.ok("produce", name, "-p", partition, stdin=value)
    home = tmp_path / "b"
    odradek.ok("backup", home, "--topic", name)
    assert "intact" in odradek.ok("restore", home, "--verify").out
    damaged, missing = sorted(home.glob("*/*.log"))
    damaged.write_bytes(damaged.read_bytes().replace(b"second", b"SECOND"))
    missing.unlink()

    for more in (("--verify",), way, (*way, "--resume")):
        ran = odradek("restore", home, "--prefix", "r", "--json", *more)
        lost = [tuple(found.values()) for found in ran.objects[0]["lost"]]
        assert (ran.code, lost) == (1, [(f"r{name}", 0, 1, 1), (f"r{name}", 1, 0, 0)])
        assert ("checksum differs" in ran.err, "is missing" in ran.err) == (True, True)
    assert odradek.ok("consume", f"r{name}", "-e").lines == ["first", "third"]
    assert "did not finish" in odradek("restore", damaged.parent).err


def test_large_and_old_records_are_restored_with_a_warning(odradek, at_broker, name, tmp_path):
    odradek.ok("topic", "create", name, "-c", "max.message.bytes=3000000", "-c", "retention.ms=-1")
    odradek.ok("produce", name, "-f", "%T %v\\n", stdin=b"5 " + b"x" * 2_000_000)
    odradek.ok("topic", "alter", name, "-c", "max.message.bytes=1000", "-c", "message.timestamp.before.max.ms=10")
    odradek.ok("backup", tmp_path / "b", "--topic", name)

    done = odradek.ok("restore", tmp_path / "b", "--prefix", "r", "-c", "retention.ms=1000")
    assert "1 records were written" in done.out
    assert "older than its retention" in done.err


def test_any_changed_manifest_is_read_or_rejected(saved):
    path, rng = saved / "manifest.json", Random(1)
    content = json.loads(path.read_text())
    next(iter(content["topics"].values()))["logs"][0]["parts"] = [SavedPart(0, 1, 1, "")._asdict()]
    rules = SavedRules((Acl(2, "t", 3, "User:a", "*", 3, 3),), {(("user", None),): {"producer_byte_rate": 1.0}})
    text = json.dumps(content | as_rows(rules))
    for _ in range(300):
        content = inner = json.loads(text)
        while True:
            key = rng.choice(list(inner) if isinstance(inner, dict) else range(len(inner)))
            if not isinstance(inner[key], dict | list) or rng.random() < 0.2:
                break
            inner = inner[key]
        inner[key] = rng.choice((None, -1, 99, 1.5, "../x", [], [1], {}, {"a": 1}))
        path.write_text(json.dumps(content))
        with suppress(Failed):
            assert all("/" not in topic.folder for topic in read_manifest(saved).topics.values())


@pytest.mark.parametrize(("way", "positions"), [((), [1, 3, 7]), (("--new-offsets",), [1, 2, 3])])
def test_only_committed_records_are_saved_and_groups_skip_the_gaps(
    odradek, client, name, transact, tmp_path, way, positions
):
    transact(b"a", b"b")
    transact(b"aborted", end="abort")
    transact(b"c")
    transact(b"open", end=None)
    for offset in (1, 3, 8):
        commit(client, f"{name}{offset}", {TopicPartition(name, 0): offset})
    odradek.ok("backup", tmp_path / "b", "--topic", name)
    odradek.ok("restore", tmp_path / "b", "--prefix", "r", *way)

    assert odradek.ok("consume", f"r{name}", "-e").lines == ["a", "b", "c"]
    assert [committed_offsets(client, f"r{name}{old}")[f"r{name}", 0] for old in (1, 3, 8)] == positions


def test_a_key_that_is_replaced_and_compacted_during_the_backup_is_not_lost(odradek, monkeypatch, tmp_path):
    def read(topic):
        return odradek.ok("consume", topic, "-e", "--null", "null", "-f", "%k=%v\\n").lines

    def compacted():
        odradek.ok("produce", "t", "-K:", stdin=b"filler:x\n")
        return "a=old" not in read("t")

    def fetcher_after_compaction(*arguments, **more):
        monkeypatch.setattr(copying, "Fetcher", Fetcher)
        odradek.ok("produce", "t", "-K:", "-Z", stdin=b"a:new\nc:\n")
        wait_until(compacted, "compaction")
        return Fetcher(*arguments, **more)

    with Broker(config={"log.cleaner.backoff.ms": "50"}) as broker, Client(broker.bootstrap_servers) as client:
        monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
        monkeypatch.setattr(copying, "Fetcher", fetcher_after_compaction)
        odradek.ok(
            "topic", "create", "t", "-ccleanup.policy=compact", "-csegment.ms=50", "-cmin.cleanable.dirty.ratio=0"
        )
        odradek.ok("produce", "t", "-K:", "-z", "lz4", stdin=b"a:old\nb:kept\nc:old\nd:kept\n")
        commit(client, "g", {TopicPartition("t", 0): 2})
        odradek.ok("backup", tmp_path / "b")
        odradek.ok("restore", tmp_path / "b", "--prefix", "r")

        assert read("rt")[:4] == ["b=kept", "d=kept", "a=new", "c=null"]
        assert committed_offsets(client, "rg") == {TopicPartition("rt", 0): 2}
        assert "cleanup.policy=compact" in odradek.ok("topic", "describe", "rt").out


def test_a_record_that_fits_only_when_it_is_compressed_is_restored(odradek, client, name, tmp_path):
    large, picture = b"nothing to declare" * 200_000, Random(1).randbytes(60_000).replace(b"\n", b" ")
    for value, codec in ((large, "zstd"), (picture, "none")):
        odradek.ok("produce", name, "-z", codec, stdin=value)
    odradek.ok("backup", tmp_path / "b", "--topic", name)

    odradek.ok("restore", tmp_path / "b", "--prefix", "r")

    assert odradek.ok("consume", f"r{name}", "-e").bytes == large + b"\n" + picture + b"\n"
    assert "max.message.bytes" not in odradek.ok("topic", "describe", f"r{name}").out


def test_a_backup_with_a_batch_that_cannot_be_read_does_not_pass_the_check(odradek, saved):
    manifest = json.loads((saved / "manifest.json").read_text())
    (topic,) = manifest["topics"].values()
    path = saved / topic["folder"] / "1.log"
    path.write_bytes(path.read_bytes()[:61].ljust(path.stat().st_size, b"x"))
    topic["logs"][1]["sha256"] = hashlib.sha256(path.read_bytes()).hexdigest()
    (saved / "manifest.json").write_text(json.dumps(manifest))

    assert "cannot be read" in odradek("restore", saved, "--verify").err


@pytest.mark.expects_errors("shard cannot be loaded", "a partition is damaged")
def test_a_backup_saves_what_is_served_and_names_the_rest(odradek, tmp_path):
    with Broker(config={"offsets.topic.num.partitions": "2"}) as broker:
        at = ("-b", broker.bootstrap_servers)
        odradek.ok("topic", "create", "t", "-p", 2, *at)
        for partition, value in enumerate((b"damaged", b"intact")):
            odradek.ok("produce", "t", "-p", partition, *at, stdin=value)
        with Client(broker.bootstrap_servers) as client:
            for group in ("a", "b"):  # One in each partition of the offsets.
                commit(
                    client,
                    group,
                    {TopicPartition("t", 0): 1, TopicPartition("t", 1): 1},
                    metadata={TopicPartition("t", 1): f"of {group}"},
                )
        broker.stop()
        for path in Path(broker.data_dir).glob("*/*.log"):
            path.write_bytes(path.read_bytes().replace(b"damaged", b"DAMAGED").replace(b"of a", b"OF A"))
        broker.start()
        with Client(broker.bootstrap_servers) as client:  # The backup has too few retries to wait for a coordinator.
            assert committed_offsets(client, "b")

        for home in ("found", "known"):  # The first backup comes upon the damage, the second finds a quarantine.
            with few_retries():
                done = odradek("backup", tmp_path / home, *at)
            assert (done.code, "partition t-0" in done.err, "__consumer_offsets" in done.err) == (1, True, True)

            done = odradek("restore", tmp_path / home, "--prefix", home, "--no-groups", *at)
            assert (done.code, "t-0" in done.err, "__consumer_offsets" in done.err) == (1, True, False)
            assert odradek.ok("consume", f"{home}t", "-e", *at).out == "intact\n"
            assert list(read_manifest(tmp_path / home).groups) == ["b"]
