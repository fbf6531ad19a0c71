"""The client that commits without being a member waits for an expiry by the node's clock."""

from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.clients.offset_commits import SWEPT_MS
from odradek.sim.plans.draw import OFFSETS_RETENTION_MS
from odradek.sim.run import OK, perform


def test_the_wait_for_an_expiry_ends_although_a_power_cut_has_set_the_clock_back():
    power_cut_ms = SWEPT_MS + 3_000
    scene = Scene("setback", 1, power_cut_ms + 1_000)
    minutes = str(OFFSETS_RETENTION_MS // 60_000)
    scene.configure({"offsets.retention.minutes": minutes, "offsets.retention.check.interval.ms": "2000"})
    scene.client("committer", 50, ops=1, steady=True, keeps_ms=OFFSETS_RETENTION_MS, visited=False, script=["commit"])
    scene.fault(power_cut_ms, "power")

    outcome = perform(scene.plan, hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
