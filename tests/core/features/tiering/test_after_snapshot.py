"""A node is put back from a snapshot of its disk, without any command, while its bucket has moved on."""

from copy import deepcopy

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.events import UNAVAILABLE
from odradek.core.features.tiering.bucket import listing
from odradek.core.features.tiering.reconciling import reconciler
from odradek.core.features.tiering.reconciling.receipts import Receipts
from odradek.core.features.tiering.reconciling.reconciliation import DIVERGED
from odradek.core.wire.tiers import KEEP_LOCAL
from tests.support.backups import WITH_BACKUP, lost
from tests.support.bucket_findings import findings
from tests.support.exchanges import batch, create, produce
from tests.support.lab import Lab
from tests.support.tiers import (
    CHECK_MS,
    SMALL,
    STORE,
    TIERED,
    delete_before,
    fails,
    fill,
    filled,
    log_of,
    read,
    read_from,
    remove_objects,
    restarted,
    stored,
    tiered_lab,
    value,
)

SCAN_MS = SMALL.tier_scan_ms // 4
"""The time after a start within which the janitor has looked at all objects."""


@pytest.fixture(params=["with receipts", "without receipts"])
def any_bucket(request, monkeypatch):
    if request.param == "without receipts":
        monkeypatch.setattr(Receipts, "_is_needed", lambda *_: False)


def with_snapshot(config=WITH_BACKUP):
    """Return a node that has uploaded 60 records, its client, and its files from the time when it had 22."""
    lab, client = filled(22, tiered_lab(config))
    files = deepcopy(lab.files)
    for offsets in (range(22, 41), range(41, 61)):
        fill(lab, client, offsets)
        lab.sleep(5 * CHECK_MS)
    return lab, client, files


def put_back(original, files, config=WITH_BACKUP, failure=None):
    lab = Lab(config=STORE | config, limits=SMALL, files=files, objects=original.objects)
    lab.fail = fails(failure)
    lab.boot().sleep(SCAN_MS)
    return lab, lab.connect()


def about_records(lab):
    """Return the health findings, without the one which says that the bucket has a later backup."""
    return [finding for finding in findings(lab) if "put back from a snapshot" not in finding.text]


@pytest.mark.parametrize("config", [WITH_BACKUP, {}], ids=["backup", "no backup"])
def test_all_uploads_are_served_and_new_records_follow_them(any_bucket, config):
    original, _, files = with_snapshot(config)

    lab, client = put_back(original, files, config)
    fill(lab, client, range(60, 80))
    lab.sleep(SCAN_MS)

    assert read_from(*restarted(lab), 0) == list(map(value, range(80)))
    assert about_records(lab) == []


def test_a_restore_finds_all_uploads_whatever_the_node_has_backed_up_since(any_bucket):
    original, _, files = with_snapshot()

    lab, client = put_back(original, files)
    for number in range(10):
        create(client, f"other-{number}")
    lab.sleep(SCAN_MS)

    assert "other-9" in lost(lab.objects).image.topics
    assert lost(lab.objects).logs("t")[0][:3] == ("tiered", 0, 60)


@pytest.mark.parametrize("start", [7, 33, 61])
def test_records_that_were_deleted_after_the_snapshot_stay_deleted(start):
    original, client, files = with_snapshot()
    delete_before(original, client, start)
    original.sleep(SCAN_MS)

    lab, client = put_back(original, files)

    assert log_of(lab).earliest == start
    assert read_from(lab, client, start) == list(map(value, range(start, 60)))


def test_the_leader_epoch_rises_to_that_of_the_uploads_and_their_producer_ids_are_free():
    original, client, files = with_snapshot()
    for _ in range(4):
        original, client = restarted(original)
    for sequence in range(10):
        produce(client, "t", batch(value(61 + sequence), producer_id=5, producer_epoch=0, base_sequence=sequence))
    original.sleep(2 * CHECK_MS)

    lab, client = put_back(original, files)

    log = log_of(lab)
    assert log.latest_epoch >= log.tier.epoch == log_of(original).latest_epoch > 1
    assert produce(client, "t", batch(b"new", producer_id=5, producer_epoch=0, base_sequence=0)).base_offset == 70


