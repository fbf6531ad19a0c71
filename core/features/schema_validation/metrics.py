"""This module defines the metrics of schema validation."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from odradek.core.config.node import BROKER_ROLE
from odradek.core.features.schema_validation.key import SCHEMA_VALIDATION
from odradek.core.metrics.metric import Kind, Metric, Source, Table

if TYPE_CHECKING:
    from odradek.core.features.schema_validation.service import SchemaValidation


def used(source: Source) -> Iterator[SchemaValidation]:
    """The state of schema validation on this node, once the node has checked a batch."""
    validation = SCHEMA_VALIDATION.if_loaded(source.node.broker)
    if validation is not None:
        yield validation


def _counter(name: str, text: str, read: Callable[[SchemaValidation], int]) -> Metric:
    return Metric(f"odradek_schema_{name}_total", text, read, Kind.COUNTER)


_COUNTERS = (
    _counter("batches_rejected", "Batches that were rejected for a schema id.", lambda state: state.rejected_batches),
    _counter("lookups", "Lookups of schema ids in the schema registry.", lambda state: state.lookups.sent),
    _counter("lookups_failed", "Lookups of schema ids that had no result.", lambda state: state.lookups.failed),
)

TABLES = (Table(used, sums=_COUNTERS, role=BROKER_ROLE),)
