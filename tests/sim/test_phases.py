"""Faults strike while clients work, and pause once so that the innocent clients can be judged."""

import json
from itertools import cycle

import attrs
import pytest

from odradek.sim import run
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.checkers import innocent_delays
from odradek.sim.clients.client import Sleep
from odradek.sim.clients.standard_producer import StandardProducer
from odradek.sim.outcome import Phase, Spent
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import from_json, to_json
from odradek.sim.report.exploration import phase_lines
from odradek.sim.run import OK, STUCK, perform
from odradek.sim.workloads import calm_stretch, innocent, late_faults
from odradek.sim.workloads.table import DRAWN, extended

FAULTS_MS = 4000
FAULT_EVERY_MS = innocent_delays.DELAY_MS // 4


def passed(plan):
    outcome = perform(plan, hashed=False)
    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    return outcome


def with_faults_from_the_first_step(early_faults_percent):
    """Return a plan whose node is paused again and again from its start, so that it can create no topic."""
    scene = Scene("phases", 1, FAULTS_MS)
    scene.change(short_ending=True, early_faults_percent=early_faults_percent)
    scene.client("plain", 300)
    for at_ms in range(1, FAULTS_MS, FAULT_EVERY_MS):
        scene.fault(at_ms, "pause", ms=FAULT_EVERY_MS + 100)
    return scene.plan


@pytest.mark.parametrize(("percent", "early_faults"), [(0, 0), (30, 3), (100, 8)])
def test_only_the_plans_share_of_the_faults_comes_before_the_clients(percent, early_faults):
    plan = with_faults_from_the_first_step(percent)

    phases = passed(plan).phases

    assert phases[Phase.CREATING_TOPICS].faults == early_faults
    assert phases[Phase.FAULTS].faults == len(plan.faults) - early_faults


def test_a_stored_plan_without_the_field_has_no_early_faults():
    stored = json.loads(to_json(with_faults_from_the_first_step(100)))
    del stored["early_faults_percent"]

    assert from_json(json.dumps(stored)) == with_faults_from_the_first_step(0)


def test_a_minority_of_seeds_has_faults_in_the_first_election():
    percents = [draw_plan(str(seed), nodes=3, workloads=(DRAWN,)).early_faults_percent for seed in range(60)]

    assert set(percents) == {0, late_faults.EARLY_PERCENT}
    assert percents.count(0) > len(percents) // 2


def test_an_undisturbed_cluster_that_is_slow_to_create_its_topics_fails(monkeypatch):
    def slow_setup(client, topics):
        yield Sleep(run.UNDISTURBED_START_MS + 1)

    monkeypatch.setattr(run, "setup", slow_setup)

    outcome = perform(with_faults_from_the_first_step(0), hashed=False)

    assert outcome.code == STUCK
    assert outcome.what.startswith("the topics of the plan took longer than")


def with_dense_faults(has_calm_stretch):
    """Return a plan with innocent clients, whose faults follow each other sooner than an operation is overdue."""
    scene = Scene("phases", 1, 3 * FAULTS_MS)
    scene.change(short_ending=True)
    scene.client("plain", 300)
    for at_ms in range(FAULT_EVERY_MS, 3 * FAULTS_MS, FAULT_EVERY_MS):
        scene.fault(at_ms, "pause", ms=10)
    plan = extended(scene.plan, [innocent.NAME])
    clients = [client for client in plan.clients if has_calm_stretch or client.kind != calm_stretch.KIND]
    return attrs.evolve(plan, clients=tuple(clients))


def test_the_calm_stretch_has_no_fault_and_takes_none_from_the_plan():
    plan = with_dense_faults(has_calm_stretch=True)

    outcome = passed(plan)

    assert outcome.tallies[innocent_delays.IN_TIME]
    assert outcome.phases[Phase.CALM_STRETCH].faults == 0
    assert outcome.phases[Phase.FAULTS].faults == len(plan.faults)
    assert sum(spent.steps for spent in outcome.phases.values()) == outcome.steps


def test_an_operation_that_a_later_fault_would_have_excused_is_not_counted_as_judged():
    tallies = passed(with_dense_faults(has_calm_stretch=False)).tallies

    assert tallies[innocent_delays.EXCUSED]
    assert innocent_delays.IN_TIME not in tallies


@pytest.mark.parametrize(("has_calm_stretch", "rule"), [(True, "InnocentIsServed"), (False, "")])
def test_only_the_calm_stretch_finds_writes_that_are_held_up_amid_dense_faults(monkeypatch, has_calm_stretch, rule):
    send_once, is_held = StandardProducer.send_once, cycle([False, True])

    def held_up(producer, partition, *more, **options):
        if partition == innocent.PARTITION and next(is_held) and not producer.client.final:
            yield Sleep(2 * innocent_delays.DELAY_MS)
        return (yield from send_once(producer, partition, *more, **options))

    monkeypatch.setattr(StandardProducer, "send_once", held_up)

    assert perform(with_dense_faults(has_calm_stretch), hashed=False).rule == rule


def test_a_fleet_adds_up_the_steps_and_faults_of_each_phase():
    runs = [{Phase.FAULTS: Spent(600, 7), Phase.RECOVERING: Spent(250, 0)}, {Phase.FAULTS: Spent(150, 2)}]

    lines = [line.split(maxsplit=3) for line in phase_lines(runs)]

    assert ["750", "75%", "9", "injecting faults"] in lines
    assert ["0", "0%", "0", "creating the topics"] in lines
