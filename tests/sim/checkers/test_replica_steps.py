"""Where one round of KIP-279 may truncate the log of a follower."""

import pytest

from odradek.sim.checkers.refinement.partitions import module
from odradek.sim.checkers.refinement.replica_steps import round_ends


def log(*batches):
    """Each is (epoch, the offset after it)."""
    bases = [0, *[end for _, end in batches]]
    return tuple({"epoch": epoch, "id": f"{bases[at]}-{end} 0"} for at, (epoch, end) in enumerate(batches))


@pytest.mark.parametrize(
    ("theirs", "kept"),
    [
        (log((4, 2), (6, 3), (6, 5)), {1, 2}),
        (log((4, 2), (4, 4), (6, 9)), {2, 3}),
        (log((3, 1), (4, 4)), {0, 2}),
    ],
)
def test_a_cut_between_diverged_logs_is_at_the_offset_where_an_epoch_ends(theirs, kept):
    assert round_ends(log((4, 2), (4, 4), (4, 6), (4, 10), (9, 12)), theirs) == kept | {4, 5}


def test_no_cut_takes_a_batch_that_both_have():
    assert round_ends(log((1, 2), (2, 4), (2, 6)), log((1, 2), (2, 4), (3, 5))) == {2, 3}


def allowed_cuts(own, theirs):
    """Return the numbers of records that `Diverge` lets a follower keep. Each log is given by its records' epochs."""
    spec = module(frozenset([1, 2]), True, 1)
    logs = [tuple({"epoch": epoch, "id": at} for at, epoch in enumerate(epochs)) for epochs in (theirs, own)]
    state = spec.state(spec.initial()[0], log=tuple(logs))
    return [kept for kept in range(len(own) + 1) if spec.successors(state, "Diverge", (2, 1, kept))]


def test_a_truncation_may_take_several_rounds_and_the_last_one_ends_where_the_logs_agree():
    theirs = [1, 1, 3, 3, 5]

    assert allowed_cuts([1, 1, 2, 4, 4], theirs) == [2, 3, 4]
    assert allowed_cuts([1, 1, 2], theirs) == [2]
    assert allowed_cuts([1, 1], theirs) == []
