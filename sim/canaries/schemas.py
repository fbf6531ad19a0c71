"""This module lists bugs in the validation of schema ids. Each is a small edit of the core."""

from typing import Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.plans.plan import Plan
from odradek.sim.workloads.schemas import KIND, REORDERED, WRONGLY_REJECTED, WRONGLY_WRITTEN

LOOKUPS: Final = "odradek.core.features.schema_validation.lookups"


def only_schemas(plan: Plan) -> Plan:
    """Keep only the producers of schema ids, and the client that changes the voters."""
    return attrs.evolve(plan, clients=tuple([client for client in plan.clients if client.kind in (KIND, "registrar")]))


def _canary(name: str, bug: str, rule: str, edit: Edit) -> Canary:
    return Canary(name, bug, (rule,), list, only_schemas, 1, ("schemas",), edit)


SCHEMA_CANARIES: Final = (
    _canary(
        "schema-stale",
        "a batch is rejected by a lookup that is older than the batch",
        WRONGLY_REJECTED,
        Edit(
            LOOKUPS,
            "lookup = self._queued.setdefault(",
            "lookup = self._in_flight.get(query) or self._queued.setdefault(",
        ),
    ),
    _canary(
        "schema-down",
        "a failed lookup counts as a confirmation",
        WRONGLY_WRITTEN,
        Edit(LOOKUPS, "self.failed += 1", "self.registered[query] = now.mono"),
    ),
    _canary(
        "schema-order",
        "the batches that waited for a lookup lose their order",
        REORDERED,
        Edit("odradek.core.base.work", "in self.suspended.pop(key):", "in reversed(self.suspended.pop(key)):"),
    ),
)
