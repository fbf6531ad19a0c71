"""Histograms of how long things took."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.metrics.durations import BOUNDS, BUCKETS, Durations, bucket_of, edge
from odradek.core.types import MS


@given(st.integers(0, 10**12))
def test_a_duration_lies_in_its_bucket_and_buckets_are_narrow(duration: int) -> None:
    bucket = bucket_of(duration)
    assert edge(bucket) <= duration
    assert duration < edge(bucket + 1) or bucket == BUCKETS - 1
    assert edge(bucket + 1) <= max(1.25 * edge(bucket), edge(bucket) + edge(1))


def test_percentiles_are_near_those_of_the_durations() -> None:
    times = Durations()
    for ms in range(1, 1001):
        times.add(ms * MS)
    found = dict(times.percentiles())
    assert list(found) == ["0.50", "0.75", "0.95", "0.98", "0.99", "0.999"]
    for name, ms in found.items():
        assert ms == pytest.approx(1000 * float(name), rel=0.13)


def test_percentiles_forget_what_came_before_the_last_two_periods() -> None:
    times = Durations()
    assert dict(times.percentiles()) == {}
    times.add(100 * MS)
    times.end_period()
    times.add(1 * MS)
    assert dict(times.percentiles())["0.99"] > 90
    times.end_period()
    assert dict(times.percentiles())["0.99"] < 2
    times.end_period()
    assert dict(times.percentiles()) == {}
    assert (times.count, times.total) == (2, 101 * MS)


def test_a_whole_histogram_counts_what_is_shorter_than_each_bound() -> None:
    times = Durations()
    for bound in BOUNDS:
        times.add(bound - 1)
    assert list(times.below()) == [(bound, number) for number, bound in enumerate(BOUNDS, 1)]


def test_the_longest_and_the_mean_are_those_of_two_periods_also_in_a_sum():
    one, other = Durations(), Durations()
    one.add(9_000_000)
    one.end_period()
    one.add(3_000_000)
    other.add(6_000_000)
    assert ((one + other).longest_ms, (one + other).mean_ms, (one + other).count) == (9, 6, 3)
    one.end_period()
    assert (one.longest_ms, one.mean_ms) == (3, 3)
    one.end_period()
    assert (one.longest_ms, one.mean_ms) == (0, 0)
