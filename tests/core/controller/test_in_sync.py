"""AlterPartition: what a leader may ask for, and when it is too late."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.wire.placement import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
)


@pytest.fixture
def three(cluster_of: Callable[..., Any]) -> Any:
    made = cluster_of(3)
    made.part = made.topic([0, 1, 2], min_insync_replicas="2")
    return made


def test_asking_for_what_is_there_changes_nothing(three: Any) -> None:
    before = len(three.log)
    answer = three.ask_isr(0, [0, 1, 2])
    assert (answer.error_code, answer.partition_epoch, len(three.log)) == (ErrorCode.NONE, 0, before)


def test_a_leader_whose_log_is_damaged_is_replaced(three: Any) -> None:
    assert three.ask_isr(0, [1, 2]).error_code == ErrorCode.NEW_LEADER_ELECTED
    assert (three.part(0).leader, three.part(0).isr, three.part(0).elr) == (1, (1, 2), ())
    three.ask_isr(1, [1])
    assert three.part(0).elr == (2,)
    assert three.ask_isr(1, []).error_code == ErrorCode.NEW_LEADER_ELECTED
    assert (three.part(0).leader, three.part(0).isr, three.part(0).elr) == (2, (2,), ())


def test_a_leader_that_recovered_says_so_with_its_next_isr(cluster_of: Callable[..., Any]) -> None:
    cluster = cluster_of(2)
    part = cluster.topic([0, 1], durability="replicated")
    cluster.ask_isr(0, [0])
    cluster.join(0)
    assert part(0).recovering
    assert cluster.ask_isr(0, [0, 1], leader_recovery_state=1).error_code == ErrorCode.INVALID_REQUEST
    assert cluster.ask_isr(0, [0, 1]).error_code == ErrorCode.NONE
    assert (part(0).recovering, part(0).isr) == (False, (0, 1))


def test_a_partition_that_is_named_twice_is_changed_once(three: Any) -> None:
    one = AlterPartitionRequestPartitionData(
        partition_index=0, leader_epoch=0, partition_epoch=0, new_isr=(0, 1), leader_recovery_state=0
    )
    topic = AlterPartitionRequestTopicData(topic_id=three.image.topics["t"].topic_id, partitions=(one, one))
    gone = AlterPartitionRequestTopicData(topic_id=bytes(15) + b"x", partitions=(one,))
    request = AlterPartitionRequest(broker_id=0, broker_epoch=1, topics=(topic, gone))
    answer = three.commit(three.controller.alter_partitions(request))
    assert [part.error_code for topic in answer.topics for part in topic.partitions] == [
        ErrorCode.NONE,
        ErrorCode.INVALID_UPDATE_VERSION,
        ErrorCode.UNKNOWN_TOPIC_ID,
    ]
    assert three.part(0).partition_epoch == 1


@pytest.mark.parametrize(("stalled", "leader"), [(1, 2), (2, 0)])
def test_a_hand_over_to_a_stalled_broker_is_refused_with_a_new_epoch(three: Any, stalled: int, leader: int) -> None:
    """Without that epoch, the leader would repeat its request and defer acknowledgements for as long as the stall."""
    three.controller.stalled_leaders = frozenset({stalled})

    three.ask_isr(0, [0, 1, 2], successor=2)

    assert (three.part(0).leader, three.part(0).partition_epoch) == (leader, 1)
