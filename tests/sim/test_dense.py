"""Dense plans, and the faults that follow the state of the cluster."""

import attrs
import pytest

from odradek.core.config.values import parse_broker
from odradek.core.types import MS
from odradek.sim.canaries import CANARIES
from odradek.sim.fleets.discovery import discover
from odradek.sim.plans.draw import SAFETY_MS_MIN, draw_plan
from odradek.sim.plans.plan import FaultPlan, from_json, to_json
from odradek.sim.report.exploration import exploration_lines
from odradek.sim.run import OK, Enough, Run, perform
from odradek.sim.workloads.table import DRAWN, WORKLOADS
from odradek.sim.world import TOOK_EFFECT, aiming, roles, windows
from odradek.sim.world.faults import RESTORE_SNAPSHOT

SHORT = draw_plan("1", 30_000, nodes=3, workloads=("dense",))


def run_until_it_strikes(kind, window, target):
    """A run with a series of equal aimed faults, stopped just before the first that has taken its window is applied,
    and the host that this fault has chosen."""
    options = {"window": window, "target": target, "ms": 2000, "after_us": 0, "partition": 0, "settle_ms": 1000}
    faults = tuple(FaultPlan(at_ms=at_ms, kind=kind, on="n1", options=options) for at_ms in range(2500, 10_000, 500))

    def stop_at_the_fault(step):
        if step.text.startswith("fault ") and f"('window', '{window}" in step.text:
            raise Enough(step.subject)

    run = Run(attrs.evolve(SHORT, faults=faults, tied=False, safety_ms=12_000), stop_at_the_fault)
    with pytest.raises(Enough) as stopped:
        run.all()
    return run, run.hosts[str(stopped.value)]


def test_most_plain_seeds_are_dense_whichever_workloads_are_named():
    def dense_seeds(*named):
        return sum("dense" in draw_plan(str(seed), workloads=(DRAWN, *named)).workloads for seed in range(40))

    assert 20 < dense_seeds() == dense_seeds("transactions") == dense_seeds("logins") < 40


@pytest.mark.parametrize("safety_ms", [SAFETY_MS_MIN, 120_000])
def test_every_workload_fits_a_dense_plan_of_any_length(safety_ms):
    def fits(name, seed):
        names = {"dense", name, *WORKLOADS[name].needs}
        return names <= set(draw_plan(str(seed), safety_ms, nodes=3, workloads=tuple(names)).workloads)

    assert [name for name in WORKLOADS if not any(fits(name, seed) for seed in range(20))] == []


def test_every_process_of_a_dense_plan_has_settings_that_agree():
    for seed in range(40):
        plan = draw_plan(str(seed), nodes=3, workloads=(DRAWN, "dense", "distance", "short-timers", "uneven"))
        for node in plan.nodes:
            config = parse_broker(node.lives[0].config)  # It raises an error if they do not.

            assert config.broker_session_timeout_ms * 1000 >= 25 * plan.net["delay_us_min"]


def test_a_fault_strikes_the_node_that_has_its_role():
    run, victim = run_until_it_strikes("pause", "", roles.SUCCESSOR)
    partition = next(
        partition for topic, _, partition in victim.node.broker.metadata.image.partitions() if topic.name[0] != "_"
    )

    assert victim.plan.node_id == partition.replicas[1] != partition.leader
    assert roles.host_with_role(run.hosts.values(), roles.LEADER, 0).plan.node_id == partition.leader
    assert roles.host_with_role(run.hosts.values(), roles.CONTROLLER, 0).node.broker.metadata.controller


@pytest.mark.parametrize("window", [windows.REQUEST, windows.RESPONSE])
def test_a_hold_delays_one_direction_of_one_connection(window):
    run, victim = run_until_it_strikes(aiming.HOLD, window, aiming.OPENER)

    (held,) = [pipe for conn in run.net.conns.values() for pipe in conn.pipes.values() if pipe.not_before]
    assert held.queue
    assert held.not_before == run.world.now + 2000 * MS
    assert (held.path[0], held.to_server) == (victim.name, window == windows.REQUEST)


def test_a_hold_delays_the_disk_effects_of_one_file():
    run, victim = run_until_it_strikes(aiming.HOLD, windows.DISK, aiming.OPENER)

    ends = [max(lane.last_move, lane.last_sync) for lane in victim.timed_disk.lanes.values()]
    assert sum(end > run.world.now + 2000 * MS for end in ends) == 1


def test_a_dense_plan_passes_reaches_fail_overs_and_repeats_from_its_file():
    outcome = perform(SHORT)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[windows.ELECTIONS] >= outcome.tallies[windows.ELECTIONS_IN_FLIGHT] > 0
    assert perform(from_json(to_json(SHORT))).digest == outcome.digest


def test_a_dense_plan_can_lose_a_disk_return_to_a_snapshot_and_move_its_clocks():
    names = ("dense", "fast-ending", "lost-disks", "wrong-clocks")
    kinds = {"wipe", RESTORE_SNAPSHOT, "skew"}
    plans = (draw_plan(str(seed), 36_000, nodes=3, workloads=names) for seed in range(60))
    struck = set()

    for plan in (plan for plan in plans if kinds <= {fault.kind for fault in plan.faults}):
        outcome = perform(plan, hashed=False, exact=False)
        assert outcome.code == OK, f"seed {plan.seed}, {outcome.rule}: {outcome.what}"
        struck |= {kind for kind in kinds if TOOK_EFFECT + kind in outcome.tallies}
        if struck == kinds:
            break

    assert struck == kinds


def test_plain_seeds_find_a_follower_that_truncates_to_its_high_watermark():
    (bug,) = [canary for canary in CANARIES if canary.id == "R1"]

    assert discover(bug, seconds_max=300).rule


def test_the_report_has_rates_and_adds_up_the_windows_of_a_group():
    tallies = {"elections": 30, f"{aiming.PAIR}kill at request Vote": 4, f"{aiming.PAIR}kill at request Fetch": 2}

    lines = [" ".join(line.split()) for line in exploration_lines(tallies, {"log of a replica cut": 8}, minutes=2)]

    assert {"15 elections", "4 truncations", "kill 0.0 3.0 0.0 0.0 0.0 0.0"} <= set(lines)
