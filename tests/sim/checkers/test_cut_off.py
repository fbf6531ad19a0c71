"""`CutOffLeaderWaits` fails a leader that acknowledges alone without evidence, and no other."""

from odradek.core.replica.leadership import Leadership
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.checkers.cut_off import JUDGED
from odradek.sim.run import OK, perform


def with_a_cut_off_leader():
    scene = Scene("1", 3, 6000, partitions=3)
    scene.change(short_ending=True)
    scene.client("plain", 100, acks=1, refreshes_eagerly=False, patience_ms=300)
    scene.fault(2500, "alone", ms=3000, way="both")
    return perform(scene.plan, hashed=False)


def test_a_leader_that_waits_passes():
    outcome = with_a_cut_off_leader()

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[JUDGED]


def test_a_leader_that_needs_no_evidence_fails(monkeypatch):
    monkeypatch.setattr(Leadership, "has_evidence", lambda *_: True)

    assert with_a_cut_off_leader().rule == "CutOffLeaderWaits"
