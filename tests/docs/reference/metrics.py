"""The metrics of a node, from the tables that `/metrics` is made from."""

from collections.abc import Iterator

from odradek.core.metrics.metric import Kind, Metric
from odradek.io.broker.metrics.pages import TABLES
from tests.docs.markdown import plain, table

KINDS = {Kind.TIMES: "percentiles, ms", Kind.RATE: "rate per second"}
SECTIONS = {"kafka": "With Kafka's names", "odradek": "Odradek's own", "process": "Process metrics"}


def parts() -> Iterator[str]:
    yield "# Metrics"
    yield (
        "A node serves these on [`/metrics`](../operating/monitoring.md). A name in brackets is the spelling with "
        "`http.metrics.names=flat`. The [lag monitor](../operating/consumer-lag.md#exporting-lag-to-prometheus) "
        "has metrics of its own."
    )
    yield (
        "Labels are in braces. Each metric with percentiles also has the gauges `NAME_max` and `NAME_mean`: the "
        "longest and the mean time of about the last minute."
    )
    figures: dict[str, Metric] = {}
    labels: dict[str, dict[str, None]] = {}
    for metric_table in TABLES:
        for figure in (*metric_table.each, *metric_table.groups, *metric_table.sums, *metric_table.peaks):
            own = () if figure in metric_table.sums or figure in metric_table.peaks else metric_table.labels
            figures.setdefault(figure.name, figure)
            labels.setdefault(figure.name, {}).update(dict.fromkeys((*own, *dict(figure.aggregate_labels))))

    for name in [name for name, figure in figures.items() if figure.kind is Kind.TIMES]:
        del figures[f"{name}_max"], figures[f"{name}_mean"]

    sections: dict[str, list[tuple[str, ...]]] = {title: [] for title in SECTIONS.values()}
    for name, figure in sorted(figures.items()):
        series = f"{name}{{{','.join(labels[name])}}}" if labels[name] else name
        names = f"`{series}`" + (f" (`{figure.flat_name}`)" if figure.flat_name else "")
        row = (names, KINDS.get(figure.kind, figure.kind.value), plain(figure.help))
        sections[SECTIONS[name.partition("_")[0]]].append(row)
    for title, rows in sections.items():
        yield f"## {title}"
        yield table(("metric", "type", "meaning"), rows)
