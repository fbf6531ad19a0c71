"""How lost objects are found: by the audit, and after a failed read."""

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.errors import ErrorCode
from odradek.core.features.tiering.evidence.evidence import AUDIT_PAUSE_CHECKS, BAD_OBJECT, FOUND, LOST
from odradek.core.features.tiering.key import TIERING
from tests.support.bucket_findings import findings, named
from tests.support.exchanges import fetching
from tests.support.tiers import (
    CHECK_MS,
    GARBAGE_MS,
    TieredCluster,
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


def with_a_follower_that_is_cut_off():
    """Return a cluster, and a follower that reaches no other node, so that its metadata grows old."""
    cluster = TieredCluster()
    cluster.fill(30)
    node = max(cluster.followers)  # The broker with the lowest id runs the janitor.
    cluster.cut = {pair for other in cluster.labs if other != node for pair in ((node, other), (other, node))}
    return cluster, node


def reconnect(cluster, node):
    cluster.cut = set()
    cluster.disconnect(node)
    cluster.settle()


@pytest.mark.parametrize("deletes_records", [False, True], ids=["replaced manifest", "deleted segments"])
def test_objects_that_the_janitor_has_deleted_are_no_loss_for_a_node_with_old_metadata(deletes_records):
    cluster, node = with_a_follower_that_is_cut_off()
    lab, manifest = cluster.labs[node], cluster.log(node).tier.manifest
    cluster.fill(30)
    if deletes_records:
        assert cluster.delete_before(40).error_code == 0
    assert cluster.run(GARBAGE_MS, lambda: manifest not in cluster.objects)
    cluster.client(node).send(fetching("t", (0, 0), wait_ms=500), 12)
    evidence = TIERING.of(lab.node.broker).checks.of(cluster.log(node))
    assert cluster.run(2 * AUDIT_PAUSE_CHECKS * CHECK_MS, lambda: evidence.losses.ranges)
    assert findings(lab) == []

    reconnect(cluster, node)

    assert (findings(lab), evidence.losses.ranges) == ([], [])
    assert not any(map(lab.noted, (LOST, FOUND, BAD_OBJECT)))


def test_a_current_manifest_that_is_missing_is_reported_once_the_node_has_heard_from_the_controller():
    cluster, node = with_a_follower_that_is_cut_off()
    lab = cluster.labs[node]
    del cluster.objects[cluster.log(node).tier.manifest]
    cluster.run(2 * AUDIT_PAUSE_CHECKS * CHECK_MS)
    assert cluster.labs[cluster.leader].noted(LOST)
    assert not lab.noted(LOST)

    reconnect(cluster, node)

    assert lab.noted(LOST)
    assert [finding.kind.name for finding in findings(lab)] == ["bucket-lost"]
