"""Moves between two clusters with faults on both: none breaks a rule, and together they take every mapped action."""

from functools import cache

import attrs
import pytest

from odradek.sim.fleets.fleet import total
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform

WRITERS = ("mirror", "idempotent", "member", "source", "table-writer")
SEEDS = ("4", "7")
ACTIONS = ("Write", "Commit", "Reset", "Promote", "Abort", "Forget", "Seal", "Produce")


@cache
def outcome_of(seed):
    plan = draw_plan(seed, 30_000, within=True, workloads=("compaction", "mirror", "transactions"))
    clients = tuple(client for client in plan.clients if client.kind in WRITERS)
    return perform(attrs.evolve(plan, clients=clients, tied=False), hashed=False)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_seed_breaks_no_rule(seed):
    outcome = outcome_of(seed)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"


def test_seeds_take_every_action_and_compare_both_sides():
    """What a seed meets changes with the code: further ones are tried until all was met."""
    wanted = ["copies compared with their source", *(f"spec Mirror.{action}" for action in ACTIONS)]
    for seed in (*SEEDS, *map(str, range(10, 40))):
        met = total([outcome_of(seed).tallies])
        if not (wanted := [name for name in wanted if not met.get(name)]):
            break

    assert wanted == []


def test_a_run_ends_well_if_the_forced_promotion_finds_no_topic():
    plan = draw_plan("17", 4000, within=True, workloads=("fast-ending", "mirror"))
    operator = plan.clients[-1]
    too_early = attrs.evolve(operator, start_ms=0, options=operator.options | {"producer_ms": 0, "faults": []})

    outcome = perform(attrs.evolve(plan, topics=(), clients=(too_early,), faults=()), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
