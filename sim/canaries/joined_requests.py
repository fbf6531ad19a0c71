"""This module lists planted bugs that only a request with several partitions shows (see `workloads/request_shapes.py`).

Plain seeds find them (`sim canaries --plain`).
"""

from typing import Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import LOST, Canary
from odradek.sim.plans.plan import Plan
from odradek.sim.workloads.request_shapes import WIDE, with_wide_topic
from odradek.sim.world.randomness import stream

RESPONDS_FOR_THE_FIRST_PARTITION: Final = Edit(
    "odradek.core.requests.produce.general",
    "        if self.outstanding.pop(index, None) is not None and not self.outstanding and not self.is_appending:\n",
    "        is_awaited = self.outstanding.pop(index, None) is not None\n"
    "        if not self.is_appending and (self.topics[1:] or self.topics[0].partition_responses[1:]):\n"
    "            self.outstanding.clear()\n"
    "        if is_awaited and not self.outstanding and not self.is_appending:\n",
)


def _with_wide_topic(plan: Plan) -> Plan:
    return with_wide_topic(attrs.evolve(plan, tied=True), stream(plan.seed, WIDE))


JOINED_REQUEST_CANARIES: Final = (
    Canary(
        "first-partition",
        "the general path of Produce responds when the first of several partitions is safe",
        (*LOST, "LsoReachesHw"),
        list,
        _with_wide_topic,
        nodes=3,
        workloads=("dense",),
        edit=RESPONDS_FOR_THE_FIRST_PARTITION,
    ),
)
