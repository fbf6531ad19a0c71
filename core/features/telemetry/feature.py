"""This module declares client telemetry to the node: its APIs, its hooks, and how it is loaded."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.features.feature import Feature
from odradek.core.features.telemetry.apis import APIS
from odradek.core.kernel.broker import Broker

if TYPE_CHECKING:
    from odradek.core.features.telemetry.service import Telemetry
    from odradek.core.metrics.metric import Table


class TelemetryFeature(Feature["Telemetry"]):
    """The metrics that clients push about themselves (KIP-714).  It is loaded when a client asks which to push."""

    name = "telemetry"
    apis = APIS

    def load(self, broker: Broker) -> Telemetry:
        from odradek.core.features.telemetry.service import Telemetry

        return Telemetry(broker.timers, broker.limits)

    def metric_tables(self) -> tuple[Table, ...]:
        from odradek.core.features.telemetry.metrics import TABLES

        return TABLES
