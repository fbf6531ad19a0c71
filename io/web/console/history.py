"""This module keeps the time series of the console: rates, consumer lag and free disk space.

A reading is one poll of the cluster's offsets. Rates are computed from the difference between two consecutive readings.

Invariant: only what exists now has a series. A partition counts towards a rate only if two consecutive readings have
it, with the same topic id.
"""

from collections import Counter
from collections.abc import Collection, Mapping

from odradek.io.client import TopicPartition
from odradek.io.client.admin.logs import LogDir
from odradek.io.tools.lag.reading import Reading
from odradek.io.tools.lag.report import Report
from odradek.io.tools.lag.window import WINDOW
from odradek.io.web.console.series import DAY_S, Series

HOUR_S = 3600
SLOW_S = 300
"""Time between two points of the series of free disk space, and of the total of produced records."""

SLOW_POINTS = (DAY_S + HOUR_S) // SLOW_S + 1


class History:
    """The time series of one cluster.

    `produced` and `consumed` are in records per second, and leave out internal topics. `consumed` is the progress of
    committed offsets, without resets and without records that were deleted unread. `bytes_in` is estimated from the
    average size of the stored records.
    """

    def __init__(self) -> None:
        self.produced, self.consumed, self.bytes_in = Series(), Series(), Series()
        self.topics: dict[str, Series] = {}
        """The records produced per second, by topic."""
        self.lags: dict[str, Series] = {}
        """The lag of each group."""
        self._counted: dict[str, tuple[int, int]] = {}
        """For each group: a hash of the set of partitions over which its lag is summed, and the number of consecutive
        polls with that same set. `trend` uses only these polls."""
        self.free: dict[tuple[int, str], Series] = {}
        """The usable bytes of each log directory, by node id and path."""
        self._totals = Series(SLOW_POINTS)
        self._total = 0
        self._slow_at = 0.0
        self._before: Reading | None = None

    def add(
        self,
        report: Report,
        dirs: Mapping[int, list[LogDir]],
        sizes: Mapping[TopicPartition, Mapping[int, int]],
        reset_groups: Collection[str] = (),
    ) -> None:
        """Add a reading. The offsets of `reset_groups` were reset since the previous one."""
        before, self._before = self._before, report.reading
        at = report.reading.at_ms / 1000
        self.lags = _continued(self.lags, at, {name: group.lag for name, group in report.groups.items()})
        counted = {
            name: hash(
                tuple((partition, partition_lag.committed) for partition, partition_lag in group.partitions.items())
            )
            for name, group in report.groups.items()
        }
        old = self._counted
        self._counted = {
            name: (key, old[name][1] + 1 if name in old and old[name][0] == key else 1) for name, key in counted.items()
        }
        if before is not None and before.at_ms < report.reading.at_ms:
            self._add_rates(before, report.reading, sizes, reset_groups)
        if at >= self._slow_at + SLOW_S:
            self._slow_at = at
            self._totals.add(at, self._total)
            free = {
                (node, directory.path): directory.usable
                for node, directories in dirs.items()
                for directory in directories
                if directory.usable >= 0
            }
            self.free = _continued(self.free, at, free)

    def trend(self, group: str) -> float | None:
        """The change of a group's lag per second, over the last readings that had the same partitions. It is None
        if the later half of them contradicts that, as after a reset."""
        if group not in self.lags:
            return None
        lags, count = self.lags[group], min(WINDOW, self._counted[group][1])
        whole, later = lags.slope(count), lags.slope(max(2, count // 2))
        return whole if whole and later and whole * later > 0 else None

    def yesterday(self, now: float) -> float | None:
        """Return the records produced per second in the same hour one day earlier."""
        return self.last_hour(now - DAY_S)

    def last_hour(self, now: float) -> float | None:
        """Records per second in the hour before this time."""
        points = [point for point in self._totals.points() if 0 <= now - point[0] <= HOUR_S]
        return (points[-1][1] - points[0][1]) / (points[-1][0] - points[0][0]) if len(points) > 1 else None

    def _add_rates(
        self,
        before: Reading,
        now: Reading,
        sizes: Mapping[TopicPartition, Mapping[int, int]],
        reset_groups: Collection[str],
    ) -> None:
        at, seconds = now.at_ms / 1000, (now.at_ms - before.at_ms) / 1000
        topics = now.cluster.topics
        same_topics = {
            name for name, old in before.cluster.topics.items() if name in topics and topics[name].id == old.id
        }
        added: Counter[str] = Counter()
        size = 0.0
        for partition, end in now.ends.items():
            count = max(0, end - before.ends.get(partition, end)) if partition.topic in same_topics else 0
            added[partition.topic] += count
            if count and partition in sizes and not topics[partition.topic].internal:
                size += count * max(sizes[partition].values()) / max(count, end - now.starts.get(partition, 0))
        produced = sum(count for name, count in added.items() if not topics[name].internal)
        consumed = sum(
            max(0, offset - max(before.commits.get(group, {}).get(partition, offset), before.starts.get(partition, 0)))
            for group, offsets in now.commits.items()
            if group not in reset_groups
            for partition, offset in offsets.items()
            if partition.topic in same_topics and not topics[partition.topic].internal
        )
        self._total += produced
        self.topics = _continued(self.topics, at, {name: added[name] / seconds for name in topics})
        self.produced.add(at, produced / seconds)
        self.consumed.add(at, consumed / seconds)
        if sizes:
            self.bytes_in.add(at, size / seconds)


def _continued[K](old: Mapping[K, Series], at: float, values: Mapping[K, float]) -> dict[K, Series]:
    series = {name: old.get(name) or Series() for name in values}
    for name, value in values.items():
        series[name].add(at, value)
    return series
