from typing import Any

import pytest

from odradek.core.errors import ErrorCode


def test_a_commit_is_acknowledged_only_once_it_is_committed(lab: Any) -> None:
    lab.holding = True
    ticket = lab.commit({("t", 0): 5})
    assert ticket not in lab.answers
    lab.committed()
    assert lab.answers[ticket].topics[0].partitions[0].error_code == 0


def test_a_fetch_never_shows_what_could_still_be_lost(lab: Any) -> None:
    lab.holding = True
    lab.commit({("t", 0): 5})
    ticket = lab.ask_offsets({"t": (0,)})
    assert ticket not in lab.answers
    lab.committed()
    assert lab.answers[ticket].topics[0].partitions[0].committed_offset == 5


def test_a_plain_consumer_commits_without_a_generation(lab: Any) -> None:
    assert lab.commit_code({("t", 0): 5}) == ErrorCode.NONE
    assert lab.commit_code({("t", 0): 6}, group="") == ErrorCode.NONE
    assert lab.offsets(group="") == {("t", 0): 6}


def test_a_commit_is_a_sign_of_life(lab: Any) -> None:
    (first,), generation = lab.stable()
    for offset in range(4):
        lab.wait(9_000)
        assert lab.commit_code({("t", 0): offset}, first, generation) == ErrorCode.NONE


@pytest.mark.parametrize(
    ("log_says", "client_hears"),
    [
        (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_COORDINATOR),
        (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.INVALID_COMMIT_OFFSET_SIZE),
    ],
)
def test_a_refused_commit_is_undone_and_answered_with_an_error_of_coordinators(
    lab: Any, log_says: ErrorCode, client_hears: ErrorCode
) -> None:
    lab.commit({("t", 0): 1})
    lab.refusing = log_says
    assert lab.commit_code({("t", 0): 2, ("t", 1): 2}) == client_hears
    assert lab.offsets() == {("t", 0): 1}


# OffsetDelete --------------------------------------------------------------------------------------------------------


def test_deletions_beyond_one_batch_are_split(make_lab: Any) -> None:
    lab = make_lab(batch_bytes_max=1_000)
    for partition in range(40):
        lab.commit({("t", partition): 1})
    lab.delete_offsets({"t": tuple(range(40))})
    assert lab.offsets() == {}
