"""This module lists the planted bugs of mirrors and of their promotion. Each is an edit of the core that removes one
safeguard.

Invariant: the plans of these bugs are short, and have no faults except the pauses of the mirror.
"""

from functools import partial
from typing import Any, Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.plans.plan import Plan, configured
from odradek.sim.workloads.mirror import KIND

CALM: Final = {"nodes": 1, "faults": [], "producer_ms": 0, "force_ms": 0, "life_ms": 1000, "down_ms": 1}


def _only(kinds: str, safety_ms: int, options: dict[str, Any], plan: Plan) -> Plan:
    clients = [attrs.evolve(client, gap_ms=60, ops=1000) for client in plan.clients if client.kind in kinds.split()]
    clients += [
        attrs.evolve(client, start_ms=2000, options=client.options | CALM | options)
        for client in plan.clients
        if client.kind == KIND
    ]
    eager = {"log.cleaner.backoff.ms": "100", "log.cleaner.min.cleanable.ratio": "0"}
    net = plan.net | {"delay_us_max": 1000}
    return attrs.evolve(configured(plan, eager, {}), clients=tuple(clients), faults=(), safety_ms=safety_ms, net=net)


def _bug(name: str, what: str, rules: str, edit: Edit, workload: str, *shape: Any) -> Canary:
    return Canary(name, what, tuple(rules.split()), list, partial(_only, *shape), 1, (KIND, *workload.split()), edit)


SEALING: Final = "odradek.core.features.mirroring.broker.sealing"
FORCED: Final = {"force_ms": 3500}

# fmt: off
MIRROR_CANARIES: Final = (
    _bug("MI1", "a copied producer id stays known (redpanda#31659)", "StepAllowed IdsNeverCollide",
         Edit(SEALING, "if self._shares_ids and ", "if False and "), "", "idempotent", 6000, FORCED),
    _bug("MI2", "a promotion leaves transactions open", "StepAllowed NothingHangs",
         Edit(SEALING, "open = log.producers.txns.open\n", "open = {}\n"), "transactions", "source", 6000, FORCED),
    _bug("MI3", "a mirror that paused takes any hole", "NoDeletionMissed CopyIsPrefix",
         Edit("odradek.core.features.mirroring.client.copies", "return kept_ms is not None and", "return False and"),
         "compaction", "table-writer", 20_000, {"down_ms": 20_000}),
    _bug("MI4", "a gap is closed by moving the batch", "SameRecords",
         Edit("odradek.core.features.mirroring.broker.batches", "        fill(leader, header.base_offset, now, out)\n",
              "        header = header._replace(base_offset=log.end)\n"),
         "compaction", "table-writer", 10_000, {"down_ms": 2500, "life_ms": 300}),
)
# fmt: on
