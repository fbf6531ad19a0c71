"""A day without faults harms nothing, and the checkers notice each kind of harm."""

from random import Random

import attrs
import pytest

from odradek.core.base.notes import HAND_OVER_FORCED
from odradek.core.cluster.registration import RegistrationState
from odradek.core.effects import Note
from odradek.core.events import Woke
from odradek.sim.checkers.excuses import may_be_impaired
from odradek.sim.checkers.harmless import Harmless
from odradek.sim.clients import bulk
from odradek.sim.clients.client import Sleep
from odradek.sim.operating.routine import TASKS
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, Run, perform
from odradek.sim.workloads.ordinary_day import NAME, with_day
from odradek.sim.world import Violation


def day(load, *tasks, nodes=3, length_ms=12_000):
    plan = with_day(draw_plan("3", length_ms, within=True, nodes=nodes), load, list(tasks), 1_000_000, Random(1))
    return attrs.evolve(plan, workloads=(NAME, "fast-ending"))


@pytest.mark.parametrize("nodes", [3, 6])
def test_routine_work_under_a_sustained_load_cuts_no_record(nodes):
    outcome = perform(day("sustained", *TASKS, nodes=nodes), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert sum(name.startswith("operator: ") for name in outcome.tallies) == len(TASKS)
    assert outcome.tallies["account: read back"] > 300


def test_an_overload_moves_no_leader():
    outcome = perform(day("overload"), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert min(outcome.tallies[bulk.WRITTEN], outcome.tallies[bulk.READ]) > 1_000_000


def moves_leaders_unannounced(routine):
    yield from TASKS["election"](routine._replace(checker=Harmless(routine.operator.evidence, False)))


def ends_the_heartbeats(routine):
    routine.checker.expect_new_leaders()
    host = next(host for host in routine.operator.hosts if host.node.broker.metadata.controller is None)
    host.node.life._broker_registration.state = RegistrationState.STOPPED
    yield Sleep(20_000)


def kills_the_busy_leader(routine):
    routine.checker.expect_new_leaders()
    leader = routine.operator.hosts[routine.operator.evidence.image.topics[bulk.TOPIC].partitions[0].leader - 1]
    routine.operator.stop([leader])
    yield Sleep(3000)
    routine.operator.start([leader])


@pytest.mark.parametrize(
    ("load", "harm", "rule"),
    [
        ("sustained", moves_leaders_unannounced, "HealthyLeaderStays"),
        ("sustained", ends_the_heartbeats, "FencedByAFault"),
        ("burst", kills_the_busy_leader, "AckedSurvives"),
    ],
)
def test_harm_fails_the_run(load, harm, rule, monkeypatch):
    monkeypatch.setitem(TASKS, "harm", harm)

    assert perform(day(load, "harm"), hashed=False).rule == rule


def after_a_forced_hand_over(is_overloaded, is_requested):
    run = Run(day("sustained"))
    checker = Harmless(run.account.evidence, is_overloaded)
    if is_requested:
        checker.election_requested()
    fields = {"topic": "firm", "partition": 0, "first_offset": 5, "last_offset": 6, "reason": "request"}
    checker.stepped(run.hosts["n1"], Woke(), [Note(HAND_OVER_FORCED, fields)])
    return checker


def test_a_forced_hand_over_excuses_only_the_offsets_that_it_reports():
    checker = after_a_forced_hand_over(is_overloaded=True, is_requested=True)

    assert [offset for offset in range(10) if checker.may_be_cut(("firm", 0), offset)] == [5, 6]
    assert not checker.may_be_cut(("firm", 1), 5)


@pytest.mark.parametrize(("is_overloaded", "is_requested"), [(True, False), (False, True)])
def test_a_report_alone_justifies_no_forced_hand_over(is_overloaded, is_requested):
    with pytest.raises(Violation, match="ForcedForAReason"):
        after_a_forced_hand_over(is_overloaded, is_requested)


def test_neither_routine_work_nor_a_repair_excuses_an_impairment():
    run = Run(day("sustained"))

    run.operator.did_routine("upgrades", "n1")
    run.operator.did("logs repaired", "n1")

    assert not may_be_impaired(run.world, "n1")
