"""`odradek restore --from-bucket`: a node in a `Lab` is lost, and a real one takes its place."""

import json
import shutil
from unittest.mock import Mock

import pytest

from odradek.core.controller.state.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from odradek.core.events import DENIED, MISSING, TIMED_OUT
from odradek.core.features.tiering.layout.formats import decode_manifest, encode_manifest
from odradek.core.log.producers.producer_txns import read_marker
from odradek.core.offline.restore.damage import DamageReport, PartitionDamage
from odradek.core.offline.restore.holes import JoinedLog, intact_run
from odradek.core.records.batch import scan
from odradek.core.records.build import Record, build
from odradek.core.security.acl import AclFilter
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.core.wire.scram import AlterUserScramCredentialsRequest
from odradek.io.base.errors import Failed
from odradek.io.broker.objects.store import StoreFailure
from odradek.io.cli.recover.restore_report import damage_lines
from odradek.io.cli.shared.progress import Progress
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.acls import list_acls
from odradek.io.client.admin.configs import describe_configs
from odradek.io.client.admin.groups import committed_at
from odradek.io.client.admin.quotas import list_quotas
from odradek.io.client.admin.share_groups import share_offsets
from odradek.io.client.admin.users import set_password, upsertion, users
from odradek.io.testing import Broker
from odradek.io.tools.backup.bucket import Bucket, UnusableObject
from odradek.io.tools.backup.from_bucket import planned
from odradek.io.tools.backup.restore import Choice
from odradek.io.web.registry.rules.state import State
from odradek.io.web.registry.stores import TopicStore
from odradek.io.web.registry.topic import Tail, prepare
from odradek.sim.walkthroughs.mirror.batches import marker_at
from tests.support import seaweed, secured, sharing
from tests.support.backups import ROUND_MS, WITH_BACKUP, lost
from tests.support.compacting import keyed
from tests.support.exchanges import alter, commit, coordinating, create, find, produce
from tests.support.scraping import get, http_port
from tests.support.stored_offsets import stored_topic_ids
from tests.support.tiers import STORE, TIERED, fill, filled, tiered_lab, waited
from tests.support.transacting import another
from tests.support.waiting import wait_until

ONE_LOG = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
QUICK = {
    "remote.storage.description.interval.ms": "100",
    "remote.storage.upload.interval.ms": "100",
    "remote.log.manager.task.interval.ms": "100",
}
VALUES = ("-e", "-f", "%o:%v ")


@pytest.fixture(scope="module")
def objects():
    """Of topic `t` the first five records are uploaded, but not the markers of their transactions."""
    lab = tiered_lab(WITH_BACKUP | secured.SETTINGS | ONE_LOG)
    client = lab.connect()
    create(client, "t", **TIERED)
    for name, settings in {"old": TIERED, "table": {"cleanup_policy": "compact"}, "plain": {}}.items():
        create(client, name, **{**settings, "retention_ms": "-1"})
    find(client, "g")
    client.request(coordinating("a", 4, kind=1), 4)
    kept, aborted, undecided = (another(lab, name) for name in "abc")
    for number, producer in enumerate((kept, aborted, kept, aborted, kept, kept)):
        producer.write(b"%d" % number + b"." * 105)
    assert kept.offset(3) == aborted.offset(4) == kept.end() == aborted.end(commit=False) == undecided.offset(5) == 0
    fill(lab, client, range(41), "old")
    fill(lab, client, range(3), "plain")
    produce(client, "table", bytes(keyed("a=1 b=2 a", lab.wall)))
    assert commit(client, "g", "plain", 1) == commit(client, "g", "old", 45) == 0
    lab.sleep(3 * ROUND_MS)
    first = DeleteRecordsTopic(name="old", partitions=(DeleteRecordsPartition(partition_index=0, offset=7),))
    waited(lab, client, DeleteRecordsRequest(topics=(first,), timeout_ms=1000))
    secured.grant(client, "READ TOPIC t")
    secured.limit(client, {"user": "app"}, producer_byte_rate=1e6)
    create(client, "_schemas", cleanup_policy="compact")
    key = {"keytype": "SCHEMA", "subject": "s", "version": 1, "magic": 1}
    schema = {"subject": "s", "version": 1, "id": 7, "schema": '"int"', "deleted": False}
    produce(client, "_schemas", bytes(keyed(f"{json.dumps(key)}={json.dumps(schema)}".replace(" ", ""), lab.wall)))
    client.request(AlterUserScramCredentialsRequest(upsertions=(upsertion("app", "secret", "SCRAM-SHA-256"),)))
    alter(client, BROKER_RESOURCE, "", message_max_bytes="99999", log_message_timestamp_type="LogAppendTime")
    alter(client, GROUP_RESOURCE, "g", consumer_session_timeout_ms="50000")
    lab.sleep(3 * ROUND_MS)
    assert lost(lab.objects).logs("t")[0][:4] == ("tiered", 0, 5, 8)
    return lab.objects


