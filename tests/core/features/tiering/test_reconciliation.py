"""A node is put back from a snapshot, and its reconciliation with the bucket meets a conflict or a further fault."""

from copy import deepcopy

import pytest

from odradek.core import effects as ef
from odradek.core.events import UNAVAILABLE
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.reconciling import reconciler
from odradek.core.features.tiering.reconciling.reconciliation import DIVERGED, UNREADABLE
from odradek.core.wire.tiers import KEEP_LOCAL
from tests.core.features.tiering.test_after_snapshot import SCAN_MS, put_back, with_snapshot
from tests.support.bucket_findings import findings
from tests.support.exchanges import TOPIC, alter, batch, produce
from tests.support.tiers import (
    CHECK_MS,
    delete_before,
    fails,
    fill,
    filled,
    log_of,
    read_from,
    remove_objects,
    stored,
    value,
)


def diverged(original, files):
    """Put the snapshot back during an outage of the bucket, and give the uploaded offset 22 to a new record."""
    lab, client = put_back(original, files, {}, UNAVAILABLE)
    assert produce(client, "t", batch(b"new", ts=original.wall)).base_offset == 22
    lab.fail = fails(None)
    lab.sleep(SCAN_MS)
    return lab, client


@pytest.mark.parametrize(("start", "restarts"), [(33, False), (33, True), (61, False)])
def test_a_new_record_at_an_offset_that_the_bucket_has_deleted_is_kept(start, restarts):
    original, client, files = with_snapshot({})
    delete_before(original, client, start)
    original.sleep(SCAN_MS)

    lab, client = diverged(original, files)
    if restarts:
        lab, client = put_back(lab, lab.files, {})

    assert read_from(lab, client, 22) == [b"new"]
    assert any(DIVERGED in finding.text for finding in findings(lab))

    assert delete_before(lab, client, KEEP_LOCAL).error_code == 0
    lab.sleep(SCAN_MS)
    lab, client = put_back(lab, lab.files, {})
    assert findings(lab) == []
    assert read_from(lab, client, 20) == [value(20), value(21), b"new"]


def test_a_new_record_is_still_on_the_disk_after_a_restart_if_the_bucket_has_deleted_all_uploads():
    """Nothing shows the next leader that the record is newer than the deletion, so it moves the log to the trash."""
    original, client, files = with_snapshot({})
    delete_before(original, client, 61)
    original.sleep(SCAN_MS)
    lab, _ = diverged(original, files)
    segment = bytes(lab.files[log_of(lab).active.file])

    lab, _ = put_back(lab, lab.files, {"log.trash.ms": "3600000"})

    assert b"new" in segment
    assert segment in lab.files.values()


def test_an_older_manifest_is_not_adopted_in_the_place_of_a_committed_one_that_is_lost():
    original, client = filled(22)
    files = deepcopy(original.files)
    original.fail = fails(UNAVAILABLE, ef.DeleteObject)
    fill(original, client, range(22, 41))
    original.sleep(2 * CHECK_MS)
    complete = dict(original.objects)
    del original.objects[log_of(original).tier.manifest]
    kept = stored(original)

    lab, client = put_back(original, files, {})

    assert stored(lab) == kept
    assert [UNREADABLE in finding.text for finding in findings(lab)] == [True]

    lab.objects.update(complete)
    lab.sleep(SCAN_MS)
    assert read_from(lab, client, 0) == list(map(value, range(40)))


def test_a_decision_for_the_local_log_removes_no_upload_until_its_manifest_is_stored():
    original, _, files = with_snapshot({})
    lab, client = diverged(original, files)
    kept = stored(lab)
    lab.fail = fails(UNAVAILABLE, ef.PutObject)

    for _ in range(2):
        delete_before(lab, client, KEEP_LOCAL)
        lab.sleep(SCAN_MS)
    assert stored(lab) == kept

    lab.fail = fails(None)
    lab.sleep(SCAN_MS)
    assert findings(lab) == []
    assert read_from(lab, client, 0) == [*map(value, range(22)), b"new"]


