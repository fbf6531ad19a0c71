"""The workload `shares`, and the tie of its partitions to the module SharePartition."""

from collections import Counter

import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.canaries.shares import busy
from odradek.sim.clients.share_consumers import DEAD_LETTERS, DRAINED, REDELIVERED
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform

ACTIONS = (
    "Read",
    "Store",
    "Load",
    "Acquire",
    "Accept",
    "Reject",
    "Release",
    "WriteLetters",
    "Archive",
    "Send",
    "Answer",
    "Evict",
    "Resign",
)


def sharing(seed, nodes=1):
    return busy(draw_plan(str(seed), 20_000, within=True, nodes=nodes, workloads=("shares",)))


def test_a_few_seeds_take_every_action_and_finish_every_record():
    seeds = [seed for seed in range(1, 30) if any(topic.name == DEAD_LETTERS for topic in sharing(seed).topics)]

    outcomes = [perform(sharing(seed, nodes), hashed=False) for seed, nodes in zip(seeds, (1, 1, 1, 3), strict=False)]

    assert [(outcome.rule, outcome.what) for outcome in outcomes if outcome.code != OK] == []
    tallies = sum((Counter(outcome.tallies) for outcome in outcomes), Counter())
    assert tallies[DRAINED] == len(outcomes)
    assert [name for name in ACTIONS if not tallies[f"spec SharePartition.{name}"]] == []
    assert tallies[REDELIVERED]


@pytest.mark.parametrize(
    ("wrong", "message"),
    [('ARCHIVED, "Accept"', "the leader has offsets"), ('ARCHIVED, "Reject"', "a response has offsets")],
)
def test_a_leader_that_archives_accepted_records_is_found(wrong, message):
    edit = Edit("odradek.core.features.share_partitions.in_flight", 'ACKNOWLEDGED, "Accept"', wrong)
    plans = map(sharing, range(1, 30))
    plan = next(plan for plan in plans if all(topic.name != DEAD_LETTERS for topic in plan.topics))

    with edited(edit.module, edit.source()):
        outcome = perform(plan, hashed=False)

    assert message in outcome.what
