"""What counts as a commit interval, and as a member that has come and gone."""

import pytest

from odradek.core.base.commit_progress import NO_PROGRESS, Mover

MINUTE = 60_000


def committing(*intervals_ms, by_member=True):
    """The progress after a first commit, and one more after each of these intervals."""
    progress, at = (NO_PROGRESS.assigned(0) if by_member else NO_PROGRESS), 0
    for offset, interval_ms in enumerate((0, *intervals_ms)):
        at += interval_ms
        progress = progress.moved(offset, at, by_member)
    return progress


@pytest.mark.parametrize("by_member", [True, False])
def test_a_long_interval_is_known_after_its_first_occurrence(by_member):
    assert committing(30 * MINUTE, by_member=by_member).usual_interval_ms == 30 * MINUTE


def test_one_stall_is_no_habit_but_a_pause_between_bursts_is():
    assert committing(5000, 5000, 60 * MINUTE).usual_interval_ms == 5000
    assert committing(1, 1, MINUTE, 1, 1, MINUTE, 1).usual_interval_ms == MINUTE


def test_an_outage_is_no_interval():
    returned = committing().abandoned(0, 1000).assigned(60 * MINUTE)

    assert returned.moved(9, 60 * MINUTE + 2000, by_member=True).usual_interval_ms == 2000


def test_a_reset_is_no_interval_and_no_commit_of_a_consumer():
    reset = committing(5000).abandoned(0, 6000).moved(9, 60 * MINUTE, by_member=False)

    assert (reset.mover, reset.usual_interval_ms) == (Mover.RESET, 5000)
    assert committing(5000, by_member=False).mover is Mover.STANDALONE


def test_the_early_commits_of_a_deployment_leave_the_interval():
    progress = committing(30 * MINUTE, 30 * MINUTE)
    for step in range(1, 20):
        at = 60 * MINUTE + 1000 * step
        progress = progress.moved(10 + step, at, by_member=True, rebalanced_at=at - 1)

    assert progress.usual_interval_ms == 30 * MINUTE


def test_members_that_come_and_go_are_counted_until_the_offset_moves():
    progress = committing(5000)
    for at in (10_000, 20_000, 30_000):
        progress = progress.assigned(at).abandoned(at, at + 50)

    assert (progress.visit_count, progress.visits) == (3, ((20_000, 20_050), (30_000, 30_050)))
    assert progress.moved(9, 40_000, by_member=True).visit_count == 0


def test_an_orderly_shutdown_has_no_visits():
    progress = committing(5000)
    for at in (10_000, 20_000, 30_000):
        progress = progress.assigned(at).abandoned(0, at + 50)

    assert progress.visit_count == 0
