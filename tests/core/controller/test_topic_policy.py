"""The rules for topics hold on every path that creates or changes a topic."""

import pytest

from odradek.core.config.topic_policy import MIN_FACTOR_RULE, MIN_ISR_RULE, NAME_RULE
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.controller.state.records import ConfigRecord
from odradek.core.errors import ErrorCode
from odradek.core.wire import configs, mirrors, placement, topics
from tests.support.exchanges import (
    alter,
    altering,
    batch,
    booted,
    create,
    creation,
    deletion,
    find,
    produced,
    production,
    request_metadata,
)
from tests.support.lab_cluster import LabCluster

MIN_ISR, PROTECTION = "min.insync.replicas", "deletion.protection"
RULES = {MIN_FACTOR_RULE: "3", MIN_ISR_RULE: "2", NAME_RULE: r"shop\..+"}


def new_topic(name, replicas, validate_only=False, **settings):
    """`replicas` is a replication factor, or the nodes of the only partition."""
    request = creation(name, **settings)
    request.validate_only = validate_only
    topic = request.topics[0]
    if isinstance(replicas, int):
        topic.replication_factor = replicas
    else:
        topic.num_partitions = topic.replication_factor = -1
        topic.assignments = (topics.CreatableReplicaAssignment(partition_index=0, broker_ids=replicas),)
    return request


def replacing(kind, name, settings):
    entries = tuple(configs.AlterConfigsRequestAlterableConfig(name=key, value=text) for key, text in settings.items())
    resource = configs.AlterConfigsRequestAlterConfigsResource(resource_type=kind, resource_name=name, configs=entries)
    return configs.AlterConfigsRequest(resources=(resource,))


def moving(name, *replicas):
    partition = placement.ReassignablePartition(partition_index=0, replicas=replicas)
    topic = placement.ReassignableTopic(name=name, partitions=(partition,))
    return placement.AlterPartitionReassignmentsRequest(topics=(topic,))


def growing(name):
    return topics.CreatePartitionsRequest(topics=(topics.CreatePartitionsTopic(name=name, count=2, assignments=None),))


def mirroring(name, factor):
    change = mirrors.MirrorChange(name=name, operation=mirrors.ATTACH, num_partitions=1, replication_factor=factor)
    return mirrors.AlterMirrorsRequest(topics=(change,))


def result_of(cluster, request):
    """Send a request with one entry to a node that must forward it."""
    response = cluster.request(next(node for node in cluster.labs if node != cluster.controller), request)
    (result,) = next(getattr(response, name) for name in ("topics", "responses", "results") if hasattr(response, name))
    return result.partitions[0] if hasattr(result, "partitions") else result


def ruled_cluster():
    """The topic `old` is older than the rules, and breaks them all.  `shop.a` follows them, and is protected. The
    defaults break the rules too."""
    cluster = LabCluster(3, default_replication_factor="1", min_insync_replicas="1")
    assert cluster.run(20_000, lambda: cluster.ready)
    for request in (
        new_topic("old", (1, 2)),
        altering(BROKER_RESOURCE, "", **RULES),
        new_topic("shop.a", 3, min_insync_replicas="2", deletion_protection="true"),
    ):
        assert result_of(cluster, request).error_code == 0
    return cluster


@pytest.fixture(scope="module")
def unchanged():
    return ruled_cluster()


def assert_breaks(result, rule):
    assert result.error_code == ErrorCode.POLICY_VIOLATION, result
    assert rule in result.error_message


@pytest.mark.parametrize(
    ("body", "rule"),
    [
        (new_topic("a.shop.b", 3, min_insync_replicas="2"), NAME_RULE),
        (new_topic("__mine", 3, min_insync_replicas="2"), NAME_RULE),
        (new_topic("shop.b", 2, min_insync_replicas="2"), MIN_FACTOR_RULE),
        (new_topic("shop.b", -1, min_insync_replicas="2"), MIN_FACTOR_RULE),
        (new_topic("shop.b", (1, 2), min_insync_replicas="2"), MIN_FACTOR_RULE),
        (new_topic("shop.b", 1, validate_only=True), MIN_FACTOR_RULE),
        (new_topic("shop.b", 3), MIN_ISR_RULE),
        (new_topic("shop.b", 3, min_insync_replicas=" +1"), MIN_ISR_RULE),
        (mirroring("b", 3), NAME_RULE),
        (mirroring("shop.b", 1), MIN_FACTOR_RULE),
        (growing("old"), MIN_FACTOR_RULE),
        (moving("shop.a", 1, 2), MIN_FACTOR_RULE),
        (moving("old", 1), MIN_FACTOR_RULE),
        (altering(TOPIC_RESOURCE, "shop.a", min_insync_replicas="1"), MIN_ISR_RULE),
        (altering(TOPIC_RESOURCE, "shop.a", min_insync_replicas=None), MIN_ISR_RULE),
        (altering(TOPIC_RESOURCE, "old", min_insync_replicas="1"), MIN_ISR_RULE),
        (replacing(TOPIC_RESOURCE, "shop.a", {"retention.ms": "5"}), MIN_ISR_RULE),
        (deletion("shop.a"), PROTECTION),
    ],
)
def test_a_request_that_breaks_a_rule_is_rejected_with_its_name_and_writes_nothing(unchanged, body, rule):
    log = unchanged.labs[unchanged.controller].node.broker.metadata.log
    end = log.end
    assert_breaks(result_of(unchanged, body), rule)
    assert log.end == end


