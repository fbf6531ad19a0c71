"""A failing plan is made small and still fails."""

from collections import Counter

import attrs

from odradek.sim.canaries import CANARIES, planted
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.shrink import ROUNDS, shrunk
from odradek.sim.run import OK, WRONG, Outcome, perform

PLAN = draw_plan("9", 30_000, within=True)


def outcome(code: int, rule: str = "") -> Outcome:
    return Outcome(
        code=code,
        rule=rule,
        what="",
        digest="",
        steps=1,
        happenings=1,
        simulated_ms=1,
        tallies={},
        notes={},
        history=[],
        where="",
        traceback_text="",
    )


def needs(*kinds: str, client: str = ""):
    """A run that fails while the plan has these faults and this client."""

    def run(plan):
        there = {fault.kind for fault in plan.faults} >= set(kinds)
        there = there and (not client or client in {planned_client.name for planned_client in plan.clients})
        return outcome(WRONG, "Planted") if there else outcome(OK)

    return run


def test_what_does_not_matter_is_deleted():
    kinds = [PLAN.faults[0].kind, PLAN.faults[-1].kind]

    small, last = shrunk(PLAN, 2000, lambda line: None, needs(*kinds, client="i1"))

    assert last.rule == "Planted"
    assert sorted(fault.kind for fault in small.faults) == sorted(set(kinds))
    assert [client.name for client in small.clients] == ["i1"]
    assert small.clients[0].ops == 1
    assert small.nodes[0].lives[0].limits == {}
    assert small.seed == PLAN.seed


def test_a_plan_that_does_not_fail_is_left_as_it_is():
    assert shrunk(PLAN, 10, lambda line: None, lambda plan: outcome(OK))[0] == PLAN


def test_another_failure_is_not_the_one_that_was_looked_for():
    def run(plan):
        return outcome(WRONG, "Planted" if len(plan.faults) == len(PLAN.faults) else "Other")

    small, _ = shrunk(PLAN, 100, lambda line: None, run)

    assert small.faults == PLAN.faults


def test_no_more_runs_are_taken_than_allowed():
    runs = []

    def run(plan):
        runs.append(plan)
        return outcome(WRONG, "Planted")

    shrunk(PLAN, 7, lambda line: None, run)

    assert len(runs) == 8


def test_a_rejected_cut_is_tried_only_once_in_each_round():
    def moments(plan):
        return {(fault.at_ms, fault.kind) for fault in plan.faults}

    needed = moments(attrs.evolve(PLAN, faults=PLAN.faults[:3]))
    kept = []
    rejected = Counter()

    def run(plan):
        if len(plan.clients) < len(PLAN.clients):
            return outcome(OK)
        if needed <= moments(plan) and plan.clients[0] == PLAN.clients[0] and plan.safety_ms == PLAN.safety_ms:
            return outcome(WRONG, "Planted")
        rejected[frozenset(moments(kept[-1]) - moments(plan)), plan.clients[0].ops, plan.safety_ms] += 1
        return outcome(OK)

    small, _ = shrunk(PLAN, 2000, lambda line: None, run, kept.append)

    assert (moments(small), {client.ops for client in small.clients[1:]}) == (needed, {1})
    assert max(rejected.values()) == ROUNDS


def test_a_planted_bug_is_shrunk_and_still_found():
    (canary,) = [planted for planted in CANARIES if planted.id == "S3"]
    plan = draw_plan("S3-0-0", 20_000, within=True)
    with planted(canary):
        small, last = shrunk(plan, 6, lambda line: None)

        assert last.rule == "EpochCacheMatchesLog"
        assert perform(small).rule == "EpochCacheMatchesLog"
    assert len(small.faults) + len(small.clients) < len(plan.faults) + len(plan.clients)
    assert perform(attrs.evolve(small, liveness_ms=60_000)).code == OK
