"""Clients that imitate real libraries, on nodes with their default limits."""

import attrs
import pytest

from odradek.core.requests.consumer_tail import ConsumerTailFetch
from odradek.sim.clients.libraries import LIBRARIES, imitating
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform


@pytest.mark.parametrize("library", LIBRARIES)
def test_the_fast_path_serves_the_libraries_that_use_fetch_sessions(library, monkeypatch):
    plan = draw_plan("1", 8000, within=True, workloads=("defaults", "fast-ending"))
    clients = tuple(imitating(client, library) for client in plan.clients if client.kind in ("idempotent", "consumer"))
    respond = ConsumerTailFetch.respond
    responded = []

    def counting(self, out):
        responded.append(respond(self, out))
        return responded[-1]

    monkeypatch.setattr(ConsumerTailFetch, "respond", counting)

    outcome = perform(attrs.evolve(plan, clients=clients, faults=()), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert sum(responded) > 5 if LIBRARIES[library].has_fetch_sessions else not responded


def test_no_process_has_a_drawn_limit():
    plan = draw_plan("1", nodes=3, workloads=("defaults",))

    assert [life.limits for node in plan.nodes for life in node.lives] == [{}] * 9


def test_a_dense_plan_has_a_real_consumer_beside_one_that_varies_its_fetches():
    plan = draw_plan("3", workloads=("dense",))

    assert ["library" in client.options for client in plan.clients if client.kind == "consumer"] == [True, False]
