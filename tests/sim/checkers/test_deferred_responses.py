"""A fetch response that a follower takes in several steps."""

import attrs

from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import FaultPlan, configured
from odradek.sim.run import perform


def test_each_partition_is_explained_by_the_response_that_brought_it():
    plan = draw_plan("untaken", 4000, within=True, nodes=3, workloads=())
    plan = configured(plan, {}, {"replica_batches_per_step": 1})
    producers = tuple(client for client in plan.clients if client.kind in ("plain", "idempotent"))
    pause = FaultPlan(at_ms=2500, kind="pause", on="n2", options={"ms": 500})

    outcome = perform(attrs.evolve(plan, clients=producers, faults=(pause,), tied=True), hashed=False)

    assert outcome.rule == "", outcome.what
    assert outcome.tallies["spec PartitionReplication states"]
