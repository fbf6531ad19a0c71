"""Tests of the workload `least-rights`. Two traces show that its checks can fail."""

import attrs

from odradek.core.requests import node_traffic
from odradek.core.wire.keys import ApiKey
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads.least_rights import PRINCIPAL, THROTTLED

EXPECTED = {
    ApiKey.FETCH,
    ApiKey.PRODUCE,
    ApiKey.LIST_OFFSETS,
    ApiKey.ADD_PARTITIONS_TO_TXN,
    ApiKey.WRITE_TXN_MARKERS,
    ApiKey.WRITE_SHARE_GROUP_STATE,
    ApiKey.BROKER_HEARTBEAT,
}


def test_nodes_with_only_cluster_action_serve_all_features_while_their_user_is_throttled(monkeypatch):
    seen = set()
    classify = node_traffic.classify

    def recording(broker, call, *more):
        result = classify(broker, call, *more)
        if call.is_node_traffic and call.session.principal == PRINCIPAL:
            seen.add(ApiKey(call.api_key))
        return result

    monkeypatch.setattr(node_traffic, "classify", recording)
    workloads = ("dense", "fast-ending", "least-rights", "shares", "transactions")

    for seed in range(1, 13):  # The placement of the leaders decides which requests leave their node.
        plan = draw_plan(str(seed), 24_000, within=True, nodes=3, workloads=workloads)
        outcome = perform(attrs.evolve(plan, faults=(), tied=False), hashed=False)
        assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
        if seen >= EXPECTED:
            break

    assert seen >= EXPECTED
    assert outcome.tallies[f"{THROTTLED}ProduceRequest"]
