"""This module writes metrics in the text format of Prometheus (version 0.0.4), with either spelling of Kafka's names.

It works in short steps: `prometheus_client` writes a whole page in one call, which would hold up the hub.  The parser
of that library checks this module in the tests.

Invariant: no value of a label can end its quotes or its line.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from odradek.core.metrics.durations import Durations
from odradek.core.metrics.metric import Key, Kind, Table
from odradek.core.metrics.survey import Family, survey
from odradek.core.types import Instant

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
LINES_AT_ONCE = 256
SECOND = 1_000_000_000

RATE_WINDOW = 60 * SECOND
RATE_STEP = 5 * SECOND
"""Rates are computed from earlier readings of counters. This is the minimum time between two readings that are kept for
that purpose."""

FLAT_LABELS = {
    "clientSoftwareName": "client_software_name",
    "clientSoftwareVersion": "client_software_version",
    "networkProcessor": "network_processor",
}
"""Maps Kafka's camel-case label names to their names in the flat spelling, the alternative naming of metrics that
`Exposition.flat` selects. There, labels that are not listed are only converted to lower case."""

ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})

History = deque[tuple[Instant, float]]


class Exposition:
    """An `Exposition` writes the metrics page of one node. Rates are computed from the readings for earlier pages, so
    the first page has none."""

    def __init__(self, tables: Iterable[Table], flat: bool) -> None:
        self.tables = tuple(tables)
        self.flat = flat
        self._histories: dict[str, dict[str, History]] = {}

    def pieces(self, source: Any, now: Instant) -> Iterator[str | None]:
        """Yield the text of the metrics page, a few lines at a time. After a step that read metrics but produced no
        text, it yields None, so that the caller can pause there too."""
        families = yield from survey(source, self.tables, self._spell)
        for name in tuple(families):
            family = families.pop(name)  # Freeing all readings at once would be a long step.
            yield from self._lines(self._rates(family, now) if family.metric.kind is Kind.RATE else family)

    def _spell(self, names: tuple[str, ...]) -> Callable[[list[Key]], list[str]]:
        if self.flat:
            names = tuple(FLAT_LABELS.get(name, name.lower()) for name in names)
        form = "{" + ",".join(f'{name}="%s"' for name in names) + "}" if names else ""

        def spelled(keys: list[Key]) -> list[str]:
            """Format the labels of each key. Label values seldom need escaping, so all of them are checked for that in
            one pass."""
            labels = [form % key for key in keys]
            joined = "".join(labels)
            if joined.count('"') == 2 * len(names) * len(keys) and "\\" not in joined and "\n" not in joined:
                return labels
            return [form % tuple(str(value).translate(ESCAPES) for value in key) for key in keys]

        return spelled

    def _rates(self, counters: Family, now: Instant) -> Family:
        """Return the per-second rate of each counter. It is measured from the newest reading that is at least a minute
        old or, if there is none, from the oldest reading."""
        rates, name = Family(counters.metric), counters.metric.name
        before = self._histories.get(name, {})
        histories = self._histories[name] = {labels: before.get(labels, deque()) for labels in counters.labels}
        for labels, value in zip(counters.labels, counters.values, strict=True):
            history = histories[labels]
            while len(history) > 1 and now - history[1][0] >= RATE_WINDOW:
                history.popleft()
            if history and now > history[0][0]:
                then, old = history[0]
                rates.add(labels, max(0, value - old) * SECOND / (now - then))
            if not history or now - history[-1][0] >= RATE_STEP:
                history.append((now, value))
        return rates

    def _lines(self, family: Family) -> Iterator[str]:
        metric, labels, values = family.metric, family.labels, family.values
        if not values:
            return
        name = metric.flat_name if self.flat and metric.flat_name else metric.name
        yield f"# HELP {name} {metric.help}\n# TYPE {name} {_type(name, metric.kind)}\n"
        if metric.kind in (Kind.TIMES, Kind.HISTOGRAM):
            write = _percentiles if metric.kind is Kind.TIMES else _histogram
            for label, durations in zip(labels, values, strict=True):
                yield "".join(write(name, label, durations))
            return
        for at in range(0, len(values), LINES_AT_ONCE):
            samples = zip(labels[at : at + LINES_AT_ONCE], values[at : at + LINES_AT_ONCE], strict=True)
            yield "".join([f"{name}{label} {value}\n" for label, value in samples])


def _type(name: str, kind: Kind) -> str:
    """Return the Prometheus type of a metric. A counter whose name lacks `_total` is untyped: some collectors would
    append the suffix, and dashboards would not find the metric then."""
    if kind is Kind.COUNTER:
        return "counter" if name.endswith("_total") else "untyped"
    return "histogram" if kind is Kind.HISTOGRAM else "gauge"


def _percentiles(name: str, labels: str, durations: Durations) -> Iterator[str]:
    for quantile, ms in durations.percentiles():
        yield f"{name}{_with_label(labels, 'quantile', quantile)} {ms}\n"


def _histogram(name: str, labels: str, durations: Durations) -> Iterator[str]:
    for bound, count in durations.below():
        yield f"{name}_bucket{_with_label(labels, 'le', bound / SECOND)} {count}\n"
    count = sum(durations.buckets)  # Never less than a bucket above, even while another thread adds.
    yield f"{name}_bucket{_with_label(labels, 'le', '+Inf')} {count}\n"
    yield f"{name}_sum{labels} {durations.total / SECOND}\n{name}_count{labels} {count}\n"


def _with_label(labels: str, name: str, value: object) -> str:
    """The formatted `labels`, with one more label added."""
    return (f"{labels[:-1]}," if labels else "{") + f'{name}="{value}"}}'
