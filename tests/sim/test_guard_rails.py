"""The checks of the rules for topics and of the audit log reach their verdicts during faults."""

import attrs

from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads import access, audit, topic_rules


def test_a_cluster_passes_and_each_check_has_judged_something():
    plan = draw_plan("2", 15_000, nodes=3, within=True, workloads=("access", "audit", "topic-rules"))
    clients = tuple(client for client in plan.clients if client.kind in (access.GUEST, audit.KIND, topic_rules.KIND))

    outcome = perform(attrs.evolve(plan, clients=clients, tied=False), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    verdicts = (audit.CHANGES_JUDGED, audit.REFUSALS_JUDGED, topic_rules.REJECTED, topic_rules.ALLOWED)
    assert [name for name in verdicts if not outcome.tallies.get(name)] == []
