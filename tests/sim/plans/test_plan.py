"""Plans: drawn from a seed, written to a file, read again."""

import json

import attrs
import pytest

from odradek.core.config.values import parse_broker
from odradek.sim.plans.draw import NEVER_OFF, draw_fixed, draw_plan
from odradek.sim.plans.plan import described, from_json, to_json
from odradek.sim.report.overview import overview
from odradek.sim.world import faults

SEEDS = [str(number) for number in range(40)]


@pytest.mark.parametrize("seed", ["1", "7df97df1f6f6a1b2", "any text at all ä"])
def test_a_plan_is_a_function_of_its_seed(seed):
    assert draw_plan(seed) == draw_plan(seed)


def test_a_plan_comes_back_from_json_as_it_was():
    plan = draw_plan("5")

    assert from_json(to_json(plan)) == plan


def test_each_client_and_fault_has_one_line_in_the_file():
    plan = draw_plan("5")

    entries = [json.loads(line.rstrip(",")) for line in to_json(plan).splitlines() if line.startswith("  {")]

    assert plan.clients and plan.faults
    assert len(entries) == len(plan.clients) + len(plan.faults) + len(plan.nodes) + len(plan.topics)


def test_a_plan_in_the_layout_of_earlier_releases_is_read():
    plan = draw_plan("5")

    assert from_json(json.dumps(json.loads(to_json(plan)), indent=1, sort_keys=True)) == plan


def test_what_is_no_plan_is_refused():
    with pytest.raises((ValueError, TypeError, KeyError)):
        from_json('{"seed": "1"}')


def test_what_the_swarm_left_out_does_not_come():
    for plan in map(draw_plan, SEEDS):
        assert not {fault.kind for fault in plan.faults} & set(plan.off)
        assert not {client.kind for client in plan.clients} & set(plan.off)


def test_every_fault_and_every_client_is_left_out_of_some_seeds_and_comes_in_others():
    plans = [draw_plan(seed, nodes=3) for seed in SEEDS]

    for kind in (name for name, how in faults.KINDS.items() if how.count_max):
        assert any(kind in plan.off for plan in plans), kind
        assert any(kind not in plan.off for plan in plans), kind
    assert all(kind not in plan.off for plan in plans for kind in NEVER_OFF)


def test_a_plan_within_the_budget_has_no_fault_beyond_it():
    for seed in SEEDS:
        plan = draw_plan(seed, within=True)

        assert not plan.beyond
        assert not {fault.kind for fault in plan.faults} & set(faults.BEYOND)


def test_one_node_meets_nothing_that_happens_between_nodes():
    for plan in map(draw_plan, SEEDS):
        assert not {fault.kind for fault in plan.faults} & set(faults.AMONG_NODES)
        assert not plan.dead


@pytest.mark.parametrize("nodes", [3, 5])
def test_the_nodes_of_a_cluster_know_one_another_and_most_of_them_outlive_the_faults(nodes):
    for seed in SEEDS:
        plan = draw_fixed(seed, nodes=nodes)
        configs = [parse_broker(dict(life.config)) for node in plan.nodes for life in node.lives]

        assert [node.name for node in plan.nodes] == [f"n{n}" for n in range(1, nodes + 1)]
        assert len({config.controller_quorum_voters for config in configs}) == 1
        assert len(configs[0].controller_quorum_voters) == nodes
        assert len(plan.dead) < nodes / 2
        assert {fault.on for fault in plan.faults} == {node.name for node in plan.nodes}


def test_leaving_one_fault_kind_out_leaves_the_times_of_the_others_as_they_were(monkeypatch):
    before = draw_plan("12")
    rest = {kind: how for kind, how in faults.KINDS.items() if kind != "kill"}
    monkeypatch.setattr(faults, "KINDS", rest)

    after = draw_plan("12")

    assert after.faults == tuple(fault for fault in before.faults if fault.kind != "kill")
    assert after.clients == before.clients


def test_a_batch_fits_into_the_smallest_segment():
    for plan in map(draw_plan, SEEDS):
        smallest = min(int(topic.config["segment.bytes"]) for topic in plan.topics)
        for client in plan.clients:
            if "pad_max" in client.options:
                assert 61 + client.options["records_max"] * (client.options["pad_max"] + 60) <= smallest


def test_the_description_names_every_limit_and_every_client():
    plan = draw_plan("3")

    text = "\n".join(described(plan))

    assert all(name in text for name in plan.nodes[0].lives[0].limits)
    assert all(f"client {client.name} " in text for client in plan.clients)


def test_a_plan_beyond_the_budget_says_so():
    plan = attrs.evolve(draw_plan("3"), beyond=True)

    assert "BEYOND" in overview(plan)[0]


def test_nodes_whose_voters_come_and_go_are_told_whom_to_ask():
    plans = [plan for plan in (draw_plan(seed, nodes=3) for seed in SEEDS) if plan.voters]

    assert len(plans) > 5
    for plan in plans:
        configs = [parse_broker(dict(life.config)) for node in plan.nodes for life in node.lives]
        assert all(len(config.controller_quorum_bootstrap_servers) == 3 for config in configs)
        assert not any(config.controller_quorum_voters or config.alone for config in configs)
        assert [client.kind for client in plan.clients].count("registrar") == 1
        assert from_json(to_json(plan)) == plan
