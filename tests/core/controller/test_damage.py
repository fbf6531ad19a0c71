"""AssignReplicasToDirs: a replica whose log is lost is no longer eligible, unless it is the only one."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.controller.brokers.damage import LOST_DIRECTORY
from odradek.core.controller.state.image import NO_LEADER
from odradek.core.errors import ErrorCode, Refused
from odradek.core.wire.log_dirs import (
    AssignReplicasToDirsRequest,
    AssignReplicasToDirsRequestDirectoryData,
    AssignReplicasToDirsRequestPartitionData,
    AssignReplicasToDirsRequestTopicData,
)


@pytest.fixture
def two(cluster_of: Callable[..., Any]) -> Any:
    made = cluster_of(2)
    made.part = made.topic([0, 1], min_insync_replicas="2")
    return made


def lose(
    cluster: Any, node: int, number: int = 0, directory: bytes = LOST_DIRECTORY, epoch: int | None = None
) -> ErrorCode:
    """A broker tells where its replica is; the outcome for the partition."""
    part = AssignReplicasToDirsRequestPartitionData(partition_index=number)
    topic = AssignReplicasToDirsRequestTopicData(topic_id=cluster.image.topics["t"].topic_id, partitions=(part,))
    request = AssignReplicasToDirsRequest(
        broker_id=node,
        broker_epoch=cluster.image.brokers[node].epoch if epoch is None else epoch,
        directories=(AssignReplicasToDirsRequestDirectoryData(id=directory, topics=(topic,)),),
    )
    answer = cluster.commit(cluster.controller.assign_directories(request))
    return ErrorCode(answer.directories[0].topics[0].partitions[0].error_code)


def test_a_replica_that_lost_its_log_is_not_eligible_any_more(two: Any) -> None:
    two.ask_isr(0, [0])
    assert (two.part(0).isr, two.part(0).elr) == ((0,), (1,))

    assert lose(two, 1) is ErrorCode.NONE

    assert (two.part(0).leader, two.part(0).isr, two.part(0).elr) == (0, (0,), ())


def test_a_leader_that_lost_its_log_gives_way_to_one_that_is_eligible(two: Any) -> None:
    two.ask_isr(0, [0])
    lose(two, 0)
    assert (two.part(0).leader, two.part(0).isr, two.part(0).elr) == (1, (1,), ())


def test_it_gives_way_also_to_one_that_is_away(two: Any) -> None:
    two.fence(1)
    lose(two, 0)
    assert (two.part(0).leader, two.part(0).isr, two.part(0).elr) == (NO_LEADER, (), (1,))
    two.beat(1)
    assert two.part(0).leader == 1


def test_the_last_that_is_eligible_stays(two: Any) -> None:
    two.ask_isr(0, [0])
    lose(two, 1)
    before = len(two.log)
    assert lose(two, 0) is ErrorCode.NONE
    assert (two.part(0).isr, len(two.log)) == ((0,), before)


def test_what_is_not_known_is_refused(two: Any) -> None:
    assert lose(two, 1, number=1) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    with pytest.raises(Refused, match="Expected broker epoch"):
        lose(two, 1, epoch=99)
