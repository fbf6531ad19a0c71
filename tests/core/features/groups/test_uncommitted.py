"""Reads of groups and transactions while their shard cannot commit."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.quorum.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.wire.groups import DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest
from odradek.core.wire.transactions import ListTransactionsRequest
from tests.support.exchanges import committing, offset_fetching
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import Transactor, create_assigned


def offset_of(town: LabCluster, group: str, stable: bool = False) -> tuple[int, int]:
    request = offset_fetching(group, "t")
    request.require_stable = stable
    (answer,) = town.request(1, request, 9, ms=11_000).groups
    if answer.error_code:
        return answer.error_code, -1
    return answer.topics[0].partitions[0].error_code, answer.topics[0].partitions[0].committed_offset


@pytest.fixture
def town() -> LabCluster:
    """Node 1 coordinates.  The followers 4 and 5 are gone, and some records are not committed."""
    town = LabCluster(5, roles={4: "broker", 5: "broker"}, **{"min.insync.replicas": "2"})
    assert town.run(20_000, lambda: town.ready)
    create_assigned(town, {OFFSETS_TOPIC: (1, 4, 5), TRANSACTIONS_TOPIC: (1, 4, 5), "t": (1, 2, 3)})
    for group in ("g", "changed", "deleted"):
        assert town.request(1, committing(group, "t", 1), 9).topics[0].partitions[0].error_code == 0
    p = Transactor(town.client(1), cluster=town)
    assert (p.init(), p.offset(9)) == (0, 0)
    town.kill(4)
    town.kill(5)
    town.client(1).send(committing("changed", "t", 2), 9)
    town.client(1).send(committing("new", "t", 2), 9)
    town.client(1).send(DeleteGroupsRequest(groups_names=("deleted",)), 2)
    p.client.send(*p.ending())
    town.run(15_000)
    assert town.labs[1].node.broker.leader_of(OFFSETS_TOPIC, 0).under_min_isr
    return town


def test_reads_show_what_is_committed_at_once(town: LabCluster) -> None:
    began = town.mono
    assert [offset_of(town, group) for group in ("g", "changed", "deleted", "new")] == [(0, 1), (0, 1), (0, 1), (0, -1)]
    assert offset_of(town, "changed", stable=True) == (0, 1)
    assert offset_of(town, "g", stable=True) == (ErrorCode.UNSTABLE_OFFSET_COMMIT, -1)
    assert sorted(one.group_id for one in town.request(1, ListGroupsRequest()).groups) == ["changed", "deleted", "g"]
    described = town.request(1, DescribeGroupsRequest(groups=("changed", "deleted", "new")), 5).groups
    assert [one.group_state for one in described] == ["Empty", "Empty", "Dead"]
    assert Transactor(town.client(1), cluster=town).described().transaction_state == "Ongoing"
    assert [one.transaction_state for one in town.request(1, ListTransactionsRequest()).transaction_states] == [
        "Ongoing"
    ]
    assert town.mono == began

    town.up(4)
    town.run(15_000)
    assert [offset_of(town, group) for group in ("g", "changed", "deleted", "new")] == [(0, 9), (0, 2), (0, -1), (0, 2)]


def test_a_coordinator_that_may_have_been_fenced_shows_no_offset(town: LabCluster) -> None:
    town.cut |= {pair for other in (2, 3) for pair in ((1, other), (other, 1))}
    town.run(5_000)
    assert offset_of(town, "changed")[0] == ErrorCode.NOT_COORDINATOR


def test_loaded_offsets_that_are_not_known_to_be_committed_are_not_shown(town: LabCluster) -> None:
    town.kill(1)
    town.up(1)
    town.run(20_000)
    assert offset_of(town, "changed")[0] == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert town.request(1, ListGroupsRequest()).error_code == 0