def test_a_replica_that_waits_for_the_inventory_shows_consumers_no_false_end():
    original, _ = filled(22)
    lab = Lab(config=STORE, limits=SMALL, files=original.files, objects=original.objects)
    lab.fail = fails(UNAVAILABLE)
    client = lab.boot().connect()

    assert read(lab, client, 20).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    lab.sleep(reconciler.SILENCE_MS_MAX)
    assert read(lab, client, 20).high_watermark == 22


def test_a_leader_that_began_during_an_outage_takes_the_uploads_when_the_bucket_is_back():
    original, _, files = with_snapshot()
    lab, client = put_back(original, files, failure=UNAVAILABLE)
    assert read_from(lab, client, 20) == [value(20), value(21)]

    lab.fail = fails(None)
    lab.sleep(SCAN_MS)

    fill(lab, client, range(60, 62))
    assert read_from(lab, client, 0) == list(map(value, range(62)))


def test_the_uploads_in_a_directory_that_is_mounted_late_are_taken():
    original, _, files = with_snapshot()
    mounted = dict(original.objects)
    original.objects.clear()
    lab, client = put_back(original, files)

    lab.objects.clear()
    lab.objects.update(mounted)
    lab.sleep(SCAN_MS)

    assert read_from(lab, client, 0) == list(map(value, range(60)))


@pytest.mark.parametrize(("count", "restarts"), [(3, False), (3, True), (50, True)])
def test_records_that_took_uploaded_offsets_hold_the_partition_until_an_operator_decides(any_bucket, count, restarts):
    original, _, files = with_snapshot()
    before = dict(original.objects)
    lab, client = put_back(original, files, failure=UNAVAILABLE)
    new_values = [value(1000 + number) for number in range(count)]
    for new_value in new_values:
        assert produce(client, "t", batch(new_value)).error_code == 0

    lab.fail = fails(None)
    if restarts:
        lab, client = restarted(lab, config=WITH_BACKUP)
    lab.sleep(SCAN_MS)

    (finding,) = findings(lab)
    assert DIVERGED in finding.text
    assert "`odradek topic keep-local t:0 --execute`" in finding.advice
    assert lab.objects == before
    assert read_from(lab, client, 22) == new_values

    assert delete_before(lab, client, KEEP_LOCAL).error_code == 0
    lab.sleep(SCAN_MS)
    assert about_records(lab) == []
    lab, client = put_back(lab, lab.files)
    assert about_records(lab) == []
    assert read_from(lab, client, 0) == [*map(value, range(22)), *new_values]
    assert delete_before(lab, client, KEEP_LOCAL).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


def with_all_uploads_deleted():
    """Return a node that has deleted all its 61 records, and its files from the time when it had 22."""
    original, client, files = with_snapshot({})
    assert delete_before(original, client, 61).error_code == 0
    original.sleep(SCAN_MS)
    return original, files


@pytest.mark.parametrize("restart", ["during the outage", "during the hold", "twice"])
def test_a_restart_does_not_forget_which_records_took_deleted_offsets(restart):
    original, files = with_all_uploads_deleted()
    lab, client = put_back(original, files, {}, UNAVAILABLE)
    fill(lab, client, range(22, 32))

    if restart != "during the hold":
        lab, client = put_back(original, lab.files, {}, UNAVAILABLE)
    lab.fail = fails(None)
    lab.sleep(SCAN_MS)
    if restart != "during the outage":
        lab, client = put_back(original, lab.stop(), {})

    (finding,) = findings(lab)
    assert DIVERGED in finding.text
    assert read_from(lab, client, 22) == list(map(value, range(22, 32)))


def test_a_restart_does_not_forget_the_records_that_were_written_before_a_late_mount():
    original, files = with_all_uploads_deleted()
    mounted = dict(original.objects)
    original.objects.clear()
    lab, client = put_back(original, files, {})
    fill(lab, client, range(22, 24))

    lab.objects.clear()
    lab.objects.update(mounted)
    lab, client = put_back(original, lab.files, {})

    assert read_from(lab, client, 22) == [value(22), value(23)]


