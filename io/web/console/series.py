"""This module stores time series, and turns them into the lines of a chart.

Invariant: a series keeps at most a fixed number of points, of 16 bytes each.
"""

import math
from array import array
from collections.abc import Sequence
from typing import NamedTuple

POINTS_MAX = 180

Point = tuple[float, float]
"""Seconds since 1970, and a value."""


class Series:
    """A time series that keeps its newest `most` points. One thread adds points while others read, which is safe
    because each change replaces the array."""

    __slots__ = ("_flat", "_most")

    def __init__(self, most: int = POINTS_MAX) -> None:
        self._flat = array("d")
        self._most = most

    def add(self, at: float, value: float) -> None:
        self._flat = self._flat[2 - 2 * self._most :] + array("d", (at, value))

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
    first_ms: int
    last_ms: int


def chart(series: Sequence[Series | None], most: int = 0) -> Chart | None:
    """Return the chart of the newest `most` points of these series, or None until each series has two points."""
    lines = [single_series.points(most) if single_series else [] for single_series in series]
    if min(map(len, lines)) < 2:
        return None
    first, last = min(line[0][0] for line in lines), max(line[-1][0] for line in lines)
    peak = max(value for line in lines for _, value in line)
    top = _round_up(peak)
    width = max(last - first, 0.001)
    drawn = [
        " ".join([f"{(at - first) / width * 100:.1f},{100 - value / top * 100:.1f}" for at, value in line])
        for line in lines
    ]
    return Chart(drawn, peak, top, int(first * 1000), int(last * 1000))


def _round_up(value: float) -> float:
    power = 10.0 ** math.floor(math.log10(max(value, 1)))
    return next(step * power for step in (2, 3, 4, 6, 8, 10, 20) if step * power > value)
