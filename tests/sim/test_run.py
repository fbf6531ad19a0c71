"""A whole run: its end, its exit code, its box."""

from contextlib import nullcontext
from functools import partial

import attrs
import pytest

from odradek.core.node import Node
from odradek.core.types import MS
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.clients import reassignments
from odradek.sim.clients.client import Sleep
from odradek.sim.fleets.fleet import run_one
from odradek.sim.plans.draw import draw_plan
from odradek.sim.report.box import box
from odradek.sim.run import CRASH, OK, STUCK, WRONG, Run, Stuck, perform
from odradek.sim.world import Violation

SHORT = attrs.evolve(draw_plan("7", 8_000, within=True), faults=())


@pytest.fixture(scope="module")
def reference():
    """The outcome of `SHORT`, with which other runs are compared."""
    return perform(SHORT)


def spoiled(monkeypatch, error):
    """The node's step, but it fails at the three hundredth."""
    whole, steps = Node.step, []

    def step(self, event, now):
        steps.append(event)
        if len(steps) == 300:
            raise error
        return whole(self, event, now)

    monkeypatch.setattr(Node, "step", step)


def test_a_run_is_a_function_of_its_plan():
    one, other = perform(SHORT), perform(SHORT)

    assert (one.code, one.digest, one.tallies) == (OK, other.digest, other.tallies)
    assert one.steps == other.steps > 300


def test_another_seed_takes_other_steps(reference):
    assert reference.digest != perform(attrs.evolve(SHORT, seed="8")).digest


def test_a_listener_changes_nothing(reference):
    told = []

    assert perform(SHORT, told.append).digest == reference.digest
    assert len(told) == reference.steps


def test_a_run_without_a_digest_is_the_same_run(reference):
    other = perform(SHORT, hashed=False)

    assert attrs.evolve(reference, digest="", tied_ns=other.tied_ns) == other


def test_a_seed_that_fails_in_a_fleet_has_its_digest(monkeypatch):
    monkeypatch.setattr(Node, "deadline", 0)

    outcome = run_one("7", 8_000).outcome

    assert (outcome.rule, outcome.digest) == ("DeadlineMoves", perform(draw_plan("7", 8_000)).digest)


def test_an_assertion_of_the_node_is_a_crash_with_its_place(monkeypatch):
    spoiled(monkeypatch, AssertionError("two fields differ"))

    outcome = perform(SHORT)

    assert (outcome.code, outcome.rule) == (CRASH, "AssertionError")
    assert "two fields differ at test_run.py" in outcome.what
    assert "Traceback" in outcome.traceback_text


def test_a_broken_rule_is_told_by_its_name(monkeypatch):
    spoiled(monkeypatch, Violation("HwMonotone", "it went back"))

    outcome = perform(SHORT)

    assert (outcome.code, outcome.rule, outcome.what) == (WRONG, "HwMonotone", "it went back")


def test_who_never_finishes_is_named(monkeypatch):
    whole = Node.step

    def step(self, event, now):
        effects = whole(self, event, now)
        return [] if now.mono > 5_000_000_000 else effects

    monkeypatch.setattr(Node, "step", step)
    outcome = perform(attrs.evolve(SHORT, liveness_ms=3_000, tied=False))

    assert (outcome.code, outcome.rule) == (STUCK, "EveryoneFinishes")
    assert "p1 (" in outcome.what


def test_beyond_the_budget_a_node_that_never_returns_leaves_its_records_unaccounted_for():
    run = Run(attrs.evolve(SHORT, beyond=True, tied=False))
    run.faults._exceed_budget()
    run.world.at(5_000 * MS, "test", run.hosts["n1"].kill)
    run.faults.up = lambda host: None

    with pytest.raises(Violation, match=r"cannot be read \(no leader\); disks with it: n1"):
        run.all()

    assert run.world.tallies["unfinished beyond the budget"] == 1


@pytest.mark.parametrize(
    "wanted", ["seed     7", "HwMonotone", "it went back", "step     ", "sim run --seed 7", "commit   "]
)
def test_the_box_has_all_that_is_needed_to_see_it_again(monkeypatch, wanted):
    spoiled(monkeypatch, Violation("HwMonotone", "it went back"))

    assert wanted in box(perform(SHORT), "7", "sim run --seed 7")


@pytest.mark.parametrize(("copying_ms", "code"), [(1000, OK), (1, STUCK)])
def test_settling_may_take_longer_only_while_a_replica_copies(monkeypatch, copying_ms, code):
    scene = Scene("1", 3, 5000, topic={"segment.bytes": "1024"})
    scene.change(net={"delay_us_min": 20_000, "delay_us_max": 21_000, "cuts": False})
    for _ in range(4):
        scene.client("plain", 1, ops=150, acks=1, pad_max=1500)
    scene.fault(1500, "kill", "n1", down_ms=3500)
    monkeypatch.setattr("odradek.sim.run.SETTLING_MS", 1000)
    monkeypatch.setattr("odradek.sim.run.COPYING_MS", copying_ms)

    assert perform(scene.plan).code == code


@pytest.mark.parametrize(("copying_ms", "code"), [(1000, OK), (1, STUCK)])
def test_a_move_may_take_longer_only_while_its_new_replica_copies(monkeypatch, copying_ms, code):
    scene = Scene("1", 3, 5000, topic={"segment.bytes": "1024"})
    scene.change(net={"delay_us_min": 20_000, "delay_us_max": 21_000, "cuts": False})
    for _ in range(4):
        scene.client("plain", 1, ops=100, acks=1, pad_max=1500)
    scene.client("late mover", 1)
    monkeypatch.setattr("odradek.sim.run.SETTLING_MS", 1500)
    monkeypatch.setattr("odradek.sim.run.COPYING_MS", copying_ms)
    run = Run(scene.plan, hashed=False)
    run.programs["late mover"] = partial(moves_at_the_end, run)
    run.disturbers += [client for client in run.clients if client.plan.kind == "late mover"]

    with nullcontext() if code == OK else pytest.raises(Stuck, match="ending moves"):
        run.all()

    assert code == STUCK or run.world.tallies["ms of the move"] > 1500


@pytest.mark.parametrize(("operation_ms", "is_stuck"), [(400, False), (5000, True)])
def test_a_disturbing_client_may_take_longer_only_while_its_operations_end(monkeypatch, operation_ms, is_stuck):
    def slow(client):
        while client.more():
            yield Sleep(operation_ms)

    scene = Scene("1", 1, 1000)
    scene.client("slow", 1, ops=10)
    monkeypatch.setattr("odradek.sim.run.SETTLING_MS", 1500)
    monkeypatch.setattr("odradek.sim.run.COPYING_MS", 1000)
    run = Run(scene.plan, hashed=False)
    run.programs["slow"] = slow
    run.disturbers += [client for client in run.clients if client.plan.kind == "slow"]

    with pytest.raises(Stuck, match="ending moves") if is_stuck else nullcontext():
        run.all()


def moves_at_the_end(run, client):
    """Keep the partition on two nodes while the faults last, and then move it to all three."""
    while not (yield from reassignments.reassign(client, {("firm", 0): (1, 2)})):
        yield client.pause()
    while not client.final:
        yield Sleep(10)
    began = run.world.now
    yield from reassignments.reassign(client, {("firm", 0): (1, 2, 3)})
    while (yield from reassignments._in_progress(client)):
        yield client.pause()
    run.world.count("ms of the move", (run.world.now - began) // MS)
