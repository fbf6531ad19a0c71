"""This module lists planted bugs that no single response shows: a running total leaks, or an id is given twice."""

from typing import Final

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary

BOOKKEEPING_CANARIES: Final = (
    Canary(
        "backlog-leak",
        "the requests of a closed connection stay in the backlog",
        ("TotalsAgree",),
        list,
        workloads=("dense", "fast-ending"),
        edit=Edit("odradek.core.connections.session", "self.backlog.add(call.pool, -call.size)", "pass"),
    ),
    Canary(
        "memory-leak",
        "the member of a group that has left stays charged to the memory of groups",
        ("TotalsAgree",),
        list,
        workloads=("fast-ending", "step-budget"),
        edit=Edit("odradek.core.features.groups.classic.group", "self._weigh(-member.weight)", "pass"),
    ),
    Canary(
        "same-block",
        "a controller gives each broker the same block of producer ids",
        ("ProducerIdGivenOnce",),
        list,
        nodes=3,
        workloads=("transactions", "fast-ending", "step-budget"),
        edit=Edit(
            "odradek.core.controller.brokers.producer_blocks",
            "max(next_id(image), self._first_ids[ceiling(image)])",
            "self._first_ids[ceiling(image)]",
        ),
    ),
)