def test_a_topic_that_is_older_than_the_rules_keeps_working_and_can_be_repaired():
    cluster = ruled_cluster()
    assert produced(cluster.request(1, production("old", batch(b"x")), 12)).error_code == 0
    for request in (
        altering(TOPIC_RESOURCE, "old", retention_ms="5"),
        moving("old", 2, 3),
        moving("old", 1, 2, 3),
        altering(TOPIC_RESOURCE, "old", min_insync_replicas="2"),
        growing("old"),
        deletion("old"),
    ):
        assert result_of(cluster, request).error_code == 0, request


def test_the_rules_hold_under_the_next_controller():
    cluster = ruled_cluster()
    cluster.kill(cluster.controller)
    assert cluster.run(20_000, lambda: cluster.controller)
    assert_breaks(result_of(cluster, new_topic("b", 1)), NAME_RULE)


@pytest.mark.parametrize("broker", ["", "0"])
@pytest.mark.parametrize("value", ["1", None])
def test_the_default_cannot_be_lowered_below_the_rule(broker, value):
    _, client = booted(config={MIN_ISR_RULE: "2"})
    assert alter(client, BROKER_RESOURCE, broker, min_insync_replicas="2").error_code == 0
    assert_breaks(alter(client, BROKER_RESOURCE, broker, min_insync_replicas=value), MIN_ISR_RULE)


def test_the_default_and_the_rule_can_be_lowered_together():
    _, client = booted(config={MIN_ISR_RULE: "2", MIN_ISR: "2"})
    assert alter(client, BROKER_RESOURCE, "", **{MIN_ISR_RULE: "1", MIN_ISR: "1"}).error_code == 0


def test_a_topic_needs_as_many_replicas_as_must_be_in_sync():
    _, client = booted(config={MIN_ISR_RULE: "2", MIN_ISR: "2"})
    assert_breaks(client.request(new_topic("t", 1)).topics[0], MIN_ISR_RULE)


def test_automatic_creation_is_rejected_and_the_rule_is_logged():
    lab, client = booted(config=RULES)
    assert request_metadata(client, "t", create_missing=True).topics[0].error_code == ErrorCode.POLICY_VIOLATION
    assert NAME_RULE in lab.notes[-1].fields["why"]


def test_internal_topics_are_exempt():
    lab, client = booted(config=RULES)
    find(client, "g")
    assert list(lab.node.broker.topics) == ["__consumer_offsets"]


def test_a_protected_topic_is_deleted_by_its_id_only_after_the_protection_is_turned_off():
    _, client = booted()
    topic_id = create(client, "t", deletion_protection="TRUE")
    request = topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name=None, topic_id=topic_id),))
    assert_breaks(client.request(request).responses[0], PROTECTION)
    client.request(replacing(TOPIC_RESOURCE, "t", {PROTECTION: "false"}))
    assert client.request(request).responses[0].error_code == 0


def test_replacing_all_settings_keeps_the_rules_and_the_protection():
    cluster = ruled_cluster()
    assert result_of(cluster, replacing(TOPIC_RESOURCE, "shop.a", {MIN_ISR: "3"})).error_code == 0
    assert result_of(cluster, replacing(BROKER_RESOURCE, "", {MIN_ISR: "2"})).error_code == 0
    assert_breaks(result_of(cluster, deletion("shop.a")), PROTECTION)
    assert_breaks(result_of(cluster, new_topic("b", 3)), NAME_RULE)


def test_a_pattern_may_limit_the_length_of_names():
    _, client = booted(config={NAME_RULE: "[a-zA-Z0-9._-]{1,248}"})
    assert_breaks(client.request(creation("x" * 249)).topics[0], NAME_RULE)


def test_an_invalid_pattern_that_an_earlier_release_stored_does_not_stop_the_node():
    lab, client = booted()
    stored = ConfigRecord(resource_type=BROKER_RESOURCE, resource_name="", name=NAME_RULE, value="(")
    lab.node.broker.metadata.controller.image.apply(stored)
    assert_breaks(client.request(creation("t")).topics[0], NAME_RULE)
