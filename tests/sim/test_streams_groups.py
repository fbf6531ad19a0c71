"""The workload `streams`, and the tie of its active tasks to the module GroupConsumer."""

from collections import Counter

import attrs
import pytest

from odradek.core.features.groups.modern.streams import reconciling
from odradek.sim.checkers.holders import CONVERGED, HANDED_OVER
from odradek.sim.clients.mixed_members import LOST_RESPONSES, REFUSED_COMMITS, SLOW_REVOCATIONS
from odradek.sim.clients.stream_threads import PROMOTED
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads import mixed, streams

ACTIONS = ("Join", "Replace", "Pause", "Remove", "BeginEpoch", "Assign", "Reconcile", "Commit")


def members_alone(seed, nodes=1, workloads=("streams",), tied=True):
    plan = draw_plan(str(seed), within=True, nodes=nodes, workloads=workloads)
    *others, last = (client for client in plan.clients if client.kind in (mixed.KIND, streams.KIND))
    static = attrs.evolve(last, options=last.options | {"instance": "restless", "stops": 0.15})
    return attrs.evolve(plan, clients=(*others, static), tied=tied)


def test_a_few_seeds_take_every_action_meet_every_mishap_and_converge():
    outcomes = [perform(members_alone(seed), hashed=False) for seed in range(1, 6)]

    assert [(outcome.rule, outcome.what) for outcome in outcomes if outcome.code != OK] == []
    tallies = sum((Counter(outcome.tallies) for outcome in outcomes), Counter())
    assert tallies[CONVERGED] == len(outcomes)
    assert [name for name in ACTIONS if not tallies[f"spec GroupConsumer.{name}"]] == []
    mishaps = (HANDED_OVER, LOST_RESPONSES, REFUSED_COMMITS, SLOW_REVOCATIONS, PROMOTED)
    assert [what for what in mishaps if not tallies[what]] == []


def test_a_streams_group_and_a_mixed_group_of_one_cluster_are_tied_and_converge():
    outcome = perform(members_alone(3, nodes=3, workloads=("mixed", "streams")), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[CONVERGED] == 2
    assert outcome.tallies["spec GroupConsumer.Reconcile"]


@pytest.mark.parametrize(("tied", "rule"), [(False, "NoDoubleOwnership"), (True, "StepAllowed")])
def test_a_task_that_moves_before_it_is_revoked_is_found(monkeypatch, tied, rule):
    monkeypatch.setattr(reconciling, "_is_free", lambda group, member, duty: True)

    outcomes = (perform(members_alone(seed, tied=tied), hashed=False) for seed in range(2, 7))

    assert next(outcome for outcome in outcomes if outcome.code != OK).rule == rule