def test_an_outage_without_new_records_holds_nothing_after_a_restart():
    original, files = with_all_uploads_deleted()
    lab, _ = put_back(original, files, {}, UNAVAILABLE)

    lab, _ = put_back(original, lab.files, {})

    assert (log_of(lab).earliest, findings(lab), lab.node.broker.metadata.image.copy_evidence) == (61, [], {})


def test_records_from_an_ordinary_outage_do_not_hold_a_later_snapshot():
    first, _ = filled(12)
    lab, client = put_back(first, first.files, {}, UNAVAILABLE)
    fill(lab, client, range(12, 22))
    lab.fail = fails(None)
    lab.sleep(SCAN_MS)
    files = deepcopy(lab.files)
    fill(lab, client, range(22, 61))
    assert delete_before(lab, client, 61).error_code == 0
    lab.sleep(SCAN_MS)

    lab, _ = put_back(lab, files, {})

    assert (log_of(lab).earliest, findings(lab)) == (61, [])


def test_a_lost_manifest_holds_the_partition_until_it_is_put_back_and_a_restore_needs_none():
    original, _, files = with_snapshot({})
    before = dict(original.objects)
    remove_objects(original, ".manifest")

    lab, client = put_back(original, files, {})

    (finding,) = findings(lab)
    assert "--all-uploads" in finding.advice
    assert "delete-records" not in finding.advice
    found = lost(lab.objects, all_uploads=True)
    assert [found.logs(name)[0][:3] for name in found.image.topics] == [("tiered", 0, 60)]

    lab.objects.update(before)
    lab.sleep(SCAN_MS)
    assert read_from(lab, client, 0) == list(map(value, range(60)))


def test_the_uploads_of_a_topic_that_the_snapshot_lacks_are_kept_and_reported():
    original, client = filled(22)
    files = deepcopy(original.files)
    create(client, "later", **TIERED)
    fill(original, client, range(11), "later")
    original.sleep(SCAN_MS)
    kept = stored(original)

    lab, client = put_back(original, files)
    for number in range(10):  # The metadata log passes the offset at which the topic was created.
        create(client, f"other-{number}")
    lab, _ = put_back(lab, lab.files)

    topic_id = original.node.broker.topics["later"].id.hex()
    assert stored(lab) == kept
    assert [topic_id in finding.text for finding in findings(lab)] == [True]
    assert lost(lab.objects, all_uploads=True).logs(f"recovered-{topic_id}")[0][:3] == ("tiered", 0, 10)


def test_many_partitions_are_reconciled_through_short_pages(monkeypatch):
    monkeypatch.setattr(listing, "LISTED_MAX", 3)
    original = tiered_lab()
    client, topics = original.connect(), [f"t{number}" for number in range(35)]
    for name in topics:
        create(client, name, **TIERED)
    original.sleep(CHECK_MS)
    files = deepcopy(original.files)
    for name in topics:
        fill(original, client, range(6), name)
    original.sleep(2 * CHECK_MS)

    lab, _ = put_back(original, files, {})

    assert {(log_of(lab, name).earliest, log_of(lab, name).end) for name in topics} == {(0, 5)}


def test_a_plain_restart_skips_the_known_segments_and_changes_nothing(monkeypatch):
    monkeypatch.setattr(listing, "LISTED_MAX", 6)
    original, _, _ = with_snapshot({})
    lab = Lab(config=STORE, limits=SMALL, files=original.files, objects=original.objects)
    requests = []
    lab.fail = lambda effect: requests.append(effect) if isinstance(effect, ef.ObjectEffect) else None

    lab.boot().sleep(CHECK_MS)

    assert [request[0].endswith("/logs") for request in requests].count(True) == 2
    assert not any(isinstance(request, ef.PutObject) for request in requests)
    assert not lab.noted(reconciler.ADOPTED)


def test_no_object_is_deleted_before_the_receipt_of_the_deletion_is_stored():
    lab, client, _ = with_snapshot({})
    kept = stored(lab)
    lab.fail = fails(UNAVAILABLE, ef.PutObject)

    delete_before(lab, client, 61)
    lab.sleep(SCAN_MS)
    assert stored(lab) == kept

    lab.fail = fails(None)
    lab.sleep(SCAN_MS)
    assert [name.split(".", 1)[1] for name in lab.objects if "/logs/" in name] == ["61.receipt"]
