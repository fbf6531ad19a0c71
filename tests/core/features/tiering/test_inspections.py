"""How lost objects are found: by the audit, and after a failed read."""

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.errors import ErrorCode
from odradek.core.features.tiering.evidence.evidence import AUDIT_PAUSE_CHECKS
from tests.support.bucket_findings import findings, named
from tests.support.tiers import (
    CHECK_MS,
    delete_before,
    filled,
    read,
    restarted,
    stored,
)


def test_a_missing_object_is_found_without_a_reader_and_again_after_a_restart():
    lab, _ = filled(400)
    for name in stored(lab):
        if name.is_part and name.offset in (370, 375):
            del lab.objects[name.text]
    lab.sleep((AUDIT_PAUSE_CHECKS + 2) * CHECK_MS)
    (before,) = findings(lab)
    lab, client = restarted(lab)
    lab.sleep(2 * CHECK_MS)

    assert findings(lab) == [before]
    assert "offsets 370 to 379 of t:0" in before.text
    assert "--all-uploads --topic t" in before.advice
    assert "delete-records" not in before.advice, "the earlier records are intact"
    assert delete_before(lab, client, 380).error_code == 0
    assert findings(lab) == []


def test_damage_that_a_reader_has_met_is_a_finding_until_the_object_is_back():
    lab, client = filled(30)
    part = named(lab, "0.log", 10)
    size = len(lab.objects[part])
    lab.objects[part], intact = bytes(size), lab.objects[part]
    assert read(lab, client, 10).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    lab.sleep(100 * CHECK_MS)
    (finding,) = findings(lab)
    assert finding.kind.name == "bucket-lost"
    assert finding.text.endswith(f"{part} is damaged")

    lab.objects[part] = intact
    lab.sleep(2 * CHECK_MS)
    assert findings(lab) == []


def test_an_archived_object_is_not_given_up():
    lab, client = filled(30)
    lab.fail = lambda effect: ev.ARCHIVED if isinstance(effect, ef.GetObject) and effect.name.endswith("log") else None
    assert read(lab, client, 0).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    lab.sleep(CHECK_MS)

    assert [finding.advice[:36] for finding in findings(lab)] == ["Restore the objects from the archive"]
