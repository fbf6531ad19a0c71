"""Seeds shorten the durations of the core, keep their relations, and let faults end on both sides of them."""

from functools import cache

import attrs
import pytest

from odradek.core.watchdog import watchdog
from odradek.sim.broker_commands import read_plan
from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.plans.draw import draw_deaths, draw_plan
from odradek.sim.plans.plan import FaultPlan, configured, from_json, to_json
from odradek.sim.run import OK, Run, perform
from odradek.sim.workloads.duration_rules import FIXED, IN_PROPORTION, SETTINGS, SHORTEST_MS, broken_relations
from odradek.sim.workloads.short_timers import FAULT_LENGTHS, LIMIT, NAME, durations_of
from odradek.sim.world.durations import CHECK, all_durations, in_force

PRODUCTION = durations_of(draw_deaths("1"))
SHORTENABLE = {
    name: ms
    for name, ms in PRODUCTION.items()
    if name in all_durations() or name in SETTINGS or name.startswith(LIMIT)
    if name not in FIXED and ms >= 2 * SHORTEST_MS
}
WRITE_DELAY = "log.watermarks.WRITE_DELAY_MS"


@cache
def plans():
    """Return pairs of a plan without the workload and with it."""
    return [
        tuple(draw_plan(str(seed), nodes=3, workloads=(*others, *more)) for more in ((), (NAME,)))
        for seed in range(60)
        for others in (("dense",), ("defaults", "uneven"))
    ]


def calm_plan(durations, faults=()):
    """Return a small cluster with one producer, whose steps are not compared with the specifications."""
    plan = draw_deaths("1", 8000)
    producer = attrs.evolve(plan.clients[0], gap_ms=400)
    return attrs.evolve(plan, clients=(producer,), faults=faults, next_ack_ms=0, short_ending=True, durations=durations)


def watchdog_divided_by(divisor):
    (group,) = [group for group in IN_PROPORTION if CHECK in group]
    return {name: PRODUCTION[name] // divisor for name in group}


def with_fast_heartbeats(plan):
    return configured(plan, {"broker.heartbeat.interval.ms": "200", "replica.fetch.wait.max.ms": "100"}, {})


def test_each_duration_is_halved_by_some_seed_or_has_a_reason_to_stay():
    drawn = [durations_of(plan) for _, plan in plans()]

    assert [name for name, ms in SHORTENABLE.items() if min(values[name] for values in drawn) > ms // 2] == []
    assert FIXED.keys() <= PRODUCTION.keys()
    assert all(values[name] == PRODUCTION[name] for values in drawn for name in FIXED)


def test_the_production_values_keep_every_relation():
    assert broken_relations(PRODUCTION) == []


def test_shortening_breaks_no_relation_and_no_proportion():
    for plain, plan in plans():
        values = durations_of(plan)

        assert set(broken_relations(values)) <= set(broken_relations(durations_of(plain)))
        assert all(ms >= SHORTEST_MS for ms in plan.durations.values())
        assert all(len({PRODUCTION[name] // values[name] for name in group}) == 1 for group in IN_PROPORTION)


def test_faults_end_shortly_before_and_shortly_after_each_timer():
    sides = set()
    for _, plan in plans():
        lengths = {
            fault.options[option] for fault in plan.faults for option in FAULT_LENGTHS if option in fault.options
        }
        for name, ms in durations_of(plan).items():
            sides |= {(name, length > ms) for length in lengths if ms * 3 // 4 < length < ms * 3 // 2}

    assert [name for name in SHORTENABLE if not {(name, False), (name, True)} <= sides] == []


def test_a_plan_repeats_from_its_file_and_leaves_the_next_run_alone():
    drawn = (draw_plan(str(seed), 4000, nodes=3, workloads=("dense", NAME)) for seed in range(60))
    # A short run meets few timers, but a cluster always schedules a write of its high watermarks.
    plan = next(plan for plan in drawn if WRITE_DELAY in plan.durations)
    plain = draw_plan(plan.seed, 4000, nodes=3, workloads=("dense",))

    before, first, after, again = (perform(each) for each in (plain, plan, plain, from_json(to_json(plan))))

    assert first.code == OK, f"{first.rule}: {first.what}"
    assert first.digest == again.digest != before.digest == after.digest
    assert in_force() == {}


def test_a_plan_cannot_run_without_its_durations():
    with pytest.raises(AssertionError, match="shortened"):
        Run(calm_plan({WRITE_DELAY: 300}))


def test_a_stored_plan_loses_an_unknown_duration_with_a_warning(tmp_path, capsys):
    file = tmp_path / "plan.json"
    file.write_text(to_json(calm_plan({"log.GONE_MS": 300, WRITE_DELAY: 300})))

    assert read_plan(str(file)).durations == {WRITE_DELAY: 300}
    assert "the core has no duration 'log.GONE_MS'" in capsys.readouterr().err


def test_a_file_with_a_duration_of_zero_is_refused(tmp_path, capsys):
    file = tmp_path / "plan.json"
    file.write_text(to_json(calm_plan({WRITE_DELAY: 0})))

    with pytest.raises(SystemExit) as ended:
        main(["replay", str(file)])

    assert ended.value.code == BAD_COMMAND
    assert "give milliseconds, 1 at least" in capsys.readouterr().err


def test_a_hang_of_seconds_makes_a_node_give_way_only_with_short_timers():
    hang = FaultPlan(at_ms=3000, kind="hang", on="n1", options={"ms": 4000})

    outcomes = [
        perform(with_fast_heartbeats(calm_plan(durations, (hang,))), hashed=False)
        for durations in ({}, watchdog_divided_by(5))
    ]

    assert [(outcome.code, watchdog.GIVES_WAY in outcome.notes) for outcome in outcomes] == [(OK, False), (OK, True)]


def test_an_obligation_has_the_deadline_of_the_run():
    edit = Edit("odradek.core.log.commit.watermarks", "now.mono + WRITE_DELAY_MS * MS", "now.mono + 5000 * MS")

    with edited(edit.module, edit.source()):
        rules = [perform(calm_plan(durations), hashed=False).rule for durations in ({}, {WRITE_DELAY: 300})]

    assert rules == ["", "CommitIsRemembered"]
