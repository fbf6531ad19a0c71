"""This module stores time series, and turns them into the lines of a chart.

Invariant: a series keeps a fixed number of points of 16 bytes, and one day of means of 4 bytes: 4 kB in all.
"""

import math
from array import array
from collections.abc import Sequence
from typing import NamedTuple

POINTS_MAX = 180
DAY_S = 86_400
DAY_STEP_S = 300
"""A chart of a day has one point for each step of this length: the mean of the values in that step."""
DAY_STEPS = DAY_S // DAY_STEP_S

Point = tuple[float, float]
"""Seconds since 1970, and a value."""


class DayOfMeans:
    """The mean of a value in each step of the last day. It stores no times, because the steps follow the clock."""

    __slots__ = ("_count", "_steps", "_sum")

    def __init__(self) -> None:
        self._steps = (0, array("f"))
        """The number of the newest step, counted from 1970, and the means up to it; NaN for a step without a value.
        They are replaced together, because other threads read them."""
        self._sum = 0.0
        self._count = 0
        """`_sum` and `_count` are those of the values in the newest step."""

    def add(self, at: float, value: float) -> None:
        step = int(at // DAY_STEP_S)
        newest, means = self._steps
        if step != newest or not means:
            self._sum = 0.0
            self._count = 0
            if not means or abs(step - newest) >= DAY_STEPS:
                means = array("f")
            elif step < newest:  # The clock was set back.
                means = means[: step - newest - 1]
            else:
                means = means + array("f", [math.nan] * (step - newest - 1))
            means = means[1 - DAY_STEPS :] + array("f", [math.nan])
        self._sum += value
        self._count += 1
        means[-1] = self._sum / self._count
        self._steps = (step, means)

    def points(self) -> list[Point]:
        """Return the beginning and the mean of each step that has a value, oldest first."""
        newest, means = self._steps
        steps = enumerate(means, newest - len(means) + 1)
        return [(step * DAY_STEP_S, mean) for step, mean in steps if not math.isnan(mean)]


class Series:
    """A time series that keeps its newest `most` points, and a day at a coarser step. One thread adds points while
    others read, which is safe because each change replaces the array."""

    __slots__ = ("_flat", "_most", "day")

    def __init__(self, most: int = POINTS_MAX) -> None:
        self._flat = array("d")
        self._most = most
        self.day = DayOfMeans()

    def add(self, at: float, value: float) -> None:
        self._flat = self._flat[2 - 2 * self._most :] + array("d", (at, value))
        self.day.add(at, value)

    @property
    def last(self) -> float | None:
        return self._flat[-1] if self._flat else None

    def points(self, most: int = 0) -> list[Point]:
        """Return the newest `most` points, oldest first, or all points if `most` is 0."""
        flat = self._flat[-2 * most :]
        return list(zip(flat[::2], flat[1::2], strict=True))

    def slope(self, most: int = 0) -> float | None:
        """The change per second over the newest points."""
        points = self.points(most)
        if len(points) < 2 or points[-1][0] <= points[0][0]:
            return None
        return (points[-1][1] - points[0][1]) / (points[-1][0] - points[0][0])


class Chart(NamedTuple):
    """The lines of a chart, as SVG `points` attributes in a box of 100 by 100."""

    lines: list[str]
    peak: float
    """The largest value of all lines."""
    top: float
    """The value at the top of the box. The bottom is 0."""
    times_ms: list[int]
    """The time of each point. All lines have their points at these times."""
    values: list[list[float]]
    """For each line, the value of each point."""


def chart(series: Sequence[Series | None], most: int = 0, *, day: bool = False) -> Chart | None:
    """Return the chart of the newest `most` points of these series, or of their last `day`. It is None until all the
    series have points at two times."""
    by_time = [dict((line.day.points() if day else line.points(most)) if line else ()) for line in series]
    times = sorted(set(by_time[0]).intersection(*by_time[1:]))
    if len(times) < 2:
        return None
    values = [[line[at] for at in times] for line in by_time]
    peak = max(map(max, values))
    top = _round_up(peak)
    across = [(at - times[0]) / (times[-1] - times[0]) * 100 for at in times]
    lines = [
        " ".join([f"{x:.1f},{100 - value / top * 100:.1f}" for x, value in zip(across, line, strict=True)])
        for line in values
    ]
    return Chart(lines, peak, top, [int(at * 1000) for at in times], values)


def _round_up(value: float) -> float:
    power = 10.0 ** math.floor(math.log10(max(value, 1)))
    return next(step * power for step in (2, 3, 4, 6, 8, 10, 20) if step * power > value)
