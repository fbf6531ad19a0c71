"""This module reads the metrics of a simulated node, under the names and labels that its metrics page publishes.

The driver is not simulated, so its metrics are missing, and a rate has the value of the counter behind it.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from odradek.core.features.metric_tables import TABLES
from odradek.core.metrics.metric import Key
from odradek.core.metrics.survey import Families, survey
from odradek.core.node import Node
from odradek.sim.world import Violation


class ObservedProcess(NamedTuple):
    """A running node, and how often its process has logged each message. It implements `metric.Source`."""

    node: Node
    notes: Mapping[str, int]


def label_text(**labels: object) -> str:
    """Return labels in the order of their names, such as `partition=0,topic=orders`."""
    return ",".join(f"{name}={labels[name]}" for name in sorted(labels))


class Metrics:
    """The values of all metrics of one node at one instant."""

    def __init__(self, process: ObservedProcess) -> None:
        self._series: dict[str, dict[str, float]] = {}
        for name, family in _read_all(process).items():
            series = self._series[name] = dict(zip(family.labels, family.values, strict=True))
            if len(series) < len(family.labels):
                raise Violation("SeriesAreUnique", f"the metric {name} repeats labels: {family.labels}")
            if None in family.values:
                raise Violation("SeriesHaveValues", f"the metric {name} has a series without a value: {series}")

    def value(self, name: str, /, **labels: object) -> float | None:
        """Return the value of the series that has exactly these labels, or None if there is none."""
        return self.series(name).get(label_text(**labels))

    def series(self, name: str) -> dict[str, float]:
        """Return all values of a metric, by their `label_text`."""
        return self._series.get(name, {})

    def names(self, prefix: str = "") -> list[str]:
        """Return the sorted names of the metrics that have a value, and begin with `prefix`."""
        return sorted(name for name, series in self._series.items() if series and name.startswith(prefix))


def _read_all(process: ObservedProcess) -> Families:
    steps = survey(process, TABLES, _label_formatter)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            families: Families = end.value
            return families


def _label_formatter(names: tuple[str, ...]) -> Callable[[list[Key]], list[str]]:
    return lambda keys: [label_text(**dict(zip(names, key, strict=True))) for key in keys]
