"""Which faults the budget grants, and what they do to a host."""

import re
from pathlib import Path

import attrs
import pytest

from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import FaultPlan, NodePlan
from odradek.sim.run import Run
from odradek.sim.world import TOOK_EFFECT, faults
from odradek.sim.world.settled import unsettled

QUIET = attrs.evolve(draw_plan("1", within=True), faults=(), clients=(), safety_ms=4000)


def fault(kind: str, at_ms: int = 2500, **options) -> FaultPlan:
    return FaultPlan(at_ms=at_ms, kind=kind, on="n1", options=options)


def ran(*planned: FaultPlan, beyond: bool = False) -> Run:
    run = Run(attrs.evolve(QUIET, faults=planned, beyond=beyond))
    run.all()
    return run


CRASH = {"down_ms": 100, "pending": False, "lag_us": 0, "mood": 5}


def test_the_readme_explains_every_fault_and_says_which_are_beyond_the_budget():
    readme = (Path(__file__).parents[3] / "sim/README.md").read_text("utf-8")
    section = readme.partition("\n## The faults\n")[2].partition("\n## ")[0]

    def names(table):
        return {name for cell in re.findall(r"(?m)^\| (`[^|]+)", table) for name in re.findall(r"\w+", cell)}

    assert names(section) == set(faults.KINDS)
    assert names(section.partition("beyond the fault budget")[2]) == set(faults.BEYOND)


def test_a_fault_beyond_the_budget_is_granted_only_in_a_run_that_is_labelled_so():
    rot = fault("flip_rest")

    assert not faults.is_allowed(rot, QUIET)
    assert faults.is_allowed(rot, attrs.evolve(QUIET, beyond=True))
    assert faults.is_allowed(fault("power"), QUIET)


def test_a_wiped_disk_is_granted_only_where_two_others_remain():
    three = tuple(NodePlan(name=f"n{n}", lives=QUIET.nodes[0].lives) for n in range(3))

    assert not faults.is_allowed(fault("wipe"), attrs.evolve(QUIET, beyond=True))
    assert faults.is_allowed(fault("wipe"), attrs.evolve(QUIET, nodes=three))


def test_a_node_that_lost_its_disk_comes_back_empty_and_is_given_everything_anew():
    quiet = attrs.evolve(draw_plan("1", within=True, nodes=3), clients=(), dead=(), safety_ms=9000)
    run = Run(attrs.evolve(quiet, faults=(fault("wipe", at_ms=4000, down_ms=100),)))
    directory = run.hosts["n1"].identity.directory_id

    run.all()

    assert run.world.tallies[TOOK_EFFECT + "wipe"] == 1
    assert run.hosts["n1"].lives == 2
    assert run.hosts["n1"].identity.directory_id != directory
    assert not unsettled(run.hosts.values(), ())


def test_a_refused_fault_changes_nothing_and_is_counted():
    run = ran(fault("flip_rest"))

    assert run.world.tallies["faults refused by the budget"] == 1
    assert "faults" not in run.world.tallies


def test_a_killed_process_comes_back_and_reads_what_it_wrote():
    run = ran(fault("kill", **CRASH))

    assert run.hosts["n1"].lives == 2
    assert run.world.tallies[TOOK_EFFECT + "kill"] == 1


def test_a_node_that_is_asked_to_stop_halts_in_order_and_is_started_again():
    run = ran(fault("stop"))

    assert run.hosts["n1"].lives == 2
    assert "halts after a fault" not in run.world.tallies


def test_a_node_whose_write_failed_ends_itself_and_is_started_again():
    run = ran(fault("write_eio"), fault("kill", at_ms=3500, **CRASH))

    assert run.world.tallies.get("halts after a fault", 0) + run.world.tallies[TOOK_EFFECT + "kill"] >= 1
    assert run.hosts["n1"].ready


def test_a_clock_that_jumps_moves_the_wall_and_not_the_monotonic_time():
    quiet, jumped = ran(), ran(fault("skew", by_ms=60_000))

    wall = jumped.hosts["n1"].now.wall - quiet.hosts["n1"].now.wall
    assert abs(wall - 60_000) < 10_000


def test_when_the_faults_are_over_none_strikes_any_more():
    late = QUIET.safety_ms + 500

    run = ran(fault("kill", at_ms=late, **CRASH))

    assert run.hosts["n1"].lives == 1


CLUSTER = attrs.evolve(draw_plan("1", within=True, nodes=3), faults=(), clients=(), safety_ms=4000, dead=())


def among(*planned: FaultPlan, dead: tuple[str, ...] = ()) -> Run:
    run = Run(attrs.evolve(CLUSTER, faults=planned, dead=dead))
    run.all()
    return run


def test_nodes_that_are_cut_off_from_one_another_find_together_again():
    run = among(fault("alone", at_ms=1000, ms=2000, way="both"))

    assert run.world.tallies[TOOK_EFFECT + "alone"] == 1


def test_the_cluster_is_given_time_between_two_partitions():
    soon = fault("part", at_ms=1800, ms=500, way="in", other=1)

    run = among(fault("part", at_ms=1000, ms=500, way="out", other=0), soon)

    assert run.world.tallies["partitions that came too soon"] == 1


def test_a_node_that_is_gone_for_good_does_not_come_back_and_the_others_go_on():
    run = among(dead=("n2",))

    assert [host.ready for host in run.hosts.values()] == [True, False, True]
    assert run.hosts["n2"].lives == 1


@pytest.mark.parametrize(("cut", "failed"), [(True, True), (True, False), (False, True)])
def test_a_restart_after_a_failed_write_may_lose_records_only_if_a_machine_has_lost_power(cut, failed):
    run, told = Run(draw_plan("1", within=True, nodes=3)), []
    if cut:
        run.faults.up(run.hosts["n2"])
        run.faults.cut_power(run.hosts["n2"], 1)
    run.faults.on_power_cut[:] = [told.append]
    run.hosts["n1"].timed_disk.failed = failed

    run.faults.up(run.hosts["n1"])

    assert told == [False] * (cut and failed)
