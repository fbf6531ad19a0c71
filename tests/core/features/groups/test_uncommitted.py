"""Reads of groups and transactions while their shard cannot commit."""

import pytest

from odradek.core.controller.state.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey
from odradek.core.features.groups.stored.uncommitted import UncommittedChanges
from odradek.core.wire.consumer_groups import ConsumerGroupDescribeRequest
from odradek.core.wire.groups import DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest
from odradek.core.wire.transactions import ListTransactionsRequest
from tests.support.exchanges import committing, offset_fetching
from tests.support.lab_cluster import LabCluster
from tests.support.stored_groups import stored_groups_with
from tests.support.transacting import Transactor, create_assigned


def offset_of(cluster: LabCluster, group: str, stable: bool = False) -> tuple[int, int]:
    request = offset_fetching(group, "t")
    request.require_stable = stable
    (answer,) = cluster.request(1, request, 9, ms=11_000).groups
    if answer.error_code:
        return answer.error_code, -1
    return answer.topics[0].partitions[0].error_code, answer.topics[0].partitions[0].committed_offset


@pytest.fixture
def cluster() -> LabCluster:
    """Node 1 coordinates.  The followers 4 and 5 are gone, and some records are not committed."""
    cluster = LabCluster(5, roles={4: "broker", 5: "broker"}, **{"min.insync.replicas": "2"})
    assert cluster.run(20_000, lambda: cluster.ready)
    create_assigned(cluster, {OFFSETS_TOPIC: (1, 4, 5), TRANSACTIONS_TOPIC: (1, 4, 5), "t": (1, 2, 3)})
    for group in ("g", "changed", "deleted"):
        assert cluster.request(1, committing(group, "t", 1), 9).topics[0].partitions[0].error_code == 0
    p = Transactor(cluster.client(1), cluster=cluster)
    assert (p.init(), p.offset(9)) == (0, 0)
    cluster.kill(4)
    cluster.kill(5)
    cluster.client(1).send(committing("changed", "t", 2), 9)
    cluster.client(1).send(committing("new", "t", 2), 9)
    cluster.client(1).send(DeleteGroupsRequest(groups_names=("deleted",)), 2)
    p.client.send(*p.ending())
    cluster.run(15_000)
    assert cluster.labs[1].node.broker.leader_of(OFFSETS_TOPIC, 0).under_min_isr
    return cluster


def test_reads_show_what_is_committed_at_once(cluster: LabCluster) -> None:
    began = cluster.mono
    assert [offset_of(cluster, group) for group in ("g", "changed", "deleted", "new")] == [
        (0, 1),
        (0, 1),
        (0, 1),
        (0, -1),
    ]
    assert offset_of(cluster, "changed", stable=True) == (0, 1)
    assert offset_of(cluster, "g", stable=True) == (ErrorCode.UNSTABLE_OFFSET_COMMIT, -1)
    assert sorted(group.group_id for group in cluster.request(1, ListGroupsRequest()).groups) == [
        "changed",
        "deleted",
        "g",
    ]
    described = cluster.request(1, DescribeGroupsRequest(groups=("changed", "deleted", "new")), 5).groups
    assert [group.group_state for group in described] == ["Empty", "Empty", "Dead"]
    assert Transactor(cluster.client(1), cluster=cluster).described().transaction_state == "Ongoing"
    assert [state.transaction_state for state in cluster.request(1, ListTransactionsRequest()).transaction_states] == [
        "Ongoing"
    ]
    assert cluster.mono == began

    cluster.up(4)
    cluster.run(15_000)
    assert [offset_of(cluster, group) for group in ("g", "changed", "deleted", "new")] == [
        (0, 9),
        (0, 2),
        (0, -1),
        (0, 2),
    ]


def test_a_coordinator_that_may_have_been_fenced_shows_no_offset(cluster: LabCluster) -> None:
    cluster.cut |= {pair for other in (2, 3) for pair in ((1, other), (other, 1))}
    cluster.run(5_000)
    assert offset_of(cluster, "changed")[0] == ErrorCode.NOT_COORDINATOR


def test_loaded_offsets_that_are_not_known_to_be_committed_are_not_shown(cluster: LabCluster) -> None:
    cluster.kill(1)
    cluster.up(1)
    cluster.run(20_000)
    assert offset_of(cluster, "changed")[0] == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert cluster.request(1, ListGroupsRequest()).error_code == 0


def test_a_group_whose_loaded_deletion_is_not_known_to_be_committed_is_not_called_dead(cluster: LabCluster) -> None:
    cluster.kill(1)
    cluster.up(1)
    cluster.run(20_000)
    for request in (DescribeGroupsRequest(groups=("deleted",)), ConsumerGroupDescribeRequest(group_ids=("deleted",))):
        assert cluster.request(1, request).groups[0].error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS


def test_each_group_of_an_uncommitted_batch_is_shown_its_own_earlier_offset() -> None:
    earlier = {"a": OffsetCommitValue(offset=1), "b": OffsetCommitValue(offset=2)}
    changes = UncommittedChanges()
    changes.add(tuple((OffsetKey(group, "t", 0), value) for group, value in earlier.items()))
    assert {group: changes.offsets(stored_groups_with({}), group).committed["t", 0] for group in earlier} == earlier


def test_a_rejected_batch_that_is_removed_again_does_not_expose_the_next_one() -> None:
    rejected, appended = [((OffsetKey("g", "t", index), None),) for index in range(2)]
    changes = UncommittedChanges()
    changes.add(rejected)
    changes.remove(rejected)
    changes.add(appended)
    changes.remove(rejected)
    assert changes.offsets(stored_groups_with({("g", "t", 1): 5}), "g").committed == {}
