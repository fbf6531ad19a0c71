"""Brokers that register, leave and return, and what happens to their partitions."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.controller.state import level
from odradek.core.controller.state.records import FeatureLevelRecord, decode, encode
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId
from odradek.core.wire.brokers import BrokerRegistrationRequestFeature

REPLICATED = {"durability": "replicated", "min_insync_replicas": "2"}


@pytest.fixture
def three(cluster_of: Callable[..., Any]) -> Any:
    return cluster_of(3)


# Registering -------------------------------------------------------------------------------------------------------


def test_a_process_that_registers_again_keeps_its_epoch_and_its_partitions(three: Any) -> None:
    epoch = three.image.brokers[1].epoch
    incarnation = three.image.brokers[1].incarnation
    part = three.topic([1, 0])
    assert three.join(1, caught_up=False, incarnation_id=incarnation, rack="r") == epoch
    assert (three.image.brokers[1].rack, three.image.brokers[1].fenced) == ("r", False)
    assert (part(0).leader, part(0).leader_epoch) == (1, 0)


@pytest.mark.parametrize(
    ("request_", "code", "words"),
    [
        ({"cluster_id": "b"}, ErrorCode.INCONSISTENT_CLUSTER_ID, "Expected cluster ID a-cluster, but got cluster ID b"),
        ({"listeners": ()}, ErrorCode.INVALID_REGISTRATION, "no endpoint"),
        ({"log_dirs": ()}, ErrorCode.INVALID_REGISTRATION, "No directories"),
        ({"log_dirs": (bytes(15) + b"\x02",)}, ErrorCode.INVALID_REGISTRATION, "Reserved"),
        ({"log_dirs": (bytes([7] * 16),) * 2}, ErrorCode.INVALID_REGISTRATION, "Duplicate"),
        ({"log_dirs": (bytes([1] * 16),)}, ErrorCode.INVALID_REGISTRATION, "Broker 0 is already registered"),
        ({"features": ()}, ErrorCode.UNSUPPORTED_VERSION, "finalized version 7 of metadata.version"),
    ],
)
def test_a_registration_that_does_not_fit_is_refused(three: Any, request_: Any, code: ErrorCode, words: str) -> None:
    three.image.apply(FeatureLevelRecord(name="metadata.version", feature_level=7))
    ranges = (("metadata.version", 1, 7), (level.FEATURE, level.OLDEST, level.NEWEST))
    features = tuple(
        BrokerRegistrationRequestFeature(name=name, min_supported_version=low, max_supported_version=high)
        for name, low, high in ranges
    )
    with pytest.raises(Refused, match=words) as caught:
        three.join(3, **({"features": features} | request_))
    assert caught.value.code is code
    three.join(3, features=features)
    assert three.image.brokers[3].features == ranges


# Coming back -------------------------------------------------------------------------------------------------------


def test_a_restarted_broker_leads_no_more(three: Any) -> None:
    """KAFKA-18106: inside of its session, too."""
    part = three.topic([1, 0, 2], min_insync_replicas="2")
    three.join(1, caught_up=False)
    assert (part(0).leader, part(0).leader_epoch, part(0).isr, part(0).elr) == (0, 1, (0, 2), ())


@pytest.mark.parametrize("from_snapshot", [False, True])
@pytest.mark.parametrize(("was_unfenced", "elr"), [(False, (1,)), (True, ())])
def test_an_older_previous_epoch_counts_only_if_the_broker_has_not_served_since(
    three, was_unfenced, elr, from_snapshot
):
    part = three.topic([1, 0], **REPLICATED)
    served = three.image.brokers[1].epoch
    three.join(1, clean=True, caught_up=False)
    if was_unfenced:
        three.beat(1)
    if from_snapshot:
        snapshot = [encode(record) for record in three.image.records()]
        three.image.clear()
        for data in snapshot:
            three.image.apply(decode(data))

    three.join(1, caught_up=False, previous_broker_epoch=served)

    assert part(0).elr == elr


def test_a_broker_that_crashed_is_no_longer_eligible_where_it_was(three: Any) -> None:
    part = three.topic([1, 0], **REPLICATED)
    three.fence(1)
    assert part(0).elr == (1,)
    three.join(1, caught_up=False)
    assert part(0).elr == ()


def test_an_empty_disk_has_nothing(three: Any) -> None:
    part = three.topic([1, 0], min_insync_replicas="2", durability="sync")
    three.join(1, caught_up=False, log_dirs=(bytes([9] * 16),))
    assert (part(0).isr, part(0).elr) == ((0,), ())


def test_where_the_last_leader_has_another_disk_any_other_replica_leads(three: Any) -> None:
    part, alone = three.topic([1, 0]), three.topic([1], name="u")
    three.fence(0)
    three.fence(1)
    assert (part(0).leader, part(0).elr, part(0).last_known_elr) == (-1, (1,), (1,))

    three.join(1, caught_up=False, log_dirs=(bytes([9] * 16),))
    three.beat(1)
    assert (part(0).leader, part(0).elr, part(0).last_known_elr) == (-1, (), (0,))
    assert (alone(0).leader, alone(0).recovering) == (1, True)

    three.beat(0)
    assert (part(0).leader, part(0).isr, part(0).recovering) == (0, (0,), True)


# A node of its own -------------------------------------------------------------------------------------------------


def test_a_node_of_its_own_is_back_with_one_decision(cluster: Any) -> None:
    part = cluster.topic([0], [0])
    before = len(cluster.log)
    epoch = cluster.join(0)
    assert [type(record).__name__ for record in cluster.log[before:]] == ["PartitionChangeRecord"] * 2 + [
        "RegisterBrokerRecord"
    ]
    assert (part(1).leader, part(1).leader_epoch, part(1).partition_epoch, part(1).isr) == (0, 1, 1, (0,))
    assert cluster.image.brokers[0].epoch == epoch
    assert cluster.image.live_brokers() == [0]


def test_a_node_of_its_own_that_stopped_cleanly_goes_on_as_it_was(cluster: Any) -> None:
    part = cluster.topic([0])
    before = len(cluster.log)
    cluster.join(0, clean=True)
    assert len(cluster.log) == before + 1
    assert (part(0).leader, part(0).leader_epoch, part(0).partition_epoch) == (0, 0, 0)


def test_a_node_of_its_own_that_may_have_lost_something_says_so(cluster: Any) -> None:
    part = cluster.topic([0], durability="replicated")
    cluster.join(0)
    assert (part(0).leader, part(0).isr, part(0).recovering, part(0).last_known_elr) == (0, (0,), True, ())


# Leaving -----------------------------------------------------------------------------------------------------------


def test_an_expired_session_fences_only_its_own_process(three: Any) -> None:
    old = three.image.brokers[1].epoch
    three.join(1)
    for epoch in (old, three.image.brokers[1].epoch, three.image.brokers[1].epoch):
        decision = three.controller.fence(NodeId(1), epoch)
        assert decision.reply is (epoch != old and not three.image.brokers[1].fenced)
        three.commit(decision)
    assert three.controller.fence(NodeId(7), 1).records == ()


def test_the_last_broker_can_stop_and_leads_again_when_it_is_back(cluster: Any) -> None:
    part = cluster.topic([0])
    cluster.beat(0, want_shut_down=True)
    assert (part(0).leader, part(0).elr) == (-1, (0,))
    assert cluster.beat(0, want_shut_down=True, new_leaders_known=True).should_shut_down
    cluster.join(0, clean=True)
    assert (part(0).leader, part(0).isr, part(0).elr, part(0).recovering) == (0, (0,), (), False)
