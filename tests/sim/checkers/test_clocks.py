"""The checkers take what a node may do about its clock from the world's faults, and not from the node."""

import attrs
import pytest

from odradek.core.maintenance.retention import ProducerExpiry
from odradek.core.types import Now
from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.canaries.scene_builder import CLIENT_OPTIONS, Scene
from odradek.sim.run import perform

HOUR_MS = 3_600_000


def expiring(jump_at_ms=0):
    """Three nodes whose records expire after a second. All their clocks may jump at once."""
    scene = Scene("clocks", 3, 24_000, 1, {"retention.ms": "1000", "retention.bytes": "-1", "segment.bytes": "1024"})
    scene.configure({"log.retention.check.interval.ms": "500", "log.initial.task.delay.ms": "0"})
    scene.configure({"clock.jump.wait.ms": "3000", "clock.skew.max.ms": "60000"})
    scene.client("plain", 400)
    for node in scene.plan.nodes if jump_at_ms else ():
        scene.fault(jump_at_ms, "skew", on=node.name, by_ms=HOUR_MS // 2)
    return attrs.evolve(scene.plan, short_ending=True)


def test_nodes_whose_clocks_all_jump_wait_and_then_go_on_deleting():
    outcome = perform(expiring(4000), hashed=False)

    assert outcome.rule == "", outcome.what
    assert outcome.tallies["waits after a jump of a clock judged"] == 3
    assert outcome.tallies["deletions judged"] > 0


@pytest.mark.parametrize(
    ("jump_at_ms", "old", "new", "rule"),
    [
        (0, "self._become(ClockState.CONFIRMED)", "pass", "RetentionKept"),
        (4000, " and now.mono >= self._waits_until:", ":", "DeletedForAReason"),
        (4000, "max(self._waits_until, until)", "until + 10**15", "RetentionKept"),
    ],
    ids=["it never trusts its clock", "it does not wait", "it waits for ever"],
)
def test_a_node_that_misjudges_its_clock_is_found(jump_at_ms, old, new, rule):
    edit = Edit("odradek.core.watchdog.clock", old, new)

    with edited(edit.module, edit.source()):
        outcome = perform(expiring(jump_at_ms), hashed=False)

    assert outcome.rule == rule, outcome.what


@pytest.mark.parametrize(("waits", "rule"), [(True, ""), (False, "StateEqualsReplayOfLog")])
def test_producers_may_not_expire_during_the_wait_after_a_jump(waits, rule, monkeypatch):
    scene = Scene("clocks", 1, 12_000, 1, {"retention.bytes": "-1"})
    scene.configure({"producer.id.expiration.check.interval.ms": "200"})
    scene.client("idempotent", 100, in_flight=1, first_sequence=0, **CLIENT_OPTIONS["plain"])
    scene.fault(4000, "skew", on="n1", by_ms=48 * HOUR_MS)
    visit = ProducerExpiry._visit

    def visit_by_the_new_time(self, partition, now, out):
        return visit(self, partition, Now(now.mono, self._broker.watchdog.clock.own_time(now)), out)

    monkeypatch.setattr(ProducerExpiry, "_visit", visit if waits else visit_by_the_new_time)

    assert perform(attrs.evolve(scene.plan, short_ending=True), hashed=False).rule == rule
