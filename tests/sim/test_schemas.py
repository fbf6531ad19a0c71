"""The workload `schemas`."""

from odradek.sim.canaries.schemas import only_schemas
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, perform
from odradek.sim.workloads.schemas import REJECTED, WRITTEN


def test_a_seed_writes_and_rejects_batches():
    outcome = perform(only_schemas(draw_plan("1", 10_000, within=True, nodes=1, workloads=("schemas",))), hashed=False)

    assert outcome.code == OK, outcome.what
    assert min(outcome.tallies[WRITTEN], outcome.tallies[REJECTED]) > 1
