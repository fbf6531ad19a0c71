"""Schedules of faults that random drawing rarely produces."""

import attrs

from odradek.sim.plans.draw import draw_fixed, with_changing_voters
from odradek.sim.plans.schedules import rare, removed_and_killed, stopped_while_cut_off
from odradek.sim.run import OK, perform


def test_each_node_is_asked_to_stop_while_it_is_cut_off():
    plan = stopped_while_cut_off(draw_fixed("1", within=True, nodes=3))

    for node in plan.nodes:
        alone, slow, stop = [fault for fault in plan.faults if fault.on == node.name][:3]
        assert (alone.kind, slow.kind, stop.kind) == ("alone", "slow", "stop")
        assert alone.at_ms < stop.at_ms < alone.at_ms + alone.options["ms"] < slow.at_ms + slow.options["ms"]


def test_voters_come_and_go_while_nodes_are_killed():
    plan = removed_and_killed(with_changing_voters(draw_fixed("1", within=True, nodes=3)))

    assert sum(fault.kind == "kill" for fault in plan.faults) > 20
    assert not any(fault.kind == "wipe" for fault in plan.faults)
    assert [client.options["free_ms"] for client in plan.clients if client.kind == "registrar"] == [0]


def test_some_clusters_get_the_schedule_that_fits_them():
    plans = [draw_fixed(str(seed), within=True, nodes=3) for seed in range(40)]

    fixed = [plan for plan in plans if rare(plan) != plan]
    assert 0 < len(fixed) < len(plans) / 2
    assert all(rare(with_changing_voters(plan)) == removed_and_killed(with_changing_voters(plan)) for plan in fixed)
    assert all(rare(attrs.evolve(plan, beyond=True)) == attrs.evolve(plan, beyond=True) for plan in plans)


def test_a_cluster_whose_nodes_stop_while_they_are_cut_off_comes_back():
    """The first release did not: see `traces/disowned-while-stopping.json`."""
    outcome = perform(stopped_while_cut_off(draw_fixed("1", 25_000, within=True, nodes=3)))

    assert outcome.code == OK, outcome.what
    assert outcome.tallies["fault took effect: stop"] >= 2


def test_a_quorum_whose_voters_come_and_go_while_nodes_are_killed_has_a_leader_in_the_end():
    outcome = perform(removed_and_killed(with_changing_voters(draw_fixed("1", 20_000, within=True, nodes=3))))

    assert outcome.code == OK, outcome.what
