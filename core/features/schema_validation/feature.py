"""This module declares schema validation to the node: its hook, and how it is loaded."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.features.feature import Feature
from odradek.core.kernel.broker import Broker

if TYPE_CHECKING:
    from odradek.core.features.schema_validation.service import SchemaValidation
    from odradek.core.metrics.metric import Table


class SchemaValidationFeature(Feature["SchemaValidation"]):
    """The check that produced records have registered schema ids.  It is loaded with the first batch for a topic that
    demands it."""

    name = "schema_validation"
    apis = ()

    def load(self, broker: Broker) -> SchemaValidation:
        from odradek.core.features.schema_validation.service import SchemaValidation

        return SchemaValidation(broker)

    def schema_checks(self, broker: Broker) -> SchemaValidation:
        return self.of(broker)

    def metric_tables(self) -> tuple[Table, ...]:
        from odradek.core.features.schema_validation.metrics import TABLES

        return TABLES