@pytest.fixture
def bucket(objects, tmp_path):
    return written(objects, tmp_path)


def written(objects, tmp_path):
    for name, data in objects.items():
        (tmp_path / "bucket" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "bucket" / name).write_bytes(data)
    return tmp_path / "bucket"


def restoring(bucket, *words):
    return "restore", "--from-bucket", f"file://{bucket}", *words


def test_one_topic_brings_a_schema_that_only_an_object_in_its_middle_names(odradek, tmp_path):
    lab = tiered_lab(WITH_BACKUP | ONE_LOG)
    client = lab.connect()
    create(client, "_schemas", cleanup_policy="compact")
    create(client, "table", **TIERED | {"retention_ms": "-1"})
    for subject, schema_id in {"table-value": 7, "other-value": 8}.items():
        key = json.dumps({"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1})
        schema = json.dumps({"subject": subject, "version": 1, "id": schema_id, "schema": '"int"', "deleted": False})
        produce(client, "_schemas", bytes(keyed(f"{key}={schema}".replace(" ", ""), lab.wall)))
    fill(lab, client, range(20), "table")
    produce(client, "table", bytes(keyed("a=\0\0\0\0\7\2", lab.wall)))
    fill(lab, client, range(21, 41), "table")
    lab.sleep(3 * ROUND_MS)
    restore = restoring(written(lab.objects, tmp_path), "--topic", "table", "-c", "remote.storage.enable=false")

    with Broker() as new, Client(new.bootstrap_servers) as connected:
        odradek.ok(*restore, "--no-schemas", "--prefix", "bare.", "-b", new.bootstrap_servers)
        assert not TopicStore(connected).exists
        odradek.ok(*restore, "-b", new.bootstrap_servers)
        assert [stored[:3] for stored in TopicStore(connected).catalog.versions.values()] == [("table-value", 1, 7)]


def test_a_restore_ends_at_a_time_unless_that_splits_a_transaction(odradek, objects, tmp_path):
    lab = tiered_lab(WITH_BACKUP | ONE_LOG)
    client = lab.connect()
    create(client, "t", **TIERED | {"retention_ms": "-1"})
    find(client, "g")
    fill(lab, client, range(7))
    lab.sleep(ROUND_MS)
    until_ms = lab.wall
    fill(lab, client, range(7, 21))
    assert commit(client, "g", "t", 20) == 0
    lab.sleep(6 * ROUND_MS)
    with Broker() as new, Client(new.bootstrap_servers) as connected:
        options = ("--topic", "t", "-c", "remote.storage.enable=false", "-b", new.bootstrap_servers)

        refused = odradek(*restoring(written(objects, tmp_path / "other"), *options, "--until", "1970-01-02"))
        odradek.ok(*restoring(written(lab.objects, tmp_path), *options, "--until", until_ms))

        assert (refused.code, "part of a transaction" in refused.err) == (1, True)
        assert odradek.ok("consume", "t", "-e", "-f", "%o", *options[-2:]).out == "0123456"
        assert connected.committed_offsets("g") == {TopicPartition("t", 0): 7}


def test_a_cluster_comes_back_and_then_comes_back_again(odradek, objects, bucket):
    config = {"remote.storage.url": f"file://{bucket}", **secured.SETTINGS, **ONE_LOG, **QUICK}
    with Broker(config=config) as new, Client(new.bootstrap_servers) as client:
        at = ("-b", new.bootstrap_servers)
        wait_until(
            lambda: len(list(bucket.glob("*/description/cluster"))) == 2, "the new cluster's backup in the bucket"
        )
        (report,) = odradek.ok(*restoring(bucket, "--json", *at)).objects

        assert {part["name"]: part["lost_offsets"] for part in report["parts"][2:]} == {
            "_schemas": 0,
            "old": 5,
            "plain": 3,
            "t": 3,
            "table": 0,
        }
        assert (
            odradek.ok("consume", "t", "--isolation", "read_committed", *VALUES, *at).out.replace(".", "")
            == "0:0 2:2 4:4 "
        )
        assert odradek.ok("consume", "old", "-e", "-f", "%o ", *at).out.split() == list(map(str, range(7, 40)))
        assert odradek.ok("consume", "table", "-e", "-f", "%o:%k ", *at).out == "0:a 1:b 2:a "
        assert {
            at.topic: committed.offset for at, committed in committed_at(client.any(), ["g"]).checked()["g"].items()
        } == {
            "t": 3,
            "plain": 3,
            "old": 45,
        }
        topics = client.topics(["t", "plain", "old"])
        assert stored_topic_ids(new, client) == {name: topic.id for name, topic in topics.items()}
        assert list_acls(client) == [secured.acl("READ TOPIC t")]
        assert list_quotas(client) == {(("user", "app"),): {"producer_byte_rate": 1e6}}
        prepare(client, "_schemas")
        registry = Tail(client, "_schemas", State(), pytest.fail)
        registry.load()
        assert [version.id for version in registry.state.versions("s")] == [7]
        assert "99999" in [entry.value for entry in describe_configs(client, BROKER_RESOURCE, [""])[""]]
        assert "50000" in [entry.value for entry in describe_configs(client, GROUP_RESOURCE, ["g"])["g"]]
        for topic, offset in {"plain": 3, "old": 45}.items():
            odradek.ok("produce", topic, *at, stdin=b"new\n")
            assert odradek.ok("consume", topic, *VALUES, *at).out.endswith(f"{offset}:new ")

        wait_until(
            lambda: odradek.ok("topic", "size", "old", "--json", *at).objects[0].get("remote_bytes", 0) > 33 * 100,
            "new uploads",
        )
        (own,) = {path.name for path in bucket.iterdir()} - {report["incarnation"], ".drafts"}
        wait_until(
            lambda: "1 user" in odradek(*restoring(bucket, "--list", "--incarnation", own[:8])).out,
            "the user in the bucket",
        )
        new.stop()

    assert "choose one with --incarnation" in odradek(*restoring(bucket, "--list")).err
    files = {str(path.relative_to(bucket)): path.read_bytes() for path in bucket.rglob("*") if path.is_file()}
    assert {name: data for name, data in files.items() if name.startswith(report["incarnation"])} == objects
    again = lost({name: data for name, data in files.items() if name.startswith(own)})
    assert again.image.credentials.users == lost(objects).image.credentials.users


def test_a_restore_is_checked_before_it_begins_and_continues_after_an_interruption(odradek, bucket, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    with Broker() as new:
        at = ("-b", new.bootstrap_servers)
        assert "-c remote.storage.enable=false" in odradek(*restoring(bucket, *at)).err
        local = restoring(bucket, "-c", "remote.storage.enable=false", *at)
        assert "--no-acls" in odradek(*local).err
        assert odradek.ok("topic", "list", *at).lines in ([], ["__consumer_offsets"])
        words = (*local, "--prefix", "my-", "--topic", "old")
        with monkeypatch.context() as patch:
            patch.setattr(Progress, "add", interrupt)
            assert "--resume continues" in odradek(*words).err

        assert "exists" in odradek(*words).err
        odradek.ok(*words, "--resume")
        assert odradek.ok("consume", "my-old", "-e", "-f", "%o ", *at).out.split() == list(map(str, range(7, 40)))


def test_a_finished_restore_takes_back_no_later_change(odradek, bucket, monkeypatch):
    def with_second_acl(*arguments):
        plan = planned(*arguments)
        return plan._replace(rules=plan.rules._replace(acls=(*plan.rules.acls, revoked)))

    revoked = secured.acl("READ TOPIC old")
    monkeypatch.setattr("odradek.io.tools.backup.from_bucket.planned", with_second_acl)
    with Broker(config=secured.SETTINGS | ONE_LOG) as new, Client(new.bootstrap_servers) as client:
        words = restoring(bucket, "-c", "remote.storage.enable=false", "--resume", "-b", new.bootstrap_servers)
        odradek.ok(*words)
        client.commit("g", {TopicPartition("t", 0): 5})
        client.change_configs(BROKER_RESOURCE, "", {"message.max.bytes": "123456"})
        client.delete_acls([AclFilter(*revoked)])

        assert "only --acls creates" in odradek(*words).err

        assert client.committed_offsets("g")[TopicPartition("t", 0)] == 5
        assert "123456" in [entry.value for entry in describe_configs(client, BROKER_RESOURCE, [""])[""]]
        assert revoked not in list_acls(client)
        odradek.ok(*words, "--acls")
        assert revoked in list_acls(client)


def test_users_of_the_new_cluster_keep_their_passwords(odradek, bucket):
    """The restore itself may log in as one of them, and so may the brokers."""
    with Broker() as new, Client(new.bootstrap_servers) as client:
        set_password(client, "app", "newer", ["SCRAM-SHA-256"], iterations=5000)
        ran = odradek.ok(
            *restoring(bucket, "-c", "remote.storage.enable=false", "--no-acls", "-b", new.bootstrap_servers)
        )

        assert users(client) == {"app": {"SCRAM-SHA-256": 5000}}
        assert "keep their passwords: app" in ran.err


@pytest.mark.parametrize(("topics", "own"), [([], None), (["old"], "LogAppendTime")])
def test_a_topic_that_comes_without_the_settings_for_all_brokers_has_them_as_its_own(objects, topics, own):
    plan = planned(lost(objects), Choice(topics, "", None, {}, True), True, Mock())

    assert plan.manifest.topics["old"].configs.get("message.timestamp.type") == own


def test_a_tiered_topic_comes_back_although_the_brokers_default_has_become_compact(odradek, tmp_path):
    lab, client = filled(11, tiered_lab(WITH_BACKUP))
    assert alter(client, BROKER_RESOURCE, "", log_cleanup_policy="compact").error_code == 0
    lab.sleep(3 * ROUND_MS)
    bucket = written(lab.objects, tmp_path)
    with Broker(config={"remote.storage.url": f"file://{bucket}"}) as new:
        at = ("-b", new.bootstrap_servers)
        odradek.ok(*restoring(bucket, *at))
        assert odradek.ok("consume", "t", "-e", "-f", "%o ", *at).out.split() == list(map(str, range(10)))


def test_a_share_group_goes_on_at_its_start_offset(odradek, tmp_path):
    lab, client, member = sharing.queue(10, config=STORE | WITH_BACKUP, share_delivery_count_limit="3")
    assert member.take() == [(0, 9, 1)]
    assert member.ack((0, 3, sharing.ACCEPT), (6, 6, sharing.ACCEPT)) == 0
    sharing.Sharer(lab, member.topic_id, group="never-read").join()
    alter(client, TOPIC_RESOURCE, "t", remote_storage_enable="true")
    alter(client, BROKER_RESOURCE, "", remote_storage_upload_interval_ms="0")
    lab.sleep(8 * ROUND_MS)
    incarnation = lab.node.broker.metadata.image.incarnation.hex()
    bucket = written(lab.objects, tmp_path)

    config = sharing.SMALL | {"remote.storage.url": f"file://{bucket}"}
    with Broker(config=config) as new, Client(new.bootstrap_servers) as connected:
        # The clock of the lost cluster is years behind, so the default retention would empty the topic.
        refused = odradek(*restoring(bucket, "--incarnation", incarnation, "-b", new.bootstrap_servers))
        assert ("retention would delete" in refused.err, "t" in connected.metadata().topics) == (True, False)
        for prefix in ("", "old-"):
            words = (
                "--json",
                "-c",
                "retention.ms=-1",
                "-b",
                new.bootstrap_servers,
                *(("--prefix", prefix) if prefix else ()),
            )
            (report,) = odradek.ok(*restoring(bucket, "--incarnation", incarnation, *words)).objects
            starts = {at: share_offset.start for at, share_offset in share_offsets(connected, f"{prefix}g").items()}
            (entries,) = describe_configs(connected, GROUP_RESOURCE, [f"{prefix}g"]).values()

            assert (report["groups"], report["records"], starts) == (1, 10, {(f"{prefix}t", 0): 4})
            assert {entry.name: entry.value for entry in entries}["share.delivery.count.limit"] == "3"


def test_a_cluster_whose_backup_is_damaged_is_not_passed_over(odradek, bucket):
    (intact,) = bucket.iterdir()
    for file in shutil.copytree(intact, bucket / ("0" * 32)).rglob("*.cluster"):
        file.write_bytes(b"damaged")
    ran = odradek(*restoring(bucket, "--list"))

    assert (ran.code, "is damaged" in ran.err, "--incarnation" in ran.err) == (1, True, True)
    odradek.ok(*restoring(bucket, "--list", "--incarnation", intact.name))


def test_a_restore_goes_past_damage_and_a_resumed_one_still_names_it(odradek, bucket):
    parts = sorted(max(bucket.glob("*/logs/*"), key=lambda folder: len(list(folder.iterdir()))).glob("*.log"))
    removed = parts[-2].read_bytes()
    parts[-2].unlink()
    (report,) = odradek.ok(*restoring(bucket, "--list", "--json")).objects
    (hole,) = report["lost"]
    lost_offsets = range(hole["first_offset"], hole["last_offset"] + 1)
    assert [found["topic"] for found in report["bad_objects"]] == [hole["topic"]] == ["old"]
    with Broker() as new:
        at = ("-b", new.bootstrap_servers)
        words = restoring(bucket, "-c", "remote.storage.enable=false", "--no-acls", "--json", *at)
        for more in ((), ("--resume",), ("--resume",)):
            ran = odradek(*words, *more)
            assert (ran.code, ran.objects[0]["lost"]) == (1, [hole])
            if more:
                parts[-2].write_bytes(removed)

        assert "an earlier run skipped them" in ran.err
        offsets = odradek.ok("consume", "old", "-e", "-f", "%o ", *at).out.split()
        assert offsets == [str(offset) for offset in range(7, 40) if offset not in lost_offsets]


@pytest.fixture(scope="module")
def transactions():
    """Two producers take turns.  The values of aborted records begin with `no`."""
    lab = tiered_lab(WITH_BACKUP | ONE_LOG)
    client = lab.connect()
    create(client, "t", **TIERED)
    client.request(coordinating("a", 4, kind=1), 4)
    producers = [another(lab, name) for name in "ab"]
    for turn in range(8):
        commits = (turn % 2 == 0, turn % 3 == 0)
        for producer, commits_it in zip(producers, commits, strict=True):
            producer.write((b"yes" if commits_it else b"no") + b"." * 100)
        for producer, commits_it in zip(producers, commits, strict=True):
            assert producer.end(commit=commits_it) == 0
    lab.sleep(4 * ROUND_MS)
    return lab.objects


def outcomes(objects):
    """Whether a restore commits each record, by offset; and its report."""
    cluster = lost(objects)
    log = cluster.logs(next(name for name in cluster.image.topics if name.startswith(("t", "recovered"))))[0]
    data = b"".join(log.batches(log.start))
    found, pending = {}, {}
    for at, header in scan(data):
        if header.is_control:
            found |= dict.fromkeys(pending.pop(header.producer_id, ()), read_marker(data[at : at + header.size]).commit)
        else:
            pending.setdefault(header.producer_id, []).append(header.base_offset)
    assert not pending
    return found, cluster.remains.damage


@pytest.mark.parametrize("share", [None, 0.0, 0.3, 0.6, 0.99])
def test_one_bad_object_changes_no_outcome_and_costs_only_the_offsets_that_are_named(transactions, share):
    """The object is removed, or the byte at this share of its size is changed."""
    expected, damage = outcomes(transactions)
    assert (len(expected) > 10, bool(damage)) == (True, False)
    for name in (name for name in transactions if "/logs/" in name):
        objects = dict(transactions)
        data = bytearray(objects.pop(name))
        if share is not None:
            data[int(share * len(data))] ^= 0x40
            objects[name] = bytes(data)
        found, damage = outcomes(objects)
        named = {n for hole in damage.lost_ranges() for n in range(hole.first_offset, hole.last_offset + 1)}
        doubted = {n for txn in damage.in_doubt for n in range(txn.first_offset, txn.last_offset + 1)}

        assert found.keys() == expected.keys() - named, name
        assert {offset for offset in found if found[offset] != expected[offset]} <= doubted, name
        assert (not doubted and list(damage.bad_objects) == [name]) if name.endswith(".log") else not named, name


def test_a_transaction_is_reported_if_the_next_commit_takes_the_place_of_its_lost_marker():
    header = {"producer_epoch": 0, "base_sequence": 0, "transactional": True}
    opening = [build([Record(n, 0, None, b"v")], base_offset=n, producer_id=n, **header) for n in (0, 1)]
    commits = [marker_at(3 + n, n, 0, commit=True) for n in (0, 1)]
    runs = [intact_run(b"".join(batches)) for batches in (opening, commits)]
    damage = DamageReport()

    list(JoinedLog(lambda offset: runs, 0, 5, PartitionDamage(damage, "t", 0)).batches(0))

    assert (list(damage.committed_in_doubt), list(damage.in_doubt)) == ([("t", 0, 0, 0)], [("t", 0, 1, 1)])
    assert list(damage_lines(damage))[-1].startswith("committed: a transaction in")


def test_a_lost_commit_is_replaced_although_another_transaction_is_open_at_the_end_of_the_uploads():
    header = {"producer_epoch": 0, "base_sequence": 0, "transactional": True}
    opening = [build([Record(n, 0, None, b"v")], base_offset=n, producer_id=n, **header) for n in (0, 1)]
    runs = [intact_run(b"".join(opening))._replace(aborted=())]
    end_markers = [marker_at(3, 0, 0, commit=True)]

    *_, marker = JoinedLog(lambda offset: runs, 0, 3, PartitionDamage(DamageReport(), "t", 0), end_markers).batches(0)

    assert ([header.producer_id for _, header in scan(marker)], read_marker(marker).commit) == ([1], True)


def test_records_come_back_without_a_backup_and_without_the_list_of_a_compacted_log(objects):
    cluster = lost({name: data for name, data in objects.items() if not name.endswith((".cluster", ".copy"))})
    backed_up = lost(objects)
    for name in ("old", "table"):
        (log,) = cluster.logs(f"recovered-{backed_up.image.topics[name].topic_id.hex()}")
        (whole,) = backed_up.logs(name)
        assert b"".join(log.batches(log.start)) == b"".join(whole.batches(whole.start))
    assert (len(cluster.remains.damage.bad_objects), cluster.remains.damage.lost) == (2, {})


def test_only_an_object_that_is_proven_bad_is_passed():
    def read(*results, listed=()):
        store = Mock(get=Mock(side_effect=results), listing=Mock(return_value=listed))
        return Bucket(store, 0).read("folder/name", 8, decode_manifest)

    assert read(b"changed on its way", encode_manifest(())) == ()
    for results in ((b"damaged", b"damaged"), (StoreFailure(MISSING),)):
        with pytest.raises(UnusableObject):
            read(*results)
    for results in ([b"%d" % n for n in range(9)], *([StoreFailure(why)] for why in (DENIED, TIMED_OUT, MISSING))):
        with pytest.raises(Failed):
            read(*results, listed=[("folder/name", 8)])


def test_verify_names_every_object_that_is_damaged_or_missing(odradek, bucket):
    assert "All objects are intact" in odradek.ok(*restoring(bucket, "--verify")).out
    kinds = {}
    for file in sorted(bucket.rglob("*.*")):
        kinds.setdefault((file.parts[-3], file.suffix), []).append(file)
    for kind in (
        ("logs", ".manifest"),
        ("logs", ".index"),
        ("logs", ".log"),
        ("description", ".log"),
        ("description", ".copy"),
        ("description", ".ends"),
    ):
        file = kinds[kind][-1]
        data = file.read_bytes()
        for change in (lambda: file.write_bytes(data[:-1] + bytes([data[-1] ^ 1])), file.unlink):  # noqa: B023
            change()
            ran = odradek(*restoring(bucket, "--verify"))
            assert (kind[1] in (".copy", ".ends") and not file.exists()) or (ran.code == 1 and file.name in ran.err), (
                ran
            )
        file.write_bytes(data)


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (("--from-bucket", "bucket"), "--from-bucket must be s3://"),
        (("--from-bucket", "s3://bucket"), "in the file of --store-config"),
        (("--from-bucket", "file://{}/none", "--timeout", "0.1"), "No such file"),
        (("--from-bucket", "file://{}"), "has no backup"),
        (("--from-bucket", "file://{}", "--store-config", "{}/none"), "cannot read"),
        (("{}", "--from-bucket", "file://{}"), "either DIR or --from-bucket"),
        (("{}",), "--list needs --from-bucket"),
    ],
)
def test_a_wrong_command_is_explained(odradek, tmp_path, words, complaint):
    ran = odradek("restore", *(word.format(tmp_path) for word in words), "--list")

    assert ran.code in (1, 2)
    assert complaint in ran.err


@pytest.mark.expects_errors("the bucket fails")
def test_refused_keys_are_reported_everywhere_and_shown_nowhere(odradek, tmp_path):
    with seaweed.Proxy(upstream_port=0) as refusing:
        refusing.shares = {"deny": 1}
        config = seaweed.settings(refusing.port, "refused") | QUICK | {"http.listener": "0"}
        (tmp_path / "keys").write_text("".join(f"{name}={value}\r\n" for name, value in config.items()), "utf-8-sig")
        with Broker(config=config, log_level="debug") as broker:
            at = ("-b", broker.bootstrap_servers)
            wait_until(
                lambda: "bucket-failing" in odradek("cluster", "health", *at).out, "the finding of the failing bucket"
            )
            texts = [
                odradek("cluster", "health", *at).out,
                broker.log(),
                odradek("restore", "--from-bucket", "s3://tests", "--store-config", tmp_path / "keys", *at).err,
                get(http_port(broker.ready_line), "/metrics")[1],
                odradek.ok("broker", "describe", 0, *at).out,
            ]

    assert all("HTTP 403 InvalidAccessKeyId" in text for text in texts[:3])
    assert "\nodradek_bucket_failing 1\n" in texts[3]
    assert "remote.storage.key.secret" in texts[4]
    assert [text for text in texts if seaweed.KEY_ID in text or seaweed.KEY_SECRET in text] == []


def test_a_topic_that_did_not_come_from_the_bucket_is_not_resumed(odradek, at_broker, name, bucket):
    odradek.ok("produce", f"{name}table", stdin=b"own\n")

    refused = odradek(*restoring(bucket, "--topic", "table", "--prefix", name, "--resume"))

    assert "was not restored from this bucket" in refused.err
    assert odradek.ok("consume", f"{name}table", "-e").lines == ["own"]
