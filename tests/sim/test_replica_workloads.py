"""The workloads `racks`, `throttles` and `insync` reach their verdicts, and notice a broker that is wrong."""

import attrs
import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.clients.operators import ABANDONED
from odradek.sim.plans.draw import draw_fixed
from odradek.sim.run import perform
from odradek.sim.workloads import insync, racks, throttles
from odradek.sim.workloads.table import extended

NEAREST, THROTTLE, LEADER = (f"odradek.core.replica.{name}" for name in ("nearest", "throttle", "leader"))
WRONG = {
    "no follower is named": ("racks", racks.NEAREST, Edit(NEAREST, "or own.rack == rack", "or own.rack != rack")),
    "any follower is named": ("racks", racks.NEAREST, Edit(NEAREST, " and broker.rack == rack", "")),
    "a rate is ignored": ("throttles", throttles.HOLDS, Edit(THROTTLE, "rate != self.rate", "False")),
    "each answer costs a window": ("throttles", throttles.YIELDS, Edit(THROTTLE, "= min(max(", "= max(max(")),
    "a new value is ignored": (
        "insync",
        insync.AS_SET,
        Edit(LEADER, "self.chosen_min_isr = chosen_min_isr\n        self._check_min_isr(out)\n", "pass\n"),
    ),
}


def run(workload, seed):
    """Without faults and other clients, on a fast network."""
    plan = draw_fixed(seed, 4000, within=True, nodes=3)
    plan = attrs.evolve(plan, clients=(), faults=(), dead=(), net=plan.net | {"delay_us_max": 1000})
    return perform(extended(plan, (workload,)), hashed=False)


@pytest.mark.parametrize(
    ("workload", "tallies"),
    [
        ("racks", (racks.DIRECTED, racks.PLACED)),
        ("throttles", (throttles.CHANGED, throttles.PACED, throttles.LIFTED)),
        ("insync", (insync.CHANGED, insync.KEPT, insync.JUDGED)),
    ],
)
def test_a_correct_cluster_plays_every_scene(workload, tallies):
    outcome = run(workload, "1")

    assert outcome.what == ""
    assert all(outcome.tallies[tally] for tally in tallies)
    assert ABANDONED not in outcome.tallies


@pytest.mark.parametrize("bug", WRONG)
def test_a_wrong_broker_is_found(bug):
    workload, rule, edit = WRONG[bug]

    with edited(edit.module, edit.source()):
        assert any(run(workload, str(seed)).rule == rule for seed in range(1, 4))
