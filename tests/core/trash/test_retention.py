"""What retention removes by mistake goes to the trash, and what a steady retention removes does not."""

import pytest

from odradek.core.controller.state import level
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.effects import Replace
from odradek.core.errors import ErrorCode
from odradek.core.events import SpaceMeasured
from odradek.core.kernel.retention_changes import DAMAGED, RETENTION_FILE
from odradek.core.limits import Limits
from odradek.core.log.partition.retention import TRANSIT_MS
from odradek.core.records.batch import scan
from odradek.core.wire.trash import DescribeTrashRequest
from tests.core.trash.test_losses import kept_offsets, kill, log, start
from tests.core.trash.test_trash import in_sync, with_entries
from tests.support.exchanges import alter, altering, batch, booted, create, delete_records, listed, produce
from tests.support.lab import Lab
from tests.support.secured import grant, secured
from tests.support.trash import items, reasons, request

CHECK_MS = 1_000
TRASH_MS = 60_000
DAY_MS = 86_400_000
CONFIG = {"log.retention.check.interval.ms": str(CHECK_MS), "log.trash.ms": str(TRASH_MS)}


def with_records(config=None, limits=None, **settings):
    lab, client = booted(config=CONFIG | (config or {}), limits=limits)
    create(client, "t", **settings)
    produce(client, "t", batch(b"a", b"b", b"c", ts=lab.wall))
    return lab, client


def restarted(lab, config=None, *, is_clean=True):
    again = Lab(lab.stop() if is_clean else lab.files, CONFIG | (config or {}))
    again.wall = lab.wall
    return again.boot()


def kept_after_a_check(lab):
    """Let retention empty the topic, and return the offsets of the entries in the trash."""
    lab.sleep(2 * CHECK_MS)
    client = lab.connect()
    assert listed(client, "t", -2).offset == listed(client, "t", -1).offset > 0
    return [(entry.first_offset, entry.end_offset) for item in items(lab) for _, entry in item.entries]


CHANGES = {
    "retention.ms": ({}, TOPIC_RESOURCE, "t", {"retention_ms": "7"}),
    "retention.bytes": ({}, TOPIC_RESOURCE, "t", {"retention_bytes": "0"}),
    "cleanup.policy": (
        {"cleanup_policy": "compact", "retention_ms": "7"},
        *(TOPIC_RESOURCE, "t", {"cleanup_policy": "compact,delete"}),
    ),
    "all brokers": ({}, BROKER_RESOURCE, "", {"log_retention_ms": "7"}),
}


@pytest.mark.parametrize("then", ["runs on", "stops", "crashes before its note is written"])
@pytest.mark.parametrize("change", CHANGES)
def test_what_a_change_removes_is_kept(change, then):
    own, kind, name, settings = CHANGES[change]
    lab, client = with_records(**own)
    lab.fail = lambda effect: "EIO" if "crashes" in then and getattr(effect, "file", "") == RETENTION_FILE else None
    assert alter(client, kind, name, **settings).error_code == 0
    lab.sleep(1)

    assert kept_after_a_check(lab if then == "runs on" else restarted(lab, is_clean=then == "stops")) == [(0, 3)]


def test_a_change_counts_after_a_long_downtime():
    lab, client = with_records()
    alter(client, TOPIC_RESOURCE, "t", retention_ms="7")
    lab.sleep(1)
    lab.wall += DAY_MS

    assert kept_after_a_check(restarted(lab)) == [(0, 3)]


@pytest.mark.parametrize("before", [{}, {"log.retention.hours": "1"}])
def test_what_a_changed_file_removes_is_kept(before):
    lab, _ = with_records(before)

    assert kept_after_a_check(restarted(lab, {"log.retention.ms": "7"})) == [(0, 3)]


def test_records_that_arrive_expired_are_kept():
    lab, client = with_records(retention_ms="500")
    assert kept_after_a_check(lab) == []
    lab.sleep(3 * TRANSIT_MS)  # The empty segment is then older than the next record.
    produce(client, "t", batch(b"old", ts=lab.wall - 2 * TRANSIT_MS))

    assert kept_after_a_check(lab) == [(3, 4)]


@pytest.mark.parametrize("is_clean", [True, False])
@pytest.mark.parametrize(
    ("config", "own"), [({}, {"retention_ms": "1"}), ({}, {"retention_bytes": "0"}), ({"log.retention.ms": "1"}, {})]
)
def test_a_steady_retention_keeps_nothing_even_after_a_start(config, own, is_clean):
    lab, _ = with_records(config, **own)
    lab = restarted(lab, config, is_clean=is_clean)

    assert kept_after_a_check(lab) == []
    assert (RETENTION_FILE in lab.files) == bool(config)


def test_a_change_becomes_the_steady_retention_and_its_entries_expire():
    lab, client = with_records()
    alter(client, TOPIC_RESOURCE, "t", retention_ms="7")
    assert kept_after_a_check(lab) == [(0, 3)]
    produce(client, "t", batch(b"soon after", ts=lab.wall))
    assert kept_after_a_check(lab) == [(0, 3), (3, 4)]
    lab.sleep(2 * TRASH_MS + CHECK_MS)
    produce(client, "t", batch(b"later", ts=lab.wall))

    assert kept_after_a_check(restarted(lab)) == []


