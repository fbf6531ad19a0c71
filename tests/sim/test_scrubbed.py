"""The scrub in the simulator: it spares intact logs under all faults, and finds every flipped bit."""

import attrs
import pytest

from odradek.core.log import commit
from odradek.core.maintenance.scrub import Scrub
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads.scrub import JUDGED
from odradek.sim.workloads.table import extended

SEEDS = ("s3", "s4", "s6", "s7")
"""Several, because the flips of a seed may hit no record of a topic."""


def rotting(seed, nodes):
    """Bits flip, and no client reads until the end."""
    plan = draw_plan(seed, safety_ms=10_000, within=True, nodes=nodes)
    writers = tuple(one for one in plan.clients if one.kind in ("plain", "idempotent"))
    return extended(attrs.evolve(plan, beyond=True, tied=False, faults=(), dead=(), clients=writers), ["scrub"])


@pytest.mark.extended
@pytest.mark.parametrize("nodes", [1, 3])
def test_scrubs_and_frequent_journals_break_no_rule(nodes, monkeypatch):
    monkeypatch.setattr(commit, "DESCRIPTION_SHARE", 8)

    outcome = perform(draw_plan("s1", safety_ms=10_000, within=True, nodes=nodes, workloads=("scrub",)))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[JUDGED] > 0


@pytest.mark.extended
def test_damaged_replicas_are_found_and_copied_again():
    for seed in SEEDS:
        outcome = perform(rotting(seed, 3))
        assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
        if outcome.notes.get("a damaged replica is copied again"):
            return
    pytest.fail("no replica was copied again")


def test_a_scrub_that_skips_logs_is_caught(monkeypatch):
    monkeypatch.setattr(Scrub, "_is_served", lambda self, log: False)

    assert any(perform(rotting(seed, 1)).rule == "ScrubFindsDamage" for seed in SEEDS)
