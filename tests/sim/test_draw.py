"""What a plain seed draws, and the workloads that only change its plan."""

from collections import Counter

import attrs
import pytest

from odradek.sim.fleets.marks import marks
from odradek.sim.main import main
from odradek.sim.plans.draw import draw_fixed, draw_plan
from odradek.sim.plans.plan import FaultPlan
from odradek.sim.report.overview import overview
from odradek.sim.run import OK, perform
from odradek.sim.workloads import few_features, lasting_fault
from odradek.sim.workloads.aimed import NOTES
from odradek.sim.workloads.index_files import SEGMENT_BYTES_MIN
from odradek.sim.workloads.table import DRAWN, FEATURES, IN_FLEETS, WORKLOADS, extended
from odradek.sim.world import TOOK_EFFECT
from odradek.sim.world.aiming import AFTER_US
from odradek.sim.world.faults import AFTER_NOTE, ON_NOTER


@pytest.fixture(scope="module")
def plans():
    return [draw_plan(str(seed), nodes=3, workloads=(DRAWN,)) for seed in range(600)]


@pytest.fixture(scope="module")
def with_few_features(plans):
    return [plan for plan in plans if few_features.NAME in plan.workloads]


def test_every_workload_is_drawn_by_some_seeds_and_left_out_by_others(plans):
    seeds = Counter(name for plan in plans for name in plan.workloads)
    optional = [name for name in IN_FLEETS if not (WORKLOADS[name].is_background and WORKLOADS[name].share == 1)]

    assert set(seeds) == set(IN_FLEETS)
    assert [name for name in optional if seeds[name] == len(plans)] == []


def test_half_of_the_seeds_have_few_features(plans, with_few_features):
    assert 0.45 < len(with_few_features) / len(plans) < 0.55


def test_a_seed_with_few_features_has_two_and_what_they_need_and_chains_of_faults(with_few_features):
    for plan in with_few_features:
        features = {name for name in plan.workloads if name in FEATURES}
        needed = {needed for name in features for needed in WORKLOADS[name].needs}
        needed |= {"controllers"} if "operator" in features else set()

        assert len(features - needed) <= few_features.FEATURE_COUNT <= len(features), plan.seed
        assert "dense" in plan.workloads
        assert plan.faults


def test_seeds_with_few_features_draw_every_feature_and_prefer_none(with_few_features):
    seeds = Counter(name for plan in with_few_features for name in plan.workloads if name in FEATURES)
    needed = {needed for name in FEATURES for needed in WORKLOADS[name].needs}
    even_share = len(with_few_features) * few_features.FEATURE_COUNT / len(FEATURES)

    assert set(seeds) == set(FEATURES)
    assert [name for name in FEATURES if name not in needed and seeds[name] > 2 * even_share] == []


def test_seeds_with_few_features_keep_the_ending_with_a_broken_machine(with_few_features):
    for plan in with_few_features:
        assert (lasting_fault.NAME in plan.workloads) == lasting_fault.fits(plan)
    assert sum(lasting_fault.NAME in plan.workloads for plan in with_few_features) > 0.8 * len(with_few_features)


def test_the_overview_says_whether_a_seed_has_few_features(plans, with_few_features):
    assert [plan for plan in plans if "; few features: " in overview(plan)[2]] == with_few_features


@pytest.mark.parametrize("nodes", [1, 3, 6])
def test_a_drawn_plan_is_the_plan_with_its_workloads_named(nodes):
    for seed in map(str, range(40)):
        plan = draw_plan(seed, nodes=nodes, workloads=(DRAWN,))

        assert plan == draw_plan(seed, nodes=nodes, workloads=plan.workloads)


@pytest.mark.parametrize(("more", "names"), [([], (DRAWN,)), (["--workload", "none"], ())])
def test_the_command_draws_workloads_unless_it_is_told_not_to(more, names, monkeypatch):
    ran = []
    monkeypatch.setattr("odradek.sim.broker_commands.report", lambda plan, again, *_: ran.append((plan, again)))

    main(["run", "--quiet", "--seed", "11", *more])

    assert ran == [(draw_plan("11", workloads=names), " ".join(["sim run --seed 11", *more]))]


def test_seeds_draw_the_size_below_which_a_segment_has_no_index():
    plans = [draw_plan(str(seed), workloads=(DRAWN,)) for seed in range(30)]

    sizes = {life.limits.get("indexed_segment_bytes_min") for plan in plans for life in plan.nodes[0].lives}

    assert sizes == {None, *SEGMENT_BYTES_MIN}


def test_a_workload_that_does_not_fit_is_left_out():
    assert draw_plan("11", workloads=("controllers", "uneven")) == draw_plan("11")
    assert draw_plan("11", workloads=("network-day", "step-budget")) == draw_plan("11", workloads=("step-budget",))


def test_a_cluster_with_dedicated_controllers_and_uneven_settings_breaks_no_rule():
    names = ("controllers", "uneven")
    plan = extended(draw_fixed("3", 12_000, within=True, nodes=3), names)
    wipe = FaultPlan(at_ms=3000, kind="wipe", on="n2", options={"down_ms": 500})
    later = [fault for fault in plan.faults if fault.at_ms > 6000 and fault.kind != "wipe"]
    plan = attrs.evolve(plan, faults=(wipe, *later))

    outcome = perform(plan, hashed=False)

    assert [node.is_broker for node in plan.nodes[:4]] == [True, True, True, False]
    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies["spec KRaft states"]
    assert outcome.tallies[TOOK_EFFECT + "wipe"] == 1


def test_an_aimed_fault_strikes_right_after_its_note():
    options = {"ms": 100, AFTER_NOTE: "generation begun", AFTER_US: 7, ON_NOTER: True}
    fault = FaultPlan(at_ms=0, kind="pause", on="n1", options=options)
    steps = []

    perform(attrs.evolve(draw_plan("7", 5000, within=True), faults=(fault,)), steps.append)

    noted = next(step for step in steps if step.event is not None and "generation begun" in step.text)
    assert [step.time for step in steps if step.text.startswith("fault pause")] == [noted.time + 7000]


def test_faults_wait_only_for_notes_that_the_core_has():
    assert set(NOTES) - {"generation begun", "rebalance begun", "session expired"} <= set(marks())
