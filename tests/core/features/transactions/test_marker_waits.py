"""After an acknowledged EndTxn, the next read sees the transaction."""

import pytest

from odradek.core.controller.state.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.requests.committing import COMMIT_WAIT_MS
from tests.support.exchanges import offset_fetching
from tests.support.lab import Client
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import Transactor, create_assigned


def offset_in(reader: Client) -> int:
    return reader.take().groups[0].topics[0].partitions[0].committed_offset


def apart(v2: bool = False) -> tuple[LabCluster, Transactor]:
    """Node 1 coordinates a transaction with the offset 5 of a group that node 2 coordinates."""
    cluster = LabCluster()
    assert cluster.run(20_000, lambda: cluster.ready)
    create_assigned(cluster, {TRANSACTIONS_TOPIC: (1, 3), OFFSETS_TOPIC: (2, 3), "t": (3,)})
    p = Transactor(cluster.client(1), "x", v2, cluster)
    assert (p.init(), p.offset(5, at=cluster.client(2))) == (0, 0)
    return cluster, p


@pytest.mark.parametrize("v2", [False, True])
def test_an_offset_fetch_waits_for_a_marker_from_another_node(v2: bool) -> None:
    cluster, p = apart(v2)
    cluster.cut.add((1, 2))
    assert p.end() == 0
    reader = cluster.client(2)
    reader.send(offset_fetching("g", "t"), 9)
    assert not cluster.run(20, reader.responses_waiting)
    cluster.cut.clear()
    assert cluster.run(COMMIT_WAIT_MS - 21, reader.responses_waiting)
    assert offset_in(reader) == 5
