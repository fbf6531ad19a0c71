"""This module collects the metrics of a running mirror, for the status line on a terminal and for Prometheus.

Invariant: a `Figures` shares nothing with the machine, so another thread may read it.
"""

from typing import NamedTuple

from odradek.core.features.mirroring.client.clusters import NamedPartition
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.io.tools.formats.prometheus import family, labels

PREFIX = "odradek_mirror_run_"

COUNTERS = {
    "copied_bytes_total": "Bytes of batches that this process has copied.",
    "copied_offsets_total": "Offsets that this process has copied.",
    "resets_total": "Partitions whose copy was dropped and begun again.",
    "group_writes_total": "Times that the offsets of a group were written.",
}
GAUGES = {
    "buffered_bytes": "Bytes that were fetched and are not committed yet.",
    "partitions": "Partitions that this process mirrors.",
    "stopped_partitions": "Partitions that stand still.",
    "groups_timestamp_seconds": "When the offsets of all groups were last copied.",
    "lag_offsets": "Offsets of a partition that the source is known to have, and the copy lacks.",
    "lag_seconds": "Time since the copy of a partition was last complete, or began.",
}


class Figures(NamedTuple):
    """A snapshot of the mirror's metrics."""

    totals: dict[str, float]
    lags: dict[NamedPartition, tuple[int, float | None]]
    """The lag in offsets and in seconds, for each partition whose end at the source is known."""
    problems: dict[str, list[NamedPartition]]
    """The partitions that make no progress, by the reason."""

    @property
    def lag(self) -> int:
        return sum(offsets for offsets, _ in self.lags.values())


def figures(mirror: Mirror) -> Figures:
    snapshot, count = Figures({}, {}, {}), 0
    for copy in mirror.copies():
        count += 1
        if why := mirror.problem_of(copy):
            snapshot.problems.setdefault(why, []).append(copy.partition)
        if copy.source_end >= 0:
            current_ms = mirror.current_ms(copy)
            age_s = None if current_ms < 0 else max(0, mirror.now.wall - current_ms) / 1000
            snapshot.lags[copy.partition] = copy.lag, 0 if copy.running and not copy.lag else age_s
    counted = (mirror.copied_bytes, mirror.copied_offsets, mirror.resets, mirror.group_writes)
    snapshot.totals.update(zip(COUNTERS, counted, strict=True))
    stopped = sum(map(len, snapshot.problems.values()))
    snapshot.totals.update(buffered_bytes=mirror.held_bytes, partitions=count, stopped_partitions=stopped)
    if mirror.groups_ms >= 0:
        snapshot.totals["groups_timestamp_seconds"] = mirror.groups_ms / 1000
    return snapshot


def exposition(found: Figures) -> str:
    """Render the mirror's metrics as the page /metrics, in the text format of Prometheus."""
    samples = {name: [("", value)] for name, value in found.totals.items()}
    for (topic, number), lags in found.lags.items():
        for name, value in zip(("lag_offsets", "lag_seconds"), lags, strict=True):
            if value is not None:
                samples.setdefault(name, []).append((labels(topic=topic, partition=number), value))
    return "".join(
        family(PREFIX + name, COUNTERS.get(name) or GAUGES[name], some, "counter" if name in COUNTERS else "gauge")
        for name, some in samples.items()
    )
