"""Producers that wait for offset commits, under faults and with all checkers."""

from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.fleets.fleet import quickly
from odradek.sim.plans.plan import configured
from odradek.sim.run import OK


def test_all_rules_hold_if_every_produce_counts_as_large():
    # A producer is paused only while commits for its partition follow each other faster than its requests end. So
    # three groups read one partition, and the disks are slow.
    scene = Scene("1", 3, 6_000)
    for _ in range(2):
        scene.client("plain", 5, ops=50, in_flight=5)
    member = {"instance": "", "session_ms": 1000, "rebalance_ms": 1000, "leaves": 0, "vanish": 0.0}
    for group in ("g1", "g2", "g3"):
        scene.client("member", 5, ops=25, group=group, **member)
    scene.fault(4_000, "kill", on="n2", down_ms=500)
    scene.change(short_ending=True, disk=scene.plan.disk | {"sync_us_max": 60_000})

    outcome = quickly(configured(scene.plan, {}, {"bulk_request_bytes": 1}))

    assert outcome.code == OK, outcome.what
    assert outcome.notes["a producer waits for offset commits"] > 0
