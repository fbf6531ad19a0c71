"""Some seeds of the standard profile; together they must take every action of the specifications that runs can
take.

A failure prints the box with the command that repeats it.
"""

from functools import cache

import pytest

from odradek.sim.checkers.refinement.coverage import shares
from odradek.sim.fleets.fleet import quickly, total
from odradek.sim.fleets.reached import unreached
from odradek.sim.plans.draw import draw_plan
from odradek.sim.report.box import box
from odradek.sim.run import OK
from tests.sim.rare_actions import TARGETS, growing_topic

SINGLE_NODES = ("1", "2", "3", "4", "25", "29")
"""Seeds of one node that always run.  25 replaces a static member, and in 29 a member never syncs."""

RESERVE = (*map(str, range(5, 19)), "27", "28", *map(str, range(30, 58)))
"""What a seed meets changes with the code.  While an action has not been taken, the next of these seeds runs.  If none
of them takes it, it cannot happen any more, or hardly."""

CLUSTERS = (("28", 3), ("23", 3), ("32", 3), ("29", 3), ("12", 5))
"""Seeds of clusters, with the number of nodes.  In 23, 28 and 29, voters come and go."""

RESERVE_IN_CLUSTERS = (
    *("12", "43", "m-S01-1", "25", "10", "104", "56", "16", "107", "7", "7310007", "7310078", "4"),
    *("23", "29", "40", "15", "27", "33", "38", "46", "52", "59", *map(str, range(201, 211))),
)
"""The reserve for three nodes, for what the scenes of `rare_actions.py` have not reached.  The seeds of the first
line found a bug when they were new.  In the others below 200, voters come and go."""

SCENE_SEEDS_MAX = 12


@cache
def tallies_of(seed, nodes):
    """Run a seed once, check that it breaks no rule, and return its counts of actions and situations."""
    outcome = quickly(draw_plan(seed, nodes=nodes))

    assert outcome.code == OK, "\n" + box(outcome, seed, f"sim run --seed {seed} --nodes {nodes} --workload none")
    return outcome.tallies


def missing(tallies, nodes=1):
    """Modules of which something was never taken, and what; and what no run met."""
    summed = total(tallies)
    return [str(share) for share in shares(summed, nodes) if share.never] + unreached(summed, nodes)


def with_scenes(tallies):
    """Return these counts, and those of as many runs of scenes as it takes to reach the targets that they lack."""
    tallies = list(tallies)
    for build_scene, targets in TARGETS.items():
        for seed in map(str, range(SCENE_SEEDS_MAX)):
            if targets <= {name.removeprefix("spec ") for name, count in total(tallies).items() if count}:
                break
            outcome = quickly(build_scene(seed).plan)
            assert outcome.code == OK, f"{build_scene.__name__}({seed!r}): {outcome.rule}: {outcome.what}"
            tallies.append(outcome.tallies)
    return tallies


def never_taken(tallies, reserve, nodes=1):
    """Return what is missing from these counts, after as many runs of the reserve as it takes."""
    tallies = list(tallies)
    for seed in reserve:
        if not missing(tallies, nodes):
            break
        tallies.append(tallies_of(seed, nodes))
    return missing(tallies, nodes)


@pytest.mark.parametrize("seed", SINGLE_NODES)
def test_a_seed_breaks_no_rule(seed):
    assert tallies_of(seed, 1)


def test_the_seeds_take_every_action_and_branch_of_the_specifications():
    tallies = [tallies_of(seed, 1) for seed in SINGLE_NODES]
    tallies.append(quickly(growing_topic("0").plan).tallies)

    assert never_taken(tallies, RESERVE) == []


@pytest.mark.parametrize(("seed", "nodes"), CLUSTERS)
def test_a_seed_of_a_cluster_breaks_no_rule(seed, nodes):
    assert tallies_of(seed, nodes)


@pytest.mark.timeout(1800)
def test_the_seeds_of_clusters_take_every_action_and_branch_of_the_specifications():
    tallies = with_scenes(tallies_of(seed, nodes) for seed, nodes in CLUSTERS)

    assert never_taken(tallies, RESERVE_IN_CLUSTERS, nodes=3) == []
