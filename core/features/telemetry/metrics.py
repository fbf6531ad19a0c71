"""This module exposes the metrics that clients push about themselves (KIP-714), and how many of them a node keeps."""

from collections.abc import Iterator
from operator import attrgetter

from odradek.core.features.telemetry.key import TELEMETRY
from odradek.core.metrics.metric import Kind, Metric, NamedReading, Source, Table


def _pushed(source: Source) -> Iterator[NamedReading]:
    telemetry = TELEMETRY.if_loaded(source.node.broker)
    for series in tuple(telemetry.readings.by_client.values()) if telemetry else ():
        for (name, labels), (value, is_counter) in series.items():
            yield NamedReading(Metric(name, "Pushed by clients.", float, _KINDS[is_counter]), labels, value)


_KINDS = {False: Kind.GAUGE, True: Kind.COUNTER}

KEPT = Table(
    lambda source: (TELEMETRY.if_loaded(source.node.broker),),
    sums=(
        Metric("odradek_client_metrics_series", "Series that clients have pushed.", attrgetter("readings.series")),
        Metric(
            "odradek_client_metrics_dropped_total",
            "Pushed points that exceeded a limit; the unread rest of a push counts as one.",
            attrgetter("readings.dropped"),
            Kind.COUNTER,
        ),
    ),
)

TABLES = (KEPT, Table(_pushed, has_named_readings=True))
