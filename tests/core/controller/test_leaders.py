"""ElectLeaders, and the balance of leaders."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.wire.placement import ElectLeadersRequest, TopicPartitions

PREFERRED, UNCLEAN = 0, 1


@pytest.fixture
def three(cluster_of: Callable[..., Any]) -> Any:
    made = cluster_of(3)
    made.part = made.topic([0, 1], [1, 2], min_insync_replicas="2", durability="replicated")
    return made


def elect(cluster: Any, kind: int, *wanted: tuple[str, int] | None) -> Any:
    """Ask for elections, of all partitions if there are none; what came of each."""
    topics = tuple(
        TopicPartitions(topic=partition[0], partitions=(partition[1],)) for partition in wanted if partition is not None
    )
    request = ElectLeadersRequest(election_type=kind, topic_partitions=topics if wanted else None)
    results = cluster.commit(cluster.controller.elect_leaders(request)).replica_election_results
    return [
        (result.topic, part.partition_id, part.error_code) for result in results for part in result.partition_result
    ]


def test_an_unclean_election_on_request_may_lose_records(three: Any) -> None:
    """KIP-460."""
    assert elect(three, UNCLEAN, ("t", 0)) == [("t", 0, ErrorCode.ELECTION_NOT_NEEDED)]
    three.ask_isr(0, [0])
    three.join(1)
    three.fence(0)
    assert (three.part(0).leader, three.part(0).elr) == (-1, (0,))
    assert elect(three, PREFERRED, ("t", 0)) == [("t", 0, ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE)]
    assert elect(three, UNCLEAN, ("t", 0)) == [("t", 0, ErrorCode.NONE)]
    assert (three.part(0).leader, three.part(0).isr, three.part(0).recovering) == (1, (1,), True)
    three.fence(1)
    assert elect(three, UNCLEAN, ("t", 0)) == [("t", 0, ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE)]


def test_balancing_finds_a_leader_once_records_may_be_lost(three: Any) -> None:
    three.join(2, caught_up=False)
    three.fence(1)
    three.fence(2)
    three.beat(2)
    assert three.part(1).leader == -1
    assert three.controller.balance_leaders().records == ()
    three.image.configs[2, "t"]["unclean.leader.election.enable"] = "true"
    three.commit(three.controller.balance_leaders(preferred=False))
    assert three.part(1).leader == 2


def test_an_election_that_only_completes_a_reassignment_is_no_success(three: Any) -> None:
    """An unclean election has made the added replica the leader, and the preferred one is not in sync."""
    partitions = three.image.topics["t"].partitions
    partitions[0] = partitions[0]._replace(replicas=(0, 2, 1), isr=(2,), leader=2, adding=(2,), removing=(1,))

    assert elect(three, PREFERRED, ("t", 0)) == [("t", 0, ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE)]
    assert (three.part(0).leader, three.part(0).replicas) == (2, (0, 2))


def test_the_election_of_a_stalled_preferred_replica_fails_and_elects_no_other(cluster_of: Callable[..., Any]) -> None:
    cluster = cluster_of(3)
    part = cluster.topic([0, 1, 2])
    cluster.ask_isr(0, [0, 1, 2], successor=2)
    cluster.controller.stalled_leaders = frozenset({0})

    assert elect(cluster, PREFERRED, ("t", 0)) == [("t", 0, ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE)]
    assert part(0).leader == 2
