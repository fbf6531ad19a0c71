"""The simulator with SASL on every listener."""

import attrs
import pytest

from odradek.core.connections.login import Login
from odradek.core.connections.revocations import Revocations
from odradek.core.controller.access import users
from odradek.core.security.sasl import plain
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import configured
from odradek.sim.run import OK, perform
from odradek.sim.workloads.logins import KEPT, REFUSED


def plan_of(nodes):
    return draw_plan("1", safety_ms=10_000, within=True, nodes=nodes, workloads=("logins",))


@pytest.mark.parametrize("nodes", [1, 3])
def test_nodes_and_clients_log_in_under_all_faults(nodes):
    outcome = perform(plan_of(nodes))
    assert outcome.code == OK, (outcome.rule, outcome.what)
    assert min(outcome.tallies[REFUSED], outcome.tallies[KEPT], outcome.notes["logged in"]) > 0


@pytest.mark.parametrize(
    ("rule", "bug"),
    [
        ("NoServiceWithoutLogin", (Login, "admits", lambda *_: True)),
        ("WrongPasswordIsRefused", (plain, "compare_digest", lambda *_: True)),
        ("RightPasswordLogsIn", (users, "alter", lambda *given, real=users.alter: real(*given)._replace(records=()))),
    ],
)
def test_a_planted_bug_is_found(rule, bug, monkeypatch):
    plan = plan_of(1)
    monkeypatch.setattr(*bug)
    assert perform(attrs.evolve(plan, clients=plan.clients[-2:], faults=(), tied=False)).rule == rule


@pytest.mark.parametrize("bug", [(Revocations, "publish", lambda *_: None), (users, "follow_owners", lambda *_: [])])
def test_a_session_or_a_token_that_outlives_its_user_is_found(bug, monkeypatch):
    plan = draw_plan("1", safety_ms=2_000, within=True, nodes=1, workloads=("logins", "tampering"))
    plan = configured(plan, {"connections.max.reauth.ms": "0"}, {})
    monkeypatch.setattr(*bug)
    assert perform(attrs.evolve(plan, clients=plan.clients[-2:], faults=(), tied=False)).rule == "LoginEndsWithUser"
