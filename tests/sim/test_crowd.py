"""Offered frames in the simulator: requests share appends under all faults, and mistakes in that are caught."""

from io import StringIO

import attrs
import pytest

from odradek.core.limits import Limits
from odradek.core.requests.produce import fast
from odradek.core.requests.produce.runs import MultiPartitionProduce
from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.canaries.scene_builder import CLIENT_OPTIONS, Scene
from odradek.sim.clients.options import COMBINES
from odradek.sim.fleets.fleet import quickly
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import configured
from odradek.sim.report.explain import explained
from odradek.sim.run import OK, perform
from odradek.sim.workloads.crowd import MET, POSTPONED, SHARED, TOGETHER
from odradek.sim.workloads.table import DRAWN
from tests.support.patches import count_calls


def plan(nodes, *more, seed="5"):
    return draw_plan(seed, safety_ms=20_000, within=True, nodes=nodes, workloads=("crowd", *more))


def as_found(seed, nodes):
    """Return the plan of a seed with one partition in each request, in which it raised a false alarm."""
    drawn = draw_plan(seed, nodes=nodes, workloads=("crowd",))
    clients = [attrs.evolve(client, options=client.options | {COMBINES: 0}) for client in drawn.clients]
    return attrs.evolve(drawn, clients=tuple(clients))


@pytest.mark.parametrize(("nodes", "more", "seed"), [(1, ("compaction", "access"), "4"), (3, (), "2")])
def test_requests_that_share_their_work_break_no_rule(nodes, more, seed):
    outcome = perform(plan(nodes, *more, seed=seed))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[SHARED] > 0
    assert outcome.tallies[MET] > 0
    assert outcome.tallies[TOGETHER] > 0
    assert outcome.tallies[POSTPONED] > 0


def test_plain_seeds_reach_the_fast_path_with_several_partitions(monkeypatch):
    responded = count_calls(monkeypatch, MultiPartitionProduce, "succeed")

    for seed in range(1, 13):
        outcome = quickly(draw_plan(str(seed), nodes=1, workloads=(DRAWN,)))
        assert outcome.code == OK, f"seed {seed}: {outcome.rule}: {outcome.what}"
        if responded:
            break

    assert responded


def with_a_leader_that_is_cut_off(seed):
    scene = Scene(seed, 3, 9000, partitions=6, topic={"min.insync.replicas": "2"})
    for _ in range(2):
        scene.client("producer", 150, idempotent=True, **CLIENT_OPTIONS["plain"], **{COMBINES: 1.0})
    for other in (0, 1):
        scene.fault(2500, "part", "n1", other=other, way="both", ms=4000, overlaps=True)
    scene.change(short_ending=True, tied=True)
    return scene.plan


def test_requests_with_several_partitions_break_no_rule_when_their_leaders_are_cut_off(monkeypatch):
    failed = count_calls(monkeypatch, MultiPartitionProduce, "to_general")

    for seed in range(1, 21):  # Only in some seeds does such a request wait at that very leader.
        outcome = perform(with_a_leader_that_is_cut_off(str(seed)), hashed=False)
        assert outcome.code == OK, f"seed {seed}: {outcome.rule}: {outcome.what}"
        if failed:
            break

    assert failed


def test_an_explanation_names_the_requests_that_were_taken():
    text = StringIO()

    assert explained(plan(1), " offered ", 0, text, "") == OK
    assert any(line.count("Produce") > 1 for line in text.getvalue().splitlines())


@pytest.mark.parametrize(
    ("old", "new"),
    [
        pytest.param("leader.log.write_staged(out)", "pass", id="batches stay staged"),
        pytest.param("run.last_base_offset = base_offset", "pass", id="a neighbour's offset"),
    ],
)
def test_a_mistake_in_sharing_is_caught(old, new):
    with edited(fast.__name__, Edit(fast.__name__, old, new).source()):
        assert perform(plan(1)).code != OK


def test_a_run_in_which_a_later_segment_is_synced_first_is_not_reported():
    drawn = as_found("141", nodes=1)
    found_with = {"large_append_bytes": Limits().large_append_bytes}

    outcome = quickly(configured(drawn, {}, found_with))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"


def test_a_run_whose_followers_cannot_keep_up_with_the_crowd_is_not_reported():
    """The network of this plan is so slow that the crowd needs most of the time that is allowed for it to finish.  The
    second seed chooses the order of events within the plan."""
    slow = attrs.evolve(as_found("6655", nodes=3), seed="6655-1")

    outcome = quickly(slow)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
