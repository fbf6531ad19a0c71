"""The day of a series: its means, its bound, and a clock that jumps."""

import sys
from random import Random
from statistics import mean

import pytest

from odradek.io.web.console.series import DAY_S, DAY_STEP_S, DAY_STEPS, POINTS_MAX, Series, chart

BEGIN_S = 20_000 * DAY_S


@pytest.mark.parametrize("seed", range(10))
def test_a_day_has_the_mean_of_each_step_whatever_the_clock_does(seed):
    randomness, series, at = Random(seed), Series(), BEGIN_S
    values_by_step, previous = {}, None
    for _ in range(1000):
        jumps = [10, DAY_STEP_S, 7 * DAY_STEP_S, -2 * DAY_STEP_S, -DAY_S / 2, 400 * DAY_S, -400 * DAY_S]
        at += randomness.choices(jumps, [300, 300, 100, 10, 1, 1, 1])[0]
        step, value = at // DAY_STEP_S * DAY_STEP_S, randomness.randrange(1000)
        if step != previous:
            values_by_step = {old: values for old, values in values_by_step.items() if step - DAY_S < old < step}
        values_by_step.setdefault(step, []).append(value)
        previous = step
        series.add(at, value)

    assert dict(series.day.points()) == pytest.approx({step: mean(values) for step, values in values_by_step.items()})


def test_a_series_reaches_back_a_day_and_does_not_grow_further():
    series = Series()
    for at in range(BEGIN_S, BEGIN_S + 3 * DAY_S, 60):
        series.add(at, at - BEGIN_S)

    recent, day = chart([series]), chart([series], day=True)

    assert (len(recent.times_ms), len(day.times_ms)) == (POINTS_MAX, DAY_STEPS)
    assert day.times_ms[0] == (BEGIN_S + 2 * DAY_S) * 1000
    assert sys.getsizeof(series._flat) + sys.getsizeof(series.day._steps[1]) < 4500


def test_a_chart_has_only_the_times_that_all_its_lines_have():
    produced, consumed = Series(), Series()
    for at in range(3):
        produced.add(at, 10 * at)
        if at < 2:  # A page is made while the watch is between its two series.
            consumed.add(at, at)

    assert chart([produced, consumed])[3:] == ([0, 1000], [[0, 10], [0, 1]])
    assert chart([produced, None]) is None