def test_what_the_former_retention_removes_too_is_not_kept():
    lab, client = with_records(retention_ms="500")
    alter(client, TOPIC_RESOURCE, "t", retention_ms="400")

    assert kept_after_a_check(lab) == []


@pytest.mark.parametrize(("before", "kept"), [(2, [(2, 3)]), (3, [])])
def test_records_that_a_client_has_deleted_are_not_kept(before, kept):
    lab, client = with_records()
    alter(client, TOPIC_RESOURCE, "t", retention_ms="7")
    lab.sleep(10)
    delete_records(client, "t", before)

    assert kept_after_a_check(lab) == kept


@pytest.mark.parametrize(("config", "limits"), [({"log.trash.ms": "0"}, None), ({}, Limits(level_max=level.OLDEST))])
def test_nothing_is_kept_without_a_trash_or_below_its_level(config, limits):
    lab, client = with_records(config, limits)
    alter(client, TOPIC_RESOURCE, "t", retention_ms="7")

    assert kept_after_a_check(lab) == []
    assert limits is None or RETENTION_FILE not in lab.files


@pytest.mark.parametrize(("policy", "kept"), [("delete", ["retention"]), ("compact", [])])
def test_only_the_first_compaction_after_a_change_of_the_policy_is_kept(policy, kept):
    lab = Lab(config=CONFIG).boot(cleans=True)
    client = lab.connect()
    create(client, "t", cleanup_policy=policy, segment_ms="1")
    for _ in range(3):
        lab.sleep(10)
        produce(client, "t", batch(b"a", ts=lab.wall))
    alter(client, TOPIC_RESOURCE, "t", cleanup_policy="compact")
    lab.sleep(TRASH_MS // 2)

    assert lab.noted("log compacted")
    assert reasons(lab) == kept


def test_each_replica_keeps_the_records_even_if_it_was_down_at_the_change():
    cluster = in_sync()
    kill(cluster, 4)
    request(cluster, altering(TOPIC_RESOURCE, "t", retention_bytes="0"))
    for node in (2, 3):
        replica = cluster.labs[node].node.broker.replicas.by_log[log(cluster, node).name]
        if log(cluster, node).start == 0:
            cluster.labs[node].act(lambda now, out, at=replica: at.log.retain(now, at.high_watermark, out))
    start(cluster, 4)

    assert cluster.run(20_000, lambda: log(cluster, 4).start == 5)
    assert [kept_offsets(cluster, node, "retention") for node in (2, 3, 4)] == [[0, 1, 2, 3, 4]] * 3


def test_short_space_takes_the_newest_of_these_entries_first_and_deleted_topics_later():
    lab = with_entries("deleted", "retention", "retention")
    oldest = items(lab)[1].summary.path
    total = 20_000
    lab.feed(SpaceMeasured(total=total, usable=total // 20 - 1))

    assert [entry.path for item in items(lab)[1:] for _, entry in item.entries] == [oldest]
    assert reasons(lab) == ["deleted", "retention"]


@pytest.mark.parametrize("content", [b"", b"[]", b'{"defaults": {}, "logs": {"a": [1e999, 1, 1]}}'])
def test_a_damaged_file_is_written_again(content):
    lab = Lab({RETENTION_FILE: bytearray(content)}).boot()

    assert lab.noted(DAMAGED)
    assert not restarted(lab).noted(DAMAGED)


def test_a_failed_write_is_repeated():
    lab, client = with_records()
    lab.fail = lambda effect: "ENOSPC" if type(effect) is Replace and effect.file == RETENTION_FILE else None
    alter(client, TOPIC_RESOURCE, "t", retention_ms="60000")
    lab.sleep(CHECK_MS)
    assert RETENTION_FILE not in lab.files
    lab.fail = lambda effect: None
    lab.sleep(2 * CHECK_MS)

    assert RETENTION_FILE in lab.files


def test_only_these_entries_can_be_read():
    lab, client = with_records()
    alter(client, TOPIC_RESOURCE, "t", retention_ms="7")
    kept_after_a_check(lab)
    path = items(lab)[0].summary.path

    content = client.request(DescribeTrashRequest(read_path=path)).content
    assert [header.count for _, header in scan(content)] == [3]
    assert not client.request(DescribeTrashRequest(read_path=path, read_position=len(content))).content
    for bad in (DescribeTrashRequest(read_path="clean"), DescribeTrashRequest(read_path=path, read_position=-1)):
        assert client.request(bad).error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("rights", [(), ("READ TOPIC t",), ("READ TOPIC t", "DELETE TOPIC t")])
def test_a_user_sees_the_entries_of_its_own_topics_and_reads_only_what_it_may_read(rights):
    lab, root, app = secured("t")
    produce(root, "t", batch(b"a", ts=lab.wall))
    alter(root, TOPIC_RESOURCE, "t", retention_ms="7")
    lab.sleep(lab.node.broker.config.log_retention_check_interval_ms)
    (entry,) = root.request(DescribeTrashRequest()).entries
    grant(root, "DELETE TOPIC unrelated", *rights)

    read = app.request(DescribeTrashRequest(read_path=entry.path))
    assert read.error_code == (0 if rights else ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    assert bool(read.content) == bool(rights)
    assert len(app.request(DescribeTrashRequest()).entries) == ("DELETE TOPIC t" in rights)
