"""One seed of each command, and the former faults that the harness must catch."""

import pytest

from odradek.sim.testing.traced.probe import why_impossible
from tests.sim.commands.harness import SEEDS, run_seeds
from tests.sim.commands.table import ROWS
from tests.support.peers import unavailable


@pytest.fixture(autouse=True)
def tracing():
    if reason := why_impossible():
        unavailable(reason)


@pytest.mark.parametrize("name", ROWS)
def test_a_disturbed_command_ends_like_an_undisturbed_one(name):
    (outcome,) = run_seeds(ROWS[name], SEEDS[:1])

    assert not outcome.problem, str(outcome)
    assert outcome.struck


@pytest.mark.parametrize(
    ("name", "relapse", "fact"),
    [
        ("restore", "restore_rewinds_groups", "group r.billing r.shop.orders-0: 3 in place of 4"),
        ("backup-transactions", "backup_takes_any_cut", "has a part of a transaction"),
        ("apply-prune", "apply_prunes_the_protection", "topic shop.ledger setting deletion.protection: None"),
        ("apply-unattended", "apply_takes_unknown_for_changed", "topic shop.ledger setting retention.ms: '604800000'"),
    ],
)
def test_a_fault_that_is_put_back_is_caught(name, relapse, fact):
    for seed in SEEDS[:8]:  # A backup's cut meets a commit in about half of the seeds.
        (outcome,) = run_seeds(ROWS[name], [seed], f"tests.sim.commands.relapses:{relapse}")
        if outcome.problem:
            break

    assert (outcome.seed, fact in outcome.problem) == (seed, True), str(outcome)
