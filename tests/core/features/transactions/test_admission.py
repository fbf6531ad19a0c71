"""A leader asks a coordinator on another node before the first batch of a transaction."""

import pytest

from tests.support.exchanges import produced
from tests.support.transacting import visible, with_remote_leader


@pytest.mark.parametrize("v2", [False, True])
def test_batches_that_wait_for_the_coordinator_keep_their_order(v2: bool) -> None:
    cluster, p = with_remote_leader(v2)
    leader, values = cluster.client(2), [b"%d" % n for n in range(9)]
    assert v2 or p.add(0) == [0]
    for value in values:
        leader.send(*p.producing(value))
    cluster.run(1_000)
    assert [produced(leader.take()).base_offset for _ in values] == list(range(9))
    assert (p.end(), visible(leader)) == (0, values)


def test_a_coordinator_that_cannot_prove_that_it_leads_confirms_nothing() -> None:
    cluster, p = with_remote_leader()
    p.add(0)
    cluster.cut |= {(1, 3), (3, 1)}
    cluster.client(2).send(*p.producing(b"a"))
    cluster.run(1_000)
    assert cluster.labs[2].node.broker.leader_of("t", 0).log.end == 0
