"""This module lists planted bugs of the fast path of Produce, which show only in requests with several partitions."""

from typing import Final

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import TIED, Canary
from odradek.sim.canaries.scene_builder import CLIENT_OPTIONS, Scene
from odradek.sim.clients.options import COMBINES
from odradek.sim.plans.plan import Options, Plan


def _joined_batches(plan: Plan) -> Plan:
    """Return a plan without faults in which an idempotent producer writes to several partitions of one topic at once.
    The run is checked against the specifications, which allow no acknowledgement before its batch is committed."""
    scene = Scene(plan.seed, 3, 4000, partitions=6)
    options: Options = CLIENT_OPTIONS["plain"] | {"idempotent": True, COMBINES: 1.0}
    scene.client("producer", 40, **options)
    scene.change(short_ending=True, tied=True)
    return scene.plan


FAST_PRODUCE_CANARIES: Final = (
    Canary(
        "first-run-safe",
        "the fast path responds to a Produce when the first of its partitions is safe",
        (TIED, "AckedSurvives"),
        list,
        _joined_batches,
        nodes=3,
        edit=Edit("odradek.core.requests.produce.runs", "self.batches_awaited = batches", "self.batches_awaited = 1"),
    ),
)
