"""A node compares the rate of commits with and without pauses, at the same times as the other nodes."""

from itertools import groupby

import pytest

from odradek.core.connections.commit_gain import CommitGain
from odradek.core.types import MS, Now


def pauses(times_ms, offsets_when_paused, offsets_otherwise=2):
    """Report a bulk request at each of these times. Returns the first and last time of each series of pauses."""
    gain, offsets, allowed = CommitGain(), 0, {}
    for time_ms in times_ms:
        allowed[time_ms] = gain.allows_pause(offsets, Now(time_ms * MS, time_ms))
        offsets += offsets_when_paused if allowed[time_ms] else offsets_otherwise
    series = [list(times) for is_paused, times in groupby(allowed, allowed.get) if is_paused]
    return [(times[0], times[-1]) for times in series]


def test_pauses_that_make_commits_faster_stop_only_for_the_next_control_phase():
    assert pauses(range(1_000, 13_000, 100), 4) == [(1_500, 9_900), (10_500, 12_900)]


@pytest.mark.parametrize(("paused", "otherwise"), [(2, 2), (1, 2), (0, 0)])
def test_pauses_that_gain_nothing_happen_only_in_trials(paused, otherwise):
    assert pauses(range(1_000, 13_000, 100), paused, otherwise) == [(1_500, 2_400), (10_500, 11_400)]


@pytest.mark.parametrize("first_ms", [4_000, 7_300, 12_000])
def test_nodes_that_began_at_different_times_compare_together_later(first_ms):
    assert pauses(range(first_ms, 25_000, 100), 2)[1:] == [(20_500, 21_400)]


def test_rare_bulk_requests_begin_no_pause():
    assert pauses(range(0, 60_000, 4_000), 100) == []


def test_a_trial_in_which_the_cluster_was_idle_decides_nothing():
    times_ms = [*range(1_000, 1_800, 100), *range(5_000, 8_000, 100)]

    assert pauses(times_ms, 4) == [(1_500, 1_700), (5_500, 7_900)]
