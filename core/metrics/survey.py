"""A survey reads all metrics of a node in short steps.

Items are read metric by metric, not item by item: with thousands of partitions that is several times as fast.

Invariant: between two `yield`s no more than `ITEMS_AT_ONCE` items are read; the caller decides when the node runs.  So
the values of one survey are not all of the same instant.
"""

from collections.abc import Callable, Generator, Iterable
from itertools import islice
from typing import Any, Final

from odradek.core.metrics.metric import Key, Labels, Metric, Table

ITEMS_AT_ONCE: Final = 64

GROUPS_MAX: Final = 200
OTHERS: Final = "others"
"""The label value under which items are counted once a metric has `GROUPS_MAX` different sets of labels."""

LabelFormatter = Callable[[tuple[str, ...]], Callable[[list[Key]], list[str]]]
"""Formats labels for the output. It takes the names of labels, and returns a function that formats them with the values
of each of several items."""


class Family:
    """One metric with its values.  `labels[i]` is the formatted label set of `values[i]`."""

    __slots__ = ("labels", "metric", "values")

    def __init__(self, metric: Metric) -> None:
        self.metric = metric
        self.labels: list[str] = []
        self.values: list[Any] = []

    def add(self, labels: str, value: Any) -> None:
        """Add one reading."""
        self.labels.append(labels)
        self.values.append(value)


Families = dict[str, Family]


def survey(source: Any, tables: Iterable[Table], formatter: LabelFormatter) -> Generator[None, None, Families]:
    """Read every metric of these tables, and return them by name."""
    families: Families = {}
    for table in tables:
        if table.role and table.role not in source.node.broker.config.process_roles:
            continue
        for metric in (*table.each, *table.sums, *table.peaks, *table.groups):
            families.setdefault(metric.name, Family(metric))
        yield from _walk(source, table, families, formatter)
    return families


def _walk(source: Any, table: Table, families: Families, formatter: LabelFormatter) -> Generator[None]:
    format_labels = formatter(table.labels)
    sums = [0] * len(table.sums)
    peaks = [0] * len(table.peaks)
    groups: list[dict[Labels, int]] = [{} for _ in table.groups]
    items = iter(table.items(source))
    while taken := tuple(islice(items, ITEMS_AT_ONCE)):
        present = [item for item in taken if item is not None]
        for named in present if table.has_named_readings else ():
            family = families.setdefault(named.metric.name, Family(named.metric))
            family.add(_formatted(named.labels, formatter), named.value)
        if table.each:
            labels = format_labels(list(map(table.key, present)))
            for metric in table.each:
                _take(families[metric.name], labels, list(map(metric.read, present)))
        for index, metric in enumerate(table.sums):
            sums[index] += sum(map(metric.read, present))
        for index, metric in enumerate(table.peaks):
            peaks[index] = max((peaks[index], *map(metric.read, present)))
        for index, metric in enumerate(table.groups):
            for group in map(metric.read, present):
                _count(groups[index], group)
        yield
    for metric, value in (*zip(table.sums, sums, strict=True), *zip(table.peaks, peaks, strict=True)):
        families[metric.name].add(_formatted(metric.aggregate_labels, formatter), value)
    for metric, counts in zip(table.groups, groups, strict=True):
        for group, count in counts.items():
            families[metric.name].add(_formatted(group, formatter), count)


def _take(family: Family, labels: list[str], values: list[Any]) -> None:
    if None in values:
        for label, value in zip(labels, values, strict=True):
            if value is not None:
                family.add(label, value)
        return
    family.labels += labels
    family.values += values


def _formatted(labels: Labels, formatter: LabelFormatter) -> str:
    return formatter(tuple([name for name, _ in labels]))([tuple([value for _, value in labels])])[0]


def _count(groups: dict[Labels, int], group: Labels | None) -> None:
    """Count one item under the set of labels `group`. Clients may choose the labels, so new sets beyond `GROUPS_MAX`
    are counted under `OTHERS`."""
    if group is None:
        return
    if group not in groups and len(groups) >= GROUPS_MAX:
        group = tuple([(name, OTHERS) for name, _ in group])
    groups[group] = groups.get(group, 0) + 1
