"""The workload `acls` agrees with the authorizer, and notices one that decides wrongly."""

import attrs
import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import perform
from odradek.sim.workloads.acls import ALLOWED, REFUSED

WRONG = {
    "a denial is ignored": Edit("odradek.core.security.authorizer", " & ~by_permission[Permission.DENY]", ""),
    "a filter misses prefixes": Edit("odradek.core.security.acl", "acl.covers(self.name)", "acl.name == self.name"),
    "a deletion is not enforced": Edit("odradek.core.security.access", "del self._by_pattern[acl[:3]][acl]", "pass"),
    "any host": Edit("odradek.core.security.authorizer", " and acl.covers_host(host)", ""),
    "any principal": Edit("odradek.core.security.authorizer", "acl.principal in (principal, EVERY_USER) and ", ""),
}


def run(seed, nodes=1):
    plan = draw_plan(seed, 4000, within=True, nodes=nodes, workloads=("access", "acls"))
    own = tuple(client for client in plan.clients if "shape" in client.kind)
    return perform(attrs.evolve(plan, clients=own, faults=(), tied=False), hashed=False)


@pytest.mark.parametrize("nodes", [1, 3])
def test_requests_are_allowed_and_refused_as_the_entries_say(nodes):
    outcome = run("1", nodes)

    assert outcome.what == ""
    assert min(outcome.tallies[ALLOWED], outcome.tallies[REFUSED]) > 0


@pytest.mark.parametrize("bug", WRONG)
def test_a_wrong_decision_is_found(bug):
    with edited(WRONG[bug].module, WRONG[bug].source()):
        assert any(run(str(seed)).rule == "RightsAsGranted" for seed in range(1, 9))
