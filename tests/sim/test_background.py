"""The background of ordinary seeds: a budget of steps, hand-written settings, maintenance, and a fault that lasts."""

import attrs
import pytest

from odradek.sim.canaries.overlaps import with_choices, with_one_bootstrap_server
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.operating import maintenance
from odradek.sim.operating.acts import OPERATOR
from odradek.sim.plans.draw import SAFETY_MS, SAFETY_MS_MIN, draw_plan
from odradek.sim.plans.plan import from_json, to_json
from odradek.sim.plans.sharing import shared_workloads, walkthroughs_of
from odradek.sim.report.overview import overview
from odradek.sim.run import OK, Run, perform
from odradek.sim.workloads import hand_written, lasting_fault, step_budget
from odradek.sim.workloads.table import DRAWN, extended
from odradek.sim.workloads.walkthroughs import load_walkthroughs
from odradek.sim.world.host import WRONG_CLOCK_MS


@pytest.fixture(scope="module")
def drawn():
    return [draw_plan(str(seed), nodes=3, workloads=(DRAWN,)) for seed in range(150)]


def passed(plan):
    """Run a plan that must break no rule, and return its counters."""
    outcome = perform(plan, hashed=False)
    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    return outcome.tallies


def writing(nodes=3, ms=3000):
    scene = Scene("background", nodes, ms)
    scene.client("plain", 300)
    return scene


def test_about_one_seed_in_ten_has_the_budget_of_a_long_run(drawn):
    budgets = [plan.steps_max // len(plan.nodes) for plan in drawn]

    assert min(budgets) > 0
    assert 5 < budgets.count(max(budgets)) < 30


@pytest.mark.parametrize("name", ["bad-machine", "network-day"])
def test_every_seed_whose_faults_are_seconds_apart_has_the_steps_and_the_time_of_a_long_run(name):
    for seed in map(str, range(10)):
        plan = draw_plan(seed, nodes=3, workloads=(name, "step-budget"))

        assert plan.steps_max == step_budget.LONG_STEPS * len(plan.nodes)
        assert plan.safety_ms == SAFETY_MS


@pytest.mark.parametrize("more", [(), ("dense",)])
def test_the_shortest_network_day_has_a_mishap_while_its_clients_work(more):
    for seed in map(str, range(10)):
        plan = draw_plan(seed, SAFETY_MS_MIN, nodes=3, workloads=("network-day", "step-budget", *more))
        first_mishap_ms = min(fault.at_ms for fault in plan.faults)

        assert first_mishap_ms < plan.safety_ms
        assert any(client.start_ms + client.ops * client.gap_ms > first_mishap_ms for client in plan.clients)


def test_faults_end_when_their_steps_are_used_up_and_a_wrong_clock_is_then_corrected():
    scene = writing(nodes=1, ms=60_000)
    scene.fault(1000, "skew", by_ms=2 * WRONG_CLOCK_MS)
    scene.fault(50_000, "skew", by_ms=-2 * WRONG_CLOCK_MS)
    run = Run(attrs.evolve(scene.plan, steps_max=300), hashed=False)

    run.all()

    assert run.world.tallies["faults"] == 1
    assert abs(run.hosts["n1"].skew_ms) < WRONG_CLOCK_MS


def test_any_hundred_seeds_of_a_fleet_play_each_walkthrough_once():
    played = [name for seed in range(57, 157) for name in walkthroughs_of(seed)]

    assert sorted(played) == sorted(load_walkthroughs())


def test_each_seed_of_a_fleet_has_a_budget_whatever_is_named_for_it():
    seeds = [str(seed) for seed in range(1, 7)]

    for seed, names in zip(seeds, shared_workloads(seeds, None, 3), strict=True):
        assert draw_plan(seed, nodes=3, workloads=names).steps_max


@pytest.mark.parametrize("name", ["hand-written", "lasting-fault", "maintenance"])
def test_the_background_is_in_most_seeds(drawn, name):
    assert sum(name in plan.workloads for plan in drawn) > len(drawn) // 2


def test_seeds_draw_each_task_and_each_way_to_write_the_settings(drawn):
    tasks = {task for plan in drawn for client in plan.clients for task in client.options.get("tasks", ())}
    files = {hand_written.describe(plan.nodes[0]) for plan in drawn if hand_written.NAME in plan.workloads}

    assert tasks >= set(maintenance.TASKS)
    assert len({words for text in files for words in text.split(", ")}) == 6


def test_the_overview_names_the_background_and_a_file_keeps_it():
    plan = draw_plan("1", within=True, nodes=3, workloads=("hand-written", "lasting-fault", "maintenance"))

    _, nodes, workloads, faults = overview(plan)

    assert " hosts, " in nodes
    assert "; meanwhile: " in workloads
    assert "; at the end: " in faults
    assert from_json(to_json(plan)) == plan


@pytest.mark.parametrize("fault", ["clean stop", "hung process", "lost disk", "one link"])
def test_two_machines_serve_while_the_third_stays_broken(fault):
    requests = list(lasting_fault.REQUESTS)

    tallies = passed(with_choices(writing().plan, "lasting-fault", fault=fault, role="controller", requests=requests))

    assert tallies[lasting_fault.SERVED] == len(["write", "read", *requests])


def test_no_service_is_demanded_while_the_only_voter_is_broken():
    plan = attrs.evolve(with_one_bootstrap_server(writing().plan), voters=("n1",))

    tallies = passed(with_choices(plan, "lasting-fault", fault="killed process", role="controller", requests=["topic"]))

    assert tallies[lasting_fault.EXCUSED + "a majority of the voters"]


@pytest.mark.parametrize(
    ("task", "has_dynamic_voters", "counter"),
    [
        (maintenance.RESTART, False, OPERATOR + "restarts"),
        (maintenance.NEW_DISK, True, "voters added"),
        (maintenance.NEW_ADDRESS, False, OPERATOR + "addresses changed"),
        (maintenance.NEW_ADDRESS, True, OPERATOR + "addresses changed"),
        (maintenance.REPLACE_BROKER, False, OPERATOR + "brokers decommissioned"),
        (maintenance.REPLACE_VOTER, True, "voters added"),
        (maintenance.MOVE, False, OPERATOR + "reassignments"),
        (maintenance.PASSING_TOPIC, False, OPERATOR + "topics created and deleted"),
    ],
)
def test_each_task_of_maintenance_is_done(task, has_dynamic_voters, counter):
    plan = writing(ms=9000).plan
    plan = with_one_bootstrap_server(plan) if has_dynamic_voters else plan

    tallies = passed(attrs.evolve(with_choices(plan, "maintenance", tasks=[task]), voters=plan.voters))

    assert tallies[counter]
    assert not [name for name in tallies if name.startswith("spec runs left alone")]


def test_a_fixed_voter_advertises_its_entry_although_only_its_machine_resolves_its_name():
    plans = (extended(Scene(str(seed), 3, 3000).plan, [hand_written.NAME]) for seed in range(100))
    plan = next(plan for plan in plans if hand_written.describe(plan.nodes[0]) == "private hosts, fixed voters")
    run = Run(plan, hashed=False)

    run.all()

    config = run.hosts["n1"].node.broker.config
    assert config.controller_listeners[0].host == "n1-pod"
    assert config.advertised_controller_listeners[0].host == "n1"
    assert not run.net.names.resolves("n1-pod", "n2")
