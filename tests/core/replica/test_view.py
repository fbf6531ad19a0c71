"""The answer to a reader whose metadata or records differ from this node's."""

import pytest

from odradek.core.replica.view import divergence
from tests.core.replica.replica_bench import Bench


@pytest.mark.parametrize(
    ("offset", "last_epoch", "told"),
    [
        (2, 1, None),
        (1, 1, None),
        (3, 1, (1, 2)),
        (3, 2, (1, 2)),
        (4, 4, None),
        (5, 4, (4, 4)),
        (9, -1, None),
    ],
)
def test_records_part_where_the_largest_epoch_that_both_know_ends(offset, last_epoch, told) -> None:
    bench = Bench(epoch=1)
    bench.append(2)
    bench.log.begin_epoch(4)
    bench.leader.epoch = 4
    bench.append(2)
    assert divergence(bench.log, offset, last_epoch) == told
