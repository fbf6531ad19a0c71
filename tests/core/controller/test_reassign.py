"""Reassignments: under way, complete, replaced, cancelled."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)


@pytest.fixture
def six(cluster_of: Callable[..., Any]) -> Any:
    made = cluster_of(6)
    made.part = made.topic([0, 1, 2])
    return made


def move(cluster: Any, replicas: list[int] | None, number: int = 0, name: str = "t", resize: bool = True) -> Any:
    """Ask for other replicas of one partition, or with None for those before."""
    one = ReassignablePartition(partition_index=number, replicas=None if replicas is None else tuple(replicas))
    request = AlterPartitionReassignmentsRequest(
        allow_replication_factor_change=resize, topics=(ReassignableTopic(name=name, partitions=(one,)),)
    )
    return cluster.commit(cluster.controller.alter_reassignments(request)).responses[0].partitions[0]


def test_another_order_is_complete_at_once(six: Any) -> None:
    move(six, [2, 1, 0])
    part = six.part(0)
    assert (part.replicas, part.leader, part.leader_epoch, part.adding, part.removing) == ((2, 1, 0), 0, 0, (), ())


def test_cancelling_leads_back_to_where_it_began(six: Any) -> None:
    move(six, [3, 4, 5])
    six.ask_isr(0, [0, 1, 2, 3])
    move(six, [5, 4, 1])
    part = six.part(0)
    assert (part.replicas, part.adding, part.removing) == ((5, 4, 1, 3, 0, 2), (5, 4, 3), (3, 0, 2))
    assert move(six, None).error_code == ErrorCode.NONE
    part = six.part(0)
    assert (sorted(part.replicas), part.isr, part.adding, part.removing) == ([0, 1, 2], (0, 1, 2), (), ())
    answer = move(six, None)
    assert (answer.error_code, answer.error_message) == (
        ErrorCode.NO_REASSIGNMENT_IN_PROGRESS,
        "No partition reassignment is in progress.",
    )


def test_a_replaced_reassignment_waits_neither_for_its_abandoned_replica_nor_for_an_absent_one(six: Any) -> None:
    six.fence(2)
    move(six, [3, 1, 2])
    move(six, [4, 1, 2])
    six.ask_isr(0, [0, 1, 4])
    six.move_leader(4)
    part = six.part(0)
    assert (part.replicas, part.isr, part.adding, part.removing) == ((4, 1, 2), (1, 4), (), ())


def test_a_reassignment_back_to_the_old_replicas_waits_until_one_of_them_is_in_sync(six: Any) -> None:
    part = six.topic([0], name="a")
    move(six, [1, 2], 0, "a")
    six.ask_isr(0, [0, 1], name="a")
    six.fence(0)
    move(six, [0], 0, "a")
    assert (part(0).replicas, part(0).isr, part(0).leader) == ((0, 1, 2), (1,), 1)


@pytest.mark.parametrize("unclean", ["false", "true"])
def test_cancelling_does_not_lose_records_unless_the_topic_may(six: Any, unclean: str) -> None:
    part = six.topic([0], name="a", unclean_leader_election_enable=unclean)
    move(six, [1, 2], 0, "a")
    six.ask_isr(0, [0, 1], name="a")
    six.fence(0)
    six.beat(0)
    assert (part(0).leader, part(0).isr) == (1, (1,))
    answer = move(six, None, 0, "a")
    if unclean == "true":
        assert (part(0).leader, part(0).replicas, part(0).isr, part(0).recovering) == (0, (0,), (0,), True)
    else:
        assert answer.error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT
        assert "unclean" in answer.error_message
        assert part(0).adding == (1, 2)


def test_the_number_of_replicas_is_kept_when_that_is_asked_for(six: Any) -> None:
    """KIP-860; a reassignment that is under way counts for what it will be."""
    assert move(six, [3, 4], resize=False).error_code == ErrorCode.INVALID_REPLICATION_FACTOR
    assert move(six, [3, 4, 5], resize=False).error_code == ErrorCode.NONE
    assert move(six, [0, 1, 3], resize=False).error_code == ErrorCode.NONE


@pytest.mark.parametrize(("before", "heir"), [([1, 0], 0), ([1], 2)])
def test_a_new_replica_succeeds_a_leader_with_another_disk_only_if_there_is_no_older_one(
    cluster_of: Callable[..., Any], before: list[int], heir: int
) -> None:
    cluster = cluster_of(3)
    part = cluster.topic(before)
    cluster.fence(0)
    cluster.fence(1)
    move(cluster, [2, *before])

    cluster.join(1, caught_up=False, log_dirs=(bytes([9] * 16),))
    cluster.beat(0)

    assert part(0).leader == heir