def test_a_log_that_cannot_be_read_for_the_comparison_is_quarantined_and_no_upload_is_lost():
    original, _, files = with_snapshot({})
    lab, _ = put_back(original, files, {}, UNAVAILABLE)
    kept, segment = stored(lab), log_of(lab).active.file

    lab.fail = lambda effect: "EIO" if isinstance(effect, ef.Read) and effect.file == segment else None
    lab.sleep(SCAN_MS)

    assert log_of(lab).quarantined
    assert segment in lab.files
    assert stored(lab) == kept
    lab, _ = put_back(lab, lab.files, {})
    assert stored(lab) == kept


def test_uploads_are_adopted_although_the_state_of_their_producers_is_lost():
    original, client = filled(22)
    for sequence in range(10):
        produce(client, "t", batch(value(22 + sequence), producer_id=5, producer_epoch=0, base_sequence=sequence))
    files = deepcopy(original.files)
    original.sleep(2 * CHECK_MS)
    remove_objects(original, ".producers")

    lab, client = put_back(original, files, {})

    assert lab.noted(reconciler.ADOPTED)
    assert read_from(lab, client, 0) == list(map(value, range(32)))


def tiered_after_the_snapshot(cleanup_policy):
    """Return a node that has uploaded 30 records, and its files from when the topic had 3 and was not tiered."""
    lab, client = filled(3, remote_storage_enable="false", cleanup_policy=cleanup_policy)
    files = deepcopy(lab.files)
    assert alter(client, TOPIC, "t", cleanup_policy="delete").error_code == 0
    assert alter(client, TOPIC, "t", remote_storage_enable="true").error_code == 0
    fill(lab, client, range(3, 31))
    lab.sleep(3 * CHECK_MS)
    assert log_of(lab).tier.end == 30
    return lab, files


def test_a_topic_that_is_compacted_in_the_snapshot_takes_the_uploads_only_at_a_start_without_compaction():
    original, files = tiered_after_the_snapshot("compact")
    kept = stored(original)

    lab, client = put_back(original, files, {})

    assert read_from(lab, client, 0) == list(map(value, range(3)))
    assert stored(lab) == kept
    assert ["the metadata does not know" in finding.text for finding in findings(lab)] == [True]

    assert alter(client, TOPIC, "t", cleanup_policy="delete").error_code == 0
    assert read_from(*put_back(lab, lab.files, {}), 0) == list(map(value, range(30)))


@pytest.mark.parametrize("has_receipts", [True, False])
def test_only_a_receipt_makes_a_topic_tiered_again_and_the_uploads_stay_without_one(has_receipts):
    original, files = tiered_after_the_snapshot("delete")
    if not has_receipts:
        remove_objects(original, ".receipt")
    kept = stored(original)

    lab, client = put_back(original, files, {})

    assert stored(lab) == kept
    assert read_from(lab, client, 0) == list(map(value, range(30 if has_receipts else 3)))


def test_a_later_generation_with_fewer_uploads_does_not_replace_the_tier_and_is_kept():
    original, _ = filled(22)
    manifest = names.parse_name(log_of(original).tier.manifest)
    folder = names.folder_of(names.incarnation_in(manifest.text), manifest.partition, manifest.generation + 1)
    other = manifest._replace(folder=folder, offset=10).text
    original.objects[other] = b"another history"

    lab, client = put_back(original, original.files, {})
    fill(lab, client, range(22, 31))
    lab.sleep(SCAN_MS)

    assert (log_of(lab).tier.generation, log_of(lab).tier.end) == (manifest.generation, 30)
    assert read_from(lab, client, 0) == list(map(value, range(31)))
    assert other in lab.objects


def test_a_foreign_object_among_the_era_marks_is_kept_and_holds_no_deletion():
    original, _ = filled(22)
    (mark,) = [name for name in original.objects if name.endswith(".era")]
    original.objects[f"{mark}.bak"] = b"a copy"

    lab, client = put_back(original, original.files, {})
    delete_before(lab, client, 22)
    lab.sleep(SCAN_MS)

    assert stored(lab) == []
    assert f"{mark}.bak" in lab.objects
