"""This module implements a histogram of durations in plain integers.

Four buckets share each power of two, so that a percentile is off by an eighth at most.

Invariant: `count` and `total` cover all durations.  Percentiles cover the current period and the one before it; a
period ends when `end_period` is called.
"""

from collections.abc import Iterator, Sequence
from itertools import accumulate
from operator import add
from typing import Final

from odradek.core.types import MS

UNIT_BITS: Final = 10
"""The number of low bits of a duration that are ignored. The finest distinction is thus about a microsecond: 1024
ns."""

BUCKETS: Final = 4 * 26
"""The number of buckets.  The last one begins at about two minutes."""

PERCENTILES: Final = (("0.50", 500), ("0.75", 750), ("0.95", 950), ("0.98", 980), ("0.99", 990), ("0.999", 999))
"""The percentiles that Apache Kafka reports: the label of each, and its value in thousandths."""

BOUNDS: Final = tuple(2**bits for bits in range(17, 36))
"""The bucket edges, in nanoseconds, of a metric that is exposed as a histogram and not as percentiles: the powers of
two from 131 µs to 34 s."""


def bucket_of(duration: int) -> int:
    """The bucket of a duration in nanoseconds."""
    units = max(0, duration) >> UNIT_BITS
    if units < 4:
        return units
    octave = units.bit_length() - 3
    return min(4 * octave + (units >> octave), BUCKETS - 1)


def edge(bucket: int) -> int:
    """Where a bucket begins, in nanoseconds."""
    octave, quarter = divmod(bucket, 4)
    return (bucket if octave == 0 else (quarter + 4) << (octave - 1)) << UNIT_BITS


class Durations:
    """A histogram of durations. `add` may be called from other threads, by one at a time."""

    __slots__ = ("_before", "_longest", "_now", "_totals", "buckets", "count", "total")

    def __init__(self) -> None:
        self.buckets = [0] * BUCKETS
        self.count = 0
        self.total = 0
        """The sum of all durations, in nanoseconds."""
        self._before: Sequence[int] = self.buckets.copy()
        self._now: Sequence[int] = self._before
        self._longest = [0, 0]
        """The longest duration of the previous period, and that of the current one."""
        self._totals = [0, 0]
        """The value of `total` when the previous period began, and when the current one began."""

    def add(self, duration: int) -> None:
        """Count a duration in nanoseconds."""
        self.buckets[bucket_of(duration)] += 1
        self.count += 1
        self.total += duration
        if duration > self._longest[1]:  # noqa: PLR1730 - twice as fast as max()
            self._longest[1] = duration

    def __add__(self, other: Durations) -> Durations:
        """Merge two histograms whose periods end together."""
        both = Durations()
        both.count, both.total = self.count + other.count, self.total + other.total
        both.buckets = list(map(add, self.buckets, other.buckets, strict=True))
        both._before = list(map(add, self._before, other._before, strict=True))
        both._totals, both._longest = (
            list(map(add, self._totals, other._totals, strict=True)),
            self._longest + other._longest,
        )
        return both

    def end_period(self) -> None:
        """End the current measurement period. From now on, percentiles no longer include the period that preceded
        it."""
        self._before, self._now = self._now, self.buckets.copy()
        self._longest, self._totals = [self._longest[1], 0], [self._totals[1], self.total]

    @property
    def longest_ms(self) -> float:
        """The longest duration of the last two periods; 0 if they have no durations."""
        return max(self._longest) / MS

    @property
    def mean_ms(self) -> float:
        """The mean duration of the last two periods; 0 if they have no durations."""
        return (self.total - self._totals[0]) / max(1, self.count - sum(self._before)) / MS

    def percentiles(self) -> Iterator[tuple[str, float]]:
        """The percentiles of the last two periods, in milliseconds; none if they have no durations."""
        recent = [count - before for count, before in zip(self.buckets, self._before, strict=True)]
        sums = list(accumulate(recent))
        if not sums[-1]:
            return
        for name, thousandths in PERCENTILES:
            rank = -(-sums[-1] * thousandths // 1000)
            index = next(bucket for bucket, below in enumerate(sums) if below >= rank)
            yield name, (edge(index) + edge(index + 1)) / 2 / MS

    def below(self) -> Iterator[tuple[int, int]]:
        """Yield, for each of `BOUNDS`, the bound and the number of durations shorter than it."""
        sums = list(accumulate(self.buckets, initial=0))
        for bound in BOUNDS:
            yield bound, sums[bucket_of(bound)]
