"""Reassignments: under way, complete, replaced, cancelled."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.errors import ErrorCode, Refused
from odradek.core.limits import Limits
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsTopics,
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


def under_way(cluster: Any, *wanted: tuple[str, int]) -> Any:
    topics = tuple(ListPartitionReassignmentsTopics(name=name, partition_indexes=(number,)) for name, number in wanted)
    response = cluster.controller.list_reassignments(ListPartitionReassignmentsRequest(topics=topics or None))
    return [
        (topic.name, one.partition_index, one.replicas, one.adding_replicas, one.removing_replicas)
        for topic in response.topics
        for one in topic.partitions
    ]


def test_the_old_replicas_stay_until_the_new_ones_are_in_sync(six: Any) -> None:
    assert move(six, [3, 4, 2]).error_code == ErrorCode.NONE
    part = six.part(0)
    assert (part.replicas, part.adding, part.removing, part.isr) == ((3, 4, 2, 0, 1), (3, 4), (0, 1), (0, 1, 2))
    assert (part.leader, part.leader_epoch, part.partition_epoch) == (0, 0, 1)
    six.ask_isr(0, [0, 1, 2, 3])
    assert six.part(0).removing == (0, 1)
    assert six.ask_isr(0, [0, 1, 2, 3, 4]).error_code == ErrorCode.NEW_LEADER_ELECTED
    part = six.part(0)
    assert (part.replicas, part.adding, part.removing, part.isr) == ((3, 4, 2), (), (), (2, 3, 4))
    assert (part.leader, part.leader_epoch) == (3, 1)


def test_another_order_is_complete_at_once(six: Any) -> None:
    move(six, [2, 1, 0])
    part = six.part(0)
    assert (part.replicas, part.leader, part.leader_epoch, part.adding, part.removing) == ((2, 1, 0), 0, 0, (), ())


def test_a_replica_that_is_only_removed_goes_at_once_and_is_fenced(six: Any) -> None:
    move(six, [0, 1])
    part = six.part(0)
    assert (part.replicas, part.isr, part.leader, part.leader_epoch) == ((0, 1), (0, 1), 0, 1)


def test_what_is_under_way_is_listed(six: Any) -> None:
    six.topic([0, 1], [1, 2], name="a")
    move(six, [3], 1, "a")
    assert under_way(six) == [("a", 1, (3, 1, 2), (3,), (1, 2))]
    assert under_way(six, ("a", 0), ("a", 1), ("a", 2), ("b", 0), ("t", 0)) == under_way(six)
    six.ask_isr(1, [1, 2, 3], name="a", number=1)
    assert under_way(six) == []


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


@pytest.mark.parametrize(
    ("replicas", "where", "code"),
    [
        ([0, 9], ("t", 0), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ([], ("t", 0), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ([0, 0], ("t", 0), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ([0], ("t", 1), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        ([0], ("u", 0), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
    ],
)
def test_what_cannot_be_is_refused(six: Any, replicas: list[int], where: tuple[str, int], code: ErrorCode) -> None:
    before = len(six.log)
    assert move(six, replicas, where[1], where[0]).error_code == code
    assert len(six.log) == before


def test_the_number_of_replicas_is_kept_when_that_is_asked_for(six: Any) -> None:
    """KIP-860; a reassignment that is under way counts for what it will be."""
    assert move(six, [3, 4], resize=False).error_code == ErrorCode.INVALID_REPLICATION_FACTOR
    assert move(six, [3, 4, 5], resize=False).error_code == ErrorCode.NONE
    assert move(six, [0, 1, 3], resize=False).error_code == ErrorCode.NONE


def test_the_partitions_of_one_request_are_bounded(cluster_of: Callable[..., Any]) -> None:
    cluster = cluster_of(1, None, Limits(partitions_per_request=1))
    one = ReassignablePartition(partition_index=0, replicas=None)
    request = AlterPartitionReassignmentsRequest(topics=(ReassignableTopic(name="t", partitions=(one, one)),))
    with pytest.raises(Refused) as caught:
        cluster.controller.alter_reassignments(request)
    assert caught.value.code is ErrorCode.POLICY_VIOLATION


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
