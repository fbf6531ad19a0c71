"""The promise of `docs/reference/limits.md`, with one episode of each fault."""

import attrs
import pytest

from odradek.core.metadata import leader_reports
from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.operating.machine_faults import FAULTS
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads.bad_machine import NAME
from odradek.sim.world import TOOK_EFFECT


def with_one_episode(fault):
    plan = draw_plan("1", 8000, within=True, nodes=3, workloads=(NAME, "fast-ending"))
    options = {"episodes": [[fault, "controller"]]}
    clients = [attrs.evolve(client, options=options) if client.kind == NAME else client for client in plan.clients]
    return attrs.evolve(plan, clients=tuple(clients))


@pytest.mark.parametrize("fault", FAULTS)
def test_a_fault_of_the_active_controller_costs_no_record(fault):
    outcome = perform(with_one_episode(fault), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[TOOK_EFFECT + fault] == 1
    assert outcome.tallies["account: read back"] > 0


def test_nodes_that_believe_their_shared_clock_at_once_fail_the_run():
    edit = Edit("odradek.core.watchdog.clock", " and now.mono >= self._waits_until:", ":")

    with edited(edit.module, edit.source()):
        outcome = perform(with_one_episode("wrong shared clock"), hashed=False)

    assert outcome.rule in ("DeletedForAReason", "JumpDelaysExpiry"), outcome.what


def test_a_cluster_without_a_working_leader_fails_the_run(monkeypatch):
    def all_die(episode):
        episode.operator.stop(episode.operator.hosts)
        yield from episode.endure()

    monkeypatch.setitem(FAULTS, "death", all_die)

    assert perform(with_one_episode("death"), hashed=False).rule == "WorkingLeader"


def test_a_deposition_is_compared_with_the_specifications(monkeypatch):
    monkeypatch.setattr(leader_reports, "HAND_OVER_MS", 0)  # With more time, the leader hands over by itself.

    outcome = perform(with_one_episode("large messages lost"), hashed=False)

    assert outcome.tallies["spec Controller.Depose"] == outcome.tallies["spec Elr.Depose"] > 0


def test_the_deposition_of_a_healthy_machine_fails_the_run(monkeypatch):
    def strikes_another(episode):
        other = next(host for host in episode.operator.hosts if host is not episode.host)
        yield from FAULTS["large messages lost"](episode._replace(host=other))

    monkeypatch.setitem(FAULTS, "death", strikes_another)

    assert perform(with_one_episode("death"), hashed=False).rule == "HealthyLeaderStays"


def test_a_machine_that_cannot_serve_and_still_leads_fails_the_run(monkeypatch):
    monkeypatch.setitem(FAULTS, "death", lambda episode: episode.endure(must_move=True))

    assert perform(with_one_episode("death"), hashed=False).rule == "LeadershipMoves"
