"""What the controller decides about topics."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.config.topic import DEAD_LETTER_TARGET, TOPIC
from odradek.core.config.values import parse_broker
from odradek.core.controller.state import level
from odradek.core.controller.state.era import Era
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.wire.topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreatePartitionsAssignment,
    CreatePartitionsTopic,
    DeleteTopicState,
)


def topic(name: str = "t", partitions: int = -1, factor: int = -1, **configs: str | None) -> CreatableTopic:
    return CreatableTopic(
        name=name,
        num_partitions=partitions,
        replication_factor=factor,
        configs=tuple(CreatableTopicConfig(name=key.replace("_", "."), value=value) for key, value in configs.items()),
    )


def assignment(*replicas: tuple[int, ...], name: str = "t") -> CreatableTopic:
    made = topic(name)
    made.assignments = tuple(
        CreatableReplicaAssignment(partition_index=number, broker_ids=assigned)
        for number, assigned in enumerate(replicas)
    )
    return made


def outcome(cluster: Any, *wanted: CreatableTopic) -> tuple[ErrorCode, str | None]:
    """The one result of a request that must leave no record behind."""
    decision = cluster.controller.create_topics(wanted)
    assert decision.records == ()
    (result,) = decision.reply
    return ErrorCode(result.error_code), result.error_message


# Create --------------------------------------------------------------------------------------------------------------


def test_the_answer_shows_all_settings_and_where_they_come_from(cluster: Any) -> None:
    cluster.image.features[level.FEATURE] = level.NEWEST
    (result,) = cluster.commit(cluster.controller.create_topics([topic(retention_ms="7")]))
    shown = {
        config.name: (config.value, config.config_source, config.read_only, config.is_sensitive)
        for config in result.configs
    }
    assert sorted(shown) == sorted([*TOPIC, DEAD_LETTER_TARGET.name])
    assert shown["retention.ms"] == ("7", 1, False, False)
    assert shown["segment.bytes"] == ("1073741824", 5, False, False)


def test_overrides_are_kept_with_the_topic(cluster: Any) -> None:
    cluster.commit(cluster.controller.create_topics([topic(retention_ms="7", cleanup_policy="delete")]))
    assert cluster.image.settings(2, "t") == {"retention.ms": "7", "cleanup.policy": "delete"}
    assert cluster.controller.topic_config("t").retention_ms == 7


def test_a_topic_that_exists_is_refused(cluster: Any) -> None:
    cluster.commit(cluster.controller.create_topics([topic()]))
    assert outcome(cluster, topic()) == (ErrorCode.TOPIC_ALREADY_EXISTS, "Topic 't' already exists.")


def test_names_that_metrics_cannot_tell_apart_collide(cluster: Any) -> None:
    cluster.commit(cluster.controller.create_topics([topic("a.b")]))
    assert outcome(cluster, topic("a_b")) == (
        ErrorCode.INVALID_TOPIC_EXCEPTION,
        "Topic 'a_b' collides with existing topic: a.b",
    )
    cluster.commit(cluster.controller.delete_topics([DeleteTopicState(name="a.b")]))
    assert cluster.commit(cluster.controller.create_topics([topic("a_b")]))[0].error_code == 0


@pytest.mark.parametrize("partitions", [0, -2, -(2**31)])
def test_a_number_of_partitions_below_one_is_refused(cluster: Any, partitions: int) -> None:
    assert outcome(cluster, topic(partitions=partitions)) == (
        ErrorCode.INVALID_PARTITIONS,
        "Number of partitions was set to an invalid non-positive value.",
    )


@pytest.mark.parametrize("factor", [0, -2])
def test_a_replication_factor_below_one_is_refused(cluster: Any, factor: int) -> None:
    assert outcome(cluster, topic(factor=factor)) == (
        ErrorCode.INVALID_REPLICATION_FACTOR,
        "Replication factor must be larger than 0, or -1 to use the default value.",
    )


def test_more_replicas_than_brokers_are_refused(cluster: Any) -> None:
    code, message = outcome(cluster, topic(factor=3))
    assert code is ErrorCode.INVALID_REPLICATION_FACTOR
    assert message is not None and message.startswith("Unable to replicate the partition 3 time(s): ")


def test_an_assignment_with_a_number_of_partitions_or_replicas_is_refused(cluster: Any) -> None:
    counted, replicated = assignment((0,)), assignment((0,))
    counted.num_partitions = 1
    replicated.replication_factor = 1
    assert outcome(cluster, counted)[0] is ErrorCode.INVALID_REQUEST
    assert outcome(cluster, replicated)[0] is ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize(
    ("configs", "words"),
    [
        ({"retention_ms": "soon"}, "retention.ms"),
        ({"no_such": "1"}, "Unknown topic config name: no.such"),
        ({"retention_ms": None}, "Null value not supported for topic configs: retention.ms"),
        ({"cleanup_policy": "shrink"}, "cleanup.policy"),
        ({"remote_storage_enable": "true"}, "Tiered Storage functionality is disabled in the broker"),
    ],
)
def test_a_setting_that_cannot_be_is_refused_by_name(cluster: Any, configs: dict[str, Any], words: str) -> None:
    code, message = outcome(cluster, topic(**configs))
    assert code is ErrorCode.INVALID_CONFIG
    assert message is not None and words in message


def test_a_request_and_the_cluster_hold_a_bounded_number_of_partitions(cluster_of: Callable[..., Any]) -> None:
    cluster = cluster_of(1, None, Limits(partitions_max=5, partitions_per_request=3))
    assert outcome(cluster, topic(partitions=4))[0] is ErrorCode.POLICY_VIOLATION
    assert outcome(cluster, topic(partitions=2**31 - 1))[0] is ErrorCode.POLICY_VIOLATION
    results = cluster.commit(cluster.controller.create_topics([topic("a", 2), topic("b", 2), topic("c", 1)]))
    assert [result.error_code for result in results] == [0, ErrorCode.POLICY_VIOLATION, 0]
    assert outcome(cluster, topic("d", 3))[0] is ErrorCode.POLICY_VIOLATION
    assert cluster.commit(cluster.controller.create_topics([topic("d", 2)]))[0].error_code == 0
    assert cluster.image.partition_count == 5


def test_the_offsets_topic_is_compacted_durable_and_has_settings_of_its_own(cluster_of: Callable[..., Any]) -> None:
    broker = {"offsets.topic.num.partitions": "7", "offsets.topic.segment.bytes": "2048", "durability": "replicated"}
    cluster = cluster_of(1, parse_broker(broker))
    cluster.create("__consumer_offsets")
    config = cluster.controller.topic_config("__consumer_offsets")
    assert len(cluster.image.topics["__consumer_offsets"].partitions) == 7
    assert (config.cleanup_policy, config.durability, config.segment_bytes) == (("compact",), "sync", 2048)
    assert (config.compression_type, config.retention_ms) == ("producer", 604_800_000)


# Delete --------------------------------------------------------------------------------------------------------------


def deleted(cluster: Any, *wanted: DeleteTopicState) -> list[ErrorCode]:
    return [ErrorCode(result.error_code) for result in cluster.commit(cluster.controller.delete_topics(wanted))]


def test_a_topic_is_deleted_by_name_or_by_id(cluster: Any) -> None:
    _, second = cluster.commit(cluster.controller.create_topics([topic("a", retention_ms="1"), topic("b")]))
    results = cluster.commit(
        cluster.controller.delete_topics([DeleteTopicState(name="a"), DeleteTopicState(topic_id=second.topic_id)])
    )
    assert [(result.name, result.error_code) for result in results] == [("a", 0), ("b", 0)]
    assert cluster.image.topics == {}
    assert cluster.image.configs == {}
    assert cluster.image.partition_count == 0


def test_a_topic_that_is_to_be_deleted_twice_is_not_deleted(cluster: Any) -> None:
    cluster.commit(cluster.controller.create_topics([topic("a")]))
    assert deleted(cluster, DeleteTopicState(name="a"), DeleteTopicState(name="a")) == [ErrorCode.INVALID_REQUEST]
    assert "a" in cluster.image.topics


def test_a_topic_that_is_named_by_name_and_by_id_is_deleted_once(cluster: Any) -> None:
    (made,) = cluster.commit(cluster.controller.create_topics([topic("a")]))
    results = deleted(cluster, DeleteTopicState(name="a"), DeleteTopicState(topic_id=made.topic_id))
    assert results == [ErrorCode.NONE, ErrorCode.INVALID_REQUEST]


def test_a_name_that_was_deleted_comes_back_with_another_id(cluster: Any) -> None:
    (first,) = cluster.commit(cluster.controller.create_topics([topic("a")]))
    deleted(cluster, DeleteTopicState(name="a"))
    (second,) = cluster.commit(cluster.controller.create_topics([topic("a")]))
    assert first.topic_id != second.topic_id


# More partitions -----------------------------------------------------------------------------------------------------


def more(cluster: Any, *wanted: CreatePartitionsTopic, validate_only: bool = False) -> list[ErrorCode]:
    return [
        ErrorCode(result.error_code)
        for result in cluster.commit(cluster.controller.create_partitions(wanted, validate_only))
    ]


@pytest.mark.parametrize(("era", "unclean_epoch", "first_epoch"), [(1, -1, 0), (0, 7, 0), (1, 100_007, 100_007)])
def test_an_added_partition_repeats_no_epoch_of_a_lost_quorum(cluster, era, unclean_epoch, first_epoch) -> None:
    cluster.commit(cluster.controller.create_topics([topic(partitions=1)]))
    cluster.controller.image.era = Era(number=era)
    partitions = cluster.controller.image.topics["t"].partitions
    partitions[0] = partitions[0]._replace(leader_epoch=unclean_epoch + 1, unclean_epoch=unclean_epoch)

    (added,) = cluster.controller.create_partitions(
        [CreatePartitionsTopic(name="t", count=2, assignments=None)]
    ).records

    assert (added.leader_epoch, added.partition_epoch) == (first_epoch, first_epoch)


@pytest.mark.parametrize(
    ("count", "sentence"),
    [
        (1, "The topic t currently has 2 partition(s); 1 would not be an increase."),
        (-1, "The topic t currently has 2 partition(s); -1 would not be an increase."),
        (2, "Topic already has 2 partition(s)."),
    ],
)
def test_a_topic_does_not_shrink(cluster: Any, count: int, sentence: str) -> None:
    cluster.commit(cluster.controller.create_topics([topic(partitions=2)]))
    decision = cluster.controller.create_partitions([CreatePartitionsTopic(name="t", count=count, assignments=None)])
    assert decision.records == ()
    (result,) = decision.reply
    assert (result.error_code, result.error_message) == (ErrorCode.INVALID_PARTITIONS, sentence)


def test_new_partitions_can_be_assigned(cluster_of: Callable[..., Any]) -> None:
    cluster = cluster_of(2)
    cluster.commit(cluster.controller.create_topics([topic(partitions=1, factor=1)]))

    def wanted(*replicas: tuple[int, ...]) -> CreatePartitionsTopic:
        given = tuple(CreatePartitionsAssignment(broker_ids=replica) for replica in replicas)
        return CreatePartitionsTopic(name="t", count=3, assignments=given)

    assert more(cluster, wanted((1,))) == [ErrorCode.INVALID_REPLICA_ASSIGNMENT]
    assert more(cluster, wanted((1,), (0, 1))) == [ErrorCode.INVALID_REPLICA_ASSIGNMENT]
    assert more(cluster, wanted((1,), (9,))) == [ErrorCode.INVALID_REPLICA_ASSIGNMENT]
    assert more(cluster, wanted((1,), (0,))) == [ErrorCode.NONE]
    assert [partition.leader for partition in cluster.image.topics["t"].partitions[1:]] == [1, 0]


def test_growth_is_bounded(cluster_of: Callable[..., Any]) -> None:
    cluster = cluster_of(1, None, Limits(partitions_max=100, partitions_per_request=3))
    cluster.commit(cluster.controller.create_topics([topic()]))
    assert more(cluster, CreatePartitionsTopic(name="t", count=2**31 - 1, assignments=None)) == [
        ErrorCode.POLICY_VIOLATION
    ]
