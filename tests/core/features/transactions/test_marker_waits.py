"""After an acknowledged EndTxn, the next read sees the transaction."""

import pytest

from odradek.core.quorum.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.requests.committing import COMMIT_WAIT_MS
from tests.support.exchanges import offset_fetching
from tests.support.lab import Client
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import Transactor, create_assigned


def offset_in(reader: Client) -> int:
    return reader.take().groups[0].topics[0].partitions[0].committed_offset


def apart(v2: bool = False) -> tuple[LabCluster, Transactor]:
    """Node 1 coordinates a transaction with the offset 5 of a group that node 2 coordinates."""
    town = LabCluster()
    assert town.run(20_000, lambda: town.ready)
    create_assigned(town, {TRANSACTIONS_TOPIC: (1, 3), OFFSETS_TOPIC: (2, 3), "t": (3,)})
    p = Transactor(town.client(1), "x", v2, town)
    assert (p.init(), p.offset(5, at=town.client(2))) == (0, 0)
    return town, p


@pytest.mark.parametrize("v2", [False, True])
def test_an_offset_fetch_waits_for_a_marker_from_another_node(v2: bool) -> None:
    town, p = apart(v2)
    town.cut.add((1, 2))
    assert p.end() == 0
    reader = town.client(2)
    reader.send(offset_fetching("g", "t"), 9)
    assert not town.run(20, reader.responses_waiting)
    town.cut.clear()
    assert town.run(COMMIT_WAIT_MS - 21, reader.responses_waiting)
    assert offset_in(reader) == 5
