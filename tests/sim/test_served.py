"""Clients must be served: those of the plan while one machine is broken, and innocent ones beside any other client."""

import attrs
import pytest

from odradek.core import events as ev
from odradek.core.wire.keys import ApiKey
from odradek.sim.canaries import CANARIES, planted
from odradek.sim.canaries.outages import beside_waiting_produces, one_member, one_source, with_a_stopped_machine
from odradek.sim.canaries.overlaps import with_choices, with_one_bootstrap_server
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.checkers import innocent_delays
from odradek.sim.plans.draw import draw_plan
from odradek.sim.report.service import service_lines
from odradek.sim.run import OK, perform
from odradek.sim.workloads import client_service, innocent, lasting_fault
from odradek.sim.workloads.table import DRAWN, extended
from odradek.sim.world.faults import MTU_BYTES

BLANK = Scene("served", 3, 3000).plan
(WAITS_STOP_ALL,) = [canary for canary in CANARIES if canary.id == "waits-stop-all"]


def passed(plan, listener=None):
    """Run a plan that must break no rule, and return its counters."""
    outcome = perform(attrs.evolve(plan, short_ending=True), listener, hashed=False)
    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    return outcome.tallies


def producing_once(**options):
    """Return a plan whose producer and consumer have long done their only operation when the faults end."""
    scene = Scene("served", 3, 3000)
    scene.client("plain", 100, ops=1, **options)
    scene.client("consumer", 100, ops=1)
    return scene.plan


def beside_a_neighbour(*kinds):
    """Return a scene of one node with these innocent clients, and the neighbour whose Fetch exceeds the bound."""
    plans = (extended(Scene(str(seed), 1, 12_000).plan, [innocent.NAME]) for seed in range(100))
    scene = Scene("served", 1, 12_000)
    scene.plan = next(plan for plan in plans if plan.clients[-1].kind == innocent.NEIGHBOUR)
    scene.change(clients=tuple(client for client in scene.plan.clients if client.kind in (*kinds, innocent.NEIGHBOUR)))
    return scene


def test_clients_that_had_used_up_their_operations_are_served_while_a_machine_is_down():
    tallies = passed(with_a_stopped_machine(producing_once()))

    assert service_lines(tallies) == ["while one machine was broken: 2 served, 0 excused"]


@pytest.mark.parametrize(("shape", "operations"), [(one_member, 2), (one_source, 1)])
def test_a_group_and_a_transaction_are_served_while_a_machine_is_down(shape, operations):
    assert passed(shape(BLANK))[client_service.SERVED] == operations


def test_a_producer_without_acknowledgements_is_not_reported_as_served():
    tallies = passed(with_a_stopped_machine(producing_once(acks=0)))

    assert service_lines(tallies) == ["while one machine was broken: 1 served, 1 not judged for acks=0"]


def test_clients_are_excused_while_the_only_voter_is_broken():
    plan = attrs.evolve(with_one_bootstrap_server(producing_once()), voters=("n1",))

    tallies = passed(with_choices(plan, lasting_fault.NAME, fault="killed process", role="controller", requests=[]))

    assert tallies[client_service.EXCUSED + "a majority of the voters"]


def test_the_ending_writes_a_large_record_when_only_large_messages_are_lost():
    plan = with_choices(BLANK, lasting_fault.NAME, fault="large messages lost", role="leader", requests=[])
    sizes = []

    def note_produces(step):
        is_request = type(step.event) is ev.Received and step.event.conn > 0
        if is_request and int.from_bytes(step.event.frame[:2], "big") == ApiKey.PRODUCE:
            sizes.append(len(step.event.frame))

    passed(plan, note_produces)

    assert min(sizes) > MTU_BYTES


@pytest.mark.parametrize("nodes", [1, 3])
def test_most_seeds_have_innocent_clients(nodes):
    plans = [draw_plan(str(seed), nodes=nodes, workloads=(DRAWN,)) for seed in range(60)]

    assert sum(innocent.NAME in plan.workloads for plan in plans) > len(plans) // 2


def test_a_waiting_neighbour_delays_no_innocent_operation():
    tallies = passed(beside_a_neighbour(innocent.PRODUCER, innocent.CONSUMER).plan)

    assert tallies[innocent_delays.IN_TIME] > tallies[innocent_delays.EXCUSED]
    assert tallies[innocent_delays.RESPONDED]


@pytest.mark.parametrize(
    ("kind", "rule"), [(innocent.PRODUCER, "InnocentIsServed"), (innocent.CONSUMER, "InnocentGetsResponse")]
)
def test_a_node_that_stops_an_innocent_client_for_its_neighbour_fails(kind, rule):
    with planted(WAITS_STOP_ALL):
        assert perform(beside_a_neighbour(kind).plan, hashed=False).rule == rule


def test_a_pause_of_the_node_excuses_the_delay():
    scene = beside_a_neighbour(innocent.PRODUCER, innocent.CONSUMER)
    undisturbed = passed(scene.plan)
    scene.fault(4000, "pause", ms=2 * innocent_delays.DELAY_MS)

    assert passed(scene.plan)[innocent_delays.EXCUSED] > undisturbed[innocent_delays.EXCUSED]


def test_the_last_node_responds_to_the_innocent_consumer_beside_waiting_produces():
    assert passed(beside_waiting_produces(BLANK))[innocent_delays.RESPONDED]
