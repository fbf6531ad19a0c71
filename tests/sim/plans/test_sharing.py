"""A fleet shares its time among all workloads."""

import pytest

from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.sharing import shared_workloads
from odradek.sim.workloads import few_features
from odradek.sim.workloads.table import DRAWN, IN_FLEETS, selected


def fleet_of(first, count, nodes):
    seeds = [str(number) for number in range(first, first + count)]
    return dict(zip(seeds, shared_workloads(seeds, 60_000, nodes), strict=True))


def workloads_of(fleet, nodes):
    return {name for seed, names in fleet.items() for name in draw_plan(seed, nodes=nodes, workloads=names).workloads}


@pytest.mark.parametrize("first", [1, 1000])
def test_every_workload_has_a_seed_among_the_first_of_a_fleet(first):
    assert workloads_of(fleet_of(first, 16, nodes=3), nodes=3) == set(IN_FLEETS)


def test_most_seeds_run_as_they_are_drawn_although_some_workloads_never_fit_one_node():
    fleet = fleet_of(1, 60, nodes=1)

    assert sum(names == (DRAWN,) for names in fleet.values()) > 30
    assert "controllers" not in workloads_of(fleet, nodes=1)


def test_a_seed_with_few_features_runs_as_it_is_drawn_once_every_workload_has_had_a_seed():
    later = list(fleet_of(1, 50, nodes=3).items())[20:]

    named = [names for seed, names in later if few_features.NAME in selected(seed, [DRAWN])]

    assert set(named) == {(DRAWN,)}


def test_a_fleet_does_not_name_the_walkthroughs_which_its_seeds_play_in_turn():
    assert "walkthroughs" not in workloads_of(fleet_of(1, 16, nodes=1), nodes=1)


def test_a_seed_has_every_workload_that_is_named_for_it():
    for seed, names in fleet_of(1, 10, nodes=3).items():
        assert set(names) - {DRAWN} <= set(draw_plan(seed, nodes=3, workloads=names).workloads)
