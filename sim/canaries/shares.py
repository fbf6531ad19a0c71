"""This module lists known bugs of share groups (KIP-932). Each is a small edit of the core that removes one
safeguard."""

from collections.abc import Callable
from typing import Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import TIED, Canary
from odradek.sim.history import shares as rules
from odradek.sim.plans.plan import Plan
from odradek.sim.workloads.shares import KIND, OPENER

IN_FLIGHT: Final = "odradek.core.features.share_partitions.in_flight"
SPANS: Final = "odradek.core.features.share_partitions.spans"
PARTITION: Final = "odradek.core.features.share_partitions.partition"


def busy(plan: Plan) -> Plan:
    """Keep only the producers, the share group members and the client that changes the voters. The members often
    release records."""
    kept = [client for client in plan.clients if client.kind in (KIND, OPENER, "plain", "idempotent", "registrar")]
    often = [
        attrs.evolve(client, options=client.options | {"releases": 0.4, "rejects": 0.15})
        if client.kind == KIND
        else client
        for client in kept
    ]
    return attrs.evolve(plan, clients=tuple(often))


def _calm(plan: Plan) -> Plan:
    """Remove the faults, so that no response is lost and every delivery is seen. Members often stall beyond their
    record locks."""
    late = [
        attrs.evolve(client, options=client.options | {"stalls": 0.1}) if client.kind == KIND else client
        for client in plan.clients
    ]
    return busy(attrs.evolve(plan, faults=(), clients=tuple(late), safety_ms=20_000))


def _tied(plan: Plan) -> Plan:
    return attrs.evolve(busy(plan), tied=True)


def _canary(name: str, bug: str, found_by: tuple[str, ...], shape: Callable[[Plan], Plan], edit: Edit) -> Canary:
    return Canary(name, bug, found_by, list, shape, 1, ("shares",), edit)


SHARE_CANARIES: Final = (
    _canary(
        "K1",
        "an acknowledgement is answered before it is stored",
        (TIED,),
        _tied,
        Edit(PARTITION, "        return number\n", "        return 0\n"),
    ),
    _canary(
        "K2",
        "a record is released beyond its limit",
        (rules.BEYOND_LIMIT,),
        _calm,
        Edit(
            IN_FLIGHT,
            "span.delivery_count < settings.delivery_limit else",
            "span.delivery_count <= settings.delivery_limit else",
        ),
    ),
    _canary(
        "K3",
        "a released record is archived",
        (rules.LOST,),
        _calm,
        Edit(IN_FLIGHT, "span.delivery_count < settings.delivery_limit else", "span.delivery_count < 1 else"),
    ),
    _canary(
        "K4",
        "only the start offset is stored",
        (rules.REDELIVERED, rules.COUNT_REGRESSED, rules.HELD_TWICE),
        busy,
        Edit(SPANS, "if count or state != AVAILABLE:", "if state == ARCHIVING:"),
    ),
)
