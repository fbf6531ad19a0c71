"""A change that shortens a topic's retention says how much it will delete."""

import pytest

from odradek.io.client import TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, offsets_at
from odradek.io.tools.topics.retention import shortening
from tests.io.web.console.console_scene import record, topic, write
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect, wall_ms

HOUR_MS = 3_600_000
PARTITION = TopicPartition("t", 0)


@pytest.fixture
def cluster():
    return LabCluster(1, log_retention_hours="3", log_retention_check_interval_ms="1000")


@pytest.fixture
def admin(monkeypatch, cluster):
    """A client of a cluster whose topic `t` has a segment with one record for each of the last ten hours."""
    client = connect(monkeypatch, cluster)
    topic(client, "t", retention_ms=24 * HOUR_MS, segment_bytes=2**20)
    for hours in range(10, 0, -1):
        write(client, "t", [record(bytes(600_000), b"key", ms=wall_ms(cluster) - hours * HOUR_MS + HOUR_MS // 2)])
    return client


@pytest.mark.parametrize(
    ("change", "deleted"),
    [
        ("--config=retention.ms=3600", 10),
        ("--config=retention.ms=6h", 4),
        ("--config=retention.bytes=1200000", 8),
        ("--delete-config=retention.ms", 7),
    ],
)
def test_the_broker_deletes_what_the_command_announces(odradek, cluster, admin, change, deleted):
    (preview,) = odradek.ok("topic", "alter", "t", change, "--dry-run", "--json").objects
    cluster.run(3000)
    assert offsets_at(admin, {PARTITION: EARLIEST}) == {PARTITION: 0}

    done = odradek.ok("topic", "alter", "t", change)
    cluster.run(3000)

    assert preview["deleted_records"] == offsets_at(admin, {PARTITION: EARLIEST})[PARTITION] == deleted
    assert f"deletes about {deleted} of its 10 records ({deleted * 0.6:.1f} MB)" in done.err
    assert done.out == "Completed updating config for topic t.\n"


def test_a_change_that_keeps_as_much_is_no_shortening(admin):
    for changes in ({"retention.ms": "-1"}, {"retention.ms": str(24 * HOUR_MS)}, {"retention.bytes": None}, {"a": "1"}):
        assert shortening(admin, "t", changes) is None


def test_a_shorter_retention_is_reported_before_it_reaches_a_record(admin):
    assert shortening(admin, "t", {"retention.ms": str(20 * HOUR_MS)}).records == 0


def test_the_cleanup_policy_decides_whether_the_limits_apply(odradek, admin):
    warning = odradek.ok("topic", "alter", "t", "-ccleanup.policy=compact").err
    assert "all but the last record of each key" in warning
    assert "records without a key" in warning
    assert odradek.ok("topic", "alter", "t", "-cretention.ms=1h").err == ""
    loss = shortening(admin, "t", {"cleanup.policy": "compact, delete"})
    assert "what compaction has left of about 9 records" in loss.text
    assert loss.records is None


def test_a_shorter_life_of_tombstones_is_reported_if_the_topic_is_compacted(admin):
    topic(admin, "keys", cleanup_policy="compact", delete_retention_ms=48 * HOUR_MS)

    assert "tombstones for 5 s" in shortening(admin, "keys", {"delete.retention.ms": "5000"}).text
    assert "tombstones" in shortening(admin, "keys", {"delete.retention.ms": None}).text
    assert shortening(admin, "keys", {"delete.retention.ms": str(49 * HOUR_MS)}) is None
    assert shortening(admin, "t", {"delete.retention.ms": "5000"}) is None


def test_a_limit_that_cannot_be_read_is_not_reported_as_harmless(admin):
    assert "not known: the value 'soon' of retention.ms" in shortening(admin, "t", {"retention.ms": "soon"}).text


@pytest.fixture
def tiered(monkeypatch):
    """A client of a cluster whose tiered topic `t` has a size limit, a record of two hours ago, and a new record."""
    cluster = LabCluster(1, remote_storage_url="file:///bucket")
    client = connect(monkeypatch, cluster)
    records = [record(b"value", ms=wall_ms(cluster) - hours * HOUR_MS) for hours in (2, 0)]
    topic(client, "t", records, remote_storage_enable="true", retention_bytes=2**30)
    return client


def test_switching_tiering_off_is_reported(tiered):
    for value in ("false", "FALSE", None):
        assert "only in remote storage" in shortening(tiered, "t", {"remote.storage.enable": value}).text
    assert shortening(tiered, "t", {"remote.storage.enable": "TRUE"}) is None


def test_a_tiered_topic_is_estimated_by_age_although_its_size_is_unknown(tiered):
    assert shortening(tiered, "t", {"retention.ms": str(HOUR_MS)}).records == 1

    loss = shortening(tiered, "t", {"retention.ms": str(HOUR_MS), "retention.bytes": "1"})
    assert "about 1 of its 2 records, for good if they are only in remote storage. What the size limit" in loss.text
    assert loss.records is None


def test_a_partition_without_a_leader_leaves_the_number_open_and_does_not_prevent_the_change(odradek, monkeypatch):
    cluster = LabCluster(2, {2: "broker"})
    topic(connect(monkeypatch, cluster), "t", assignment=[[2]])
    cluster.kill(2)
    cluster.run(15_000)

    warning = odradek.ok("topic", "alter", "t", "-cretention.ms=1h", "-ccleanup.policy=compact,delete").err

    assert "How many is not known" in warning
    assert "Compaction will delete" in warning
