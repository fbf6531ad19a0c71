"""Simulated rolling restarts lose no record with acks=1, and the checkers find a hand-over that would."""

from random import Random

import attrs
import pytest

from odradek.core.replica import hand_over
from odradek.core.replica.hand_overs import HandOvers
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import configured
from odradek.sim.run import OK, perform
from odradek.sim.workloads.ordinary_day import NAME, with_day


def rolling_restart(**limits):
    """Return a plan without faults, whose followers sustain the load but nearly always lack the newest records."""
    plan = with_day(
        draw_plan("3", 12_000, within=True, nodes=3), "sustained", ["rolling restart"], 1_000_000, Random(1)
    )
    plan = configured(plan, {"replica.fetch.min.bytes": "1000000", "replica.fetch.wait.max.ms": "400"}, limits)
    return attrs.evolve(plan, workloads=(NAME, "fast-ending"), tied=True)


def test_a_rolling_restart_in_portions_loses_no_record():
    outcome = perform(rolling_restart(partitions_per_step=2), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert (
        min(
            outcome.tallies[f"spec {action}"] for action in ("HandOver.Accept", "HandOver.Elect", "Controller.Withdraw")
        )
        > 0
    )


@pytest.mark.parametrize(
    ("bug", "rule"),
    [
        ((HandOvers, "stop", lambda *arguments: None), "ForcedForAReason"),
        ((hand_over.HandOver, "_restrict_writes", lambda self: None), "StepAllowed"),
        ((hand_over, "copied_end", lambda leader, node: leader.log.end), "StepAllowed"),
    ],
    ids=["a stop without hand-overs", "writes go on in a pause", "the successor is not awaited"],
)
def test_a_wrong_hand_over_is_found(bug, rule, monkeypatch):
    monkeypatch.setattr(hand_over, "COMMIT_WAIT_MS", 0)
    monkeypatch.setattr(*bug)

    assert perform(rolling_restart(), hashed=False).rule == rule
