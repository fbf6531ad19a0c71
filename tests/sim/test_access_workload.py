"""Rights and quotas in the simulator."""

import pytest

from odradek.core.security.access import AccessRules
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads.access import JUDGED


def outcome_of(nodes):
    return perform(draw_plan("1", safety_ms=10_000, within=True, nodes=nodes, workloads=("access",)))


@pytest.mark.parametrize("nodes", [1, 3])
def test_changing_rights_and_quotas_break_no_rule(nodes):
    outcome = outcome_of(nodes)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[JUDGED] > 0


def test_a_node_that_overlooks_a_denial_is_found(monkeypatch):
    covering = AccessRules.covering
    monkeypatch.setattr(AccessRules, "covering", lambda *asked: covering(*asked)[:1])

    assert outcome_of(1).rule == "RightsAsGranted"
