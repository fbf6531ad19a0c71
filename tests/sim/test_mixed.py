"""The workload `mixed`, and the tie of its group to the module GroupConsumer."""

from collections import Counter

import attrs
import pytest

from odradek.core.features.groups.history import events
from odradek.sim.canaries import planted
from odradek.sim.canaries.consumer_groups import CONSUMER_GROUP_CANARIES
from odradek.sim.checkers.holders import CONVERGED, HANDED_OVER
from odradek.sim.clients.mixed_members import LOST_RESPONSES, REFUSED_COMMITS, SLOW_REVOCATIONS
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads.mixed import KIND

ACTIONS = ("Join", "Replace", "Pause", "Remove", "BeginEpoch", "Assign", "Reconcile", "Commit")
CANARIES = {canary.id: canary for canary in CONSUMER_GROUP_CANARIES}


def members_alone(seed, nodes=1):
    plan = draw_plan(str(seed), within=True, nodes=nodes, workloads=("mixed",))
    first, *others = (client for client in plan.clients if client.kind == KIND)
    static = attrs.evolve(first, options=first.options | {"instance": "restless", "stops": 0.15})
    return attrs.evolve(plan, clients=(static, *others), tied=True)


def test_a_few_seeds_take_every_action_meet_every_mishap_and_converge():
    outcomes = [perform(members_alone(seed), hashed=False) for seed in range(3, 9)]

    assert [(outcome.rule, outcome.what) for outcome in outcomes if outcome.code != OK] == []
    tallies = sum((Counter(outcome.tallies) for outcome in outcomes), Counter())
    assert tallies[CONVERGED] == len(outcomes)
    assert [name for name in ACTIONS if not tallies[f"spec GroupConsumer.{name}"]] == []
    assert all(tallies[what] for what in (HANDED_OVER, LOST_RESPONSES, REFUSED_COMMITS, SLOW_REVOCATIONS))
    assert any(outcome.notes.get(events.CONVERTED) for outcome in outcomes)


def test_the_group_of_a_cluster_is_tied_and_converges():
    outcome = perform(members_alone(4, nodes=3), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[CONVERGED]
    assert outcome.tallies["spec GroupConsumer.Reconcile"]


@pytest.mark.parametrize(("bug", "error_text"), [("G1", "the specification says"), ("G5", "Commit(")])
def test_the_tie_refuses_the_step_of_a_planted_bug(bug, error_text):
    with planted(CANARIES[bug]):
        outcomes = (perform(CANARIES[bug].shape(members_alone(seed)), hashed=False) for seed in range(2, 10))
        found = next(outcome for outcome in outcomes if outcome.code != OK)

    assert found.rule == "StepAllowed"
    assert error_text in found.what
