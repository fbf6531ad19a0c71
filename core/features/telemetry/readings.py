"""This module keeps the latest metrics that clients have pushed (KIP-714), under names and labels that are valid in
Prometheus.

Invariant: no client can use a name of the node's own metrics, and two series never have the same name and labels.
"""

import re
from collections.abc import Hashable, Iterable
from math import isfinite
from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.types import Instant, Now
from odradek.core.wire.otlp import Point

SERIES_PER_CLIENT_MAX: Final = 1_000
LABELS_MAX: Final = 16
SERIES_CHARS_MAX: Final = 1024
"""The most characters in the name and the labels of one series together."""

STANDARD: Final = "org_apache_kafka_"
RESERVED: Final = frozenset({"instance", "job", "le", "quantile"})
"""Label names that have a special meaning in Prometheus."""

_INVALID_CHARS: Final = re.compile(r"[^a-z0-9_]")

Labels = tuple[tuple[str, str], ...]


class MetricReading(NamedTuple):
    """The value of one series."""

    value: float
    is_counter: bool


class SeriesExpiry(NamedTuple):
    """A timer that fires when a client has stopped pushing."""

    readings: Readings
    client: Hashable

    def expire(self, now: Now, out: Out) -> None:
        """Remove the series of the client."""
        self.readings.series -= len(self.readings.by_client.pop(self.client))


class Readings:
    """The latest pushed metrics of all clients."""

    def __init__(self, timers: Timers, series_max: int) -> None:
        self._series_max = series_max
        self.by_client: dict[Hashable, dict[tuple[str, Labels], MetricReading]] = {}
        """The series of each client.  A push replaces the inner table and never changes it, so a reader may keep it."""
        self.series = 0
        self.dropped = 0
        """The number of pushed data points that were dropped because they exceeded a limit, such as
        `SERIES_CHARS_MAX`."""
        self._timers = timers

    def replace(self, client: Hashable, client_labels: dict[str, str], points: Iterable[Point], until: Instant) -> None:
        """Replace the series of a client.  They get the client's labels `client_labels`, and are shown until the time
        `until`."""
        old = self.by_client.pop(client, {})
        max_series = min(SERIES_PER_CLIENT_MAX, self._series_max - self.series + len(old))
        new: dict[tuple[str, Labels], MetricReading] = {}
        for point in points:
            key = _series(point, client_labels) if len(new) < max_series and isfinite(point.value) else None
            if key is None:
                self.dropped += isfinite(point.value)  # Java pushes NaN for a metric without samples.
                continue
            before = old[key].value if point.is_delta and key in old else 0
            new[key] = MetricReading(before + point.value, point.is_monotonic)
        self.series += len(new) - len(old)
        self._timers.cancel(SeriesExpiry(self, client))
        if new:
            self.by_client[client] = new
            self._timers.set(SeriesExpiry(self, client), until)


def _series(point: Point, client_labels: dict[str, str]) -> tuple[str, Labels] | None:
    if len(point.resource) + len(point.attributes) > LABELS_MAX:
        return None
    name = _sanitized(point.name)
    given = (*point.resource.items(), *point.attributes.items())
    labels = {_label(key): value for key, value in given if value} | client_labels
    if len(name) + sum(map(len, (*labels, *labels.values()))) > SERIES_CHARS_MAX:
        return None
    return name if name.startswith(STANDARD) else f"client_{name}", tuple(sorted(labels.items()))


def _label(key: str) -> str:
    name = _sanitized(key)
    return name if name[:1].isalpha() and name not in RESERVED else f"client_{name}"


def _sanitized(text: str) -> str:
    return _INVALID_CHARS.sub("_", text.lower())
