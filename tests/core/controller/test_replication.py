"""The replication factor and `min.insync.replicas` that a cluster derives where nobody has set them."""

import pytest

from odradek.core.config.derived import FACTOR, MIN_ISR, derived_factor
from odradek.core.config.topic_policy import MIN_ISR_RULE
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.controller.topics.describe import DEFAULT_CONFIG, DYNAMIC_DEFAULT_BROKER_CONFIG
from odradek.core.errors import ErrorCode
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from tests.core.controller.test_topic_policy import moving, new_topic, result_of
from tests.support.exchanges import altering, batch, produced, production
from tests.support.lab_cluster import LabCluster, with_dedicated_controller

DEFAULT = -1


def started(*given, **more):
    cluster = LabCluster(*given, **more)
    assert cluster.run(20_000, lambda: cluster.ready)
    return cluster


def broker(cluster, node):
    return cluster.labs[node].node.broker


def state(cluster, node=1):
    return broker(cluster, node).metadata.image.topics["t"].partitions[0]


def described(cluster, node, kind, name, setting):
    resource = DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=(setting,))
    (entry,) = cluster.request(node, DescribeConfigsRequest(resources=(resource,))).results[0].configs
    return entry.value, entry.config_source


def write(cluster, node):
    return produced(cluster.request(node, production("t", batch(b"record")), 9)).error_code


def with_brokers(count, replicas, of_controller=None, of_brokers=None):
    """Node 1 is the controller, so the quorum survives every broker. The topic "t" has these replicas."""
    cluster = with_dedicated_controller(count, of_controller or {}, of_brokers or {})
    assert cluster.request(2, new_topic("t", replicas)).topics[0].error_code == 0
    return cluster


def leave_leader_alone(cluster):
    for node in state(cluster).replicas[1:]:
        cluster.kill(node)
    assert cluster.run(30_000, lambda: state(cluster, 2).isr == (2,))


@pytest.mark.parametrize(
    ("machines", "voters", "offsets_factor", "factor"),
    [(1, 1, 1, 1), (1, 1, 3, 1), (2, 1, 3, 2), (2, 2, 3, 2), (1, 3, 3, 3), (1, 3, 1, 1), (3, 1, 1, 3), (7, 5, 5, 3)],
)
def test_the_factor_follows_the_machines_and_the_voters(machines, voters, offsets_factor, factor):
    assert derived_factor(machines, voters, offsets_factor) == factor


@pytest.mark.parametrize(("nodes", "min_isr"), [(1, "1"), (2, "1"), (3, "2")])
def test_derived_values_are_described_as_defaults_and_are_not_stored(nodes, min_isr):
    cluster = started(nodes)

    created = cluster.request(1, new_topic("t", DEFAULT)).topics[0]

    assert created.replication_factor == nodes
    listed = next(entry for entry in created.configs if entry.name == MIN_ISR)
    assert (listed.value, listed.config_source) == (min_isr, DEFAULT_CONFIG)
    for node in cluster.labs:
        assert described(cluster, node, TOPIC_RESOURCE, "t", MIN_ISR) == (min_isr, DEFAULT_CONFIG)
        assert described(cluster, node, BROKER_RESOURCE, str(node), MIN_ISR) == (min_isr, DEFAULT_CONFIG)
        assert described(cluster, node, BROKER_RESOURCE, str(node), FACTOR) == (str(nodes), DEFAULT_CONFIG)
    assert not any(MIN_ISR in stored for stored in broker(cluster, 1).metadata.image.configs.values())


def test_a_factor_that_is_set_stays():
    cluster = started(3, default_replication_factor="1")

    assert cluster.request(1, new_topic("t", DEFAULT)).topics[0].replication_factor == 1
    assert described(cluster, 1, TOPIC_RESOURCE, "t", MIN_ISR) == ("1", DEFAULT_CONFIG)


def test_a_forming_cluster_creates_no_topic_with_too_few_replicas():
    cluster = LabCluster(3)
    cluster.kill(3)
    assert cluster.run(20_000, lambda: cluster.ready)

    refused = cluster.request(1, new_topic("t", DEFAULT)).topics[0]
    assert refused.error_code == ErrorCode.INVALID_REPLICATION_FACTOR
    assert FACTOR in refused.error_message
    automatic = MetadataRequest(topics=(MetadataRequestTopic(name="t"),), allow_auto_topic_creation=True)
    assert cluster.request(1, automatic).topics[0].error_code == ErrorCode.LEADER_NOT_AVAILABLE

    cluster.up(3)
    assert cluster.run(20_000, lambda: cluster.ready)
    assert cluster.request(1, new_topic("t", DEFAULT)).topics[0].replication_factor == 3


@pytest.mark.parametrize(
    ("replicas", "code", "eligible"), [((2, 3, 4), ErrorCode.NOT_ENOUGH_REPLICAS, 1), ((2, 3), ErrorCode.NONE, 0)]
)
def test_a_leader_alone_refuses_writes_only_from_three_replicas_on(replicas, code, eligible):
    cluster = with_brokers(3, replicas)

    leave_leader_alone(cluster)

    assert write(cluster, 2) == code
    assert len(state(cluster).elr) == eligible


def test_a_default_of_1_that_is_set_later_takes_effect_at_once():
    cluster = with_brokers(3, (2, 3, 4))
    leave_leader_alone(cluster)

    assert cluster.request(2, altering(BROKER_RESOURCE, "", min_insync_replicas="1")).responses[0].error_code == 0

    assert write(cluster, 2) == ErrorCode.NONE
    assert state(cluster).elr == ()


def test_a_growing_partition_takes_writes_and_gets_its_minimum_with_the_response_that_completes_it():
    cluster = with_brokers(3, (2,))
    cluster.cut = {(3, 2), (4, 2)}
    assert result_of(cluster, moving("t", 2, 3, 4)).error_code == 0
    assert cluster.run(5_000, lambda: state(cluster, 2).adding == (3, 4))
    assert write(cluster, 2) == ErrorCode.NONE

    leader = broker(cluster, 2).topics["t"].leaders[0]
    minimums = {}
    cluster.cut = set()

    def is_complete():
        minimums[len(leader.isr)] = leader.min_isr
        return len(leader.isr) == 3

    assert cluster.run(60_000, is_complete)
    assert minimums == {size: 2 if size == 3 else 1 for size in minimums}


@pytest.mark.parametrize(("of_controller", "of_brokers"), [({MIN_ISR: "1"}, {}), ({}, {MIN_ISR: "1"})])
def test_a_minimum_in_the_file_of_the_controller_or_of_all_brokers_holds(of_controller, of_brokers):
    cluster = with_brokers(3, (2, 3, 4), of_controller, of_brokers)

    leave_leader_alone(cluster)

    assert write(cluster, 2) == ErrorCode.NONE
    assert state(cluster).elr == ()


def test_the_file_of_one_broker_changes_nothing_until_all_have_the_setting():
    cluster = with_brokers(3, (2, 3, 4))

    for node in (2, 3, 4):
        assert described(cluster, 2, TOPIC_RESOURCE, "t", MIN_ISR) == ("2", DEFAULT_CONFIG)
        assert broker(cluster, state(cluster).leader).topics["t"].leaders[0].min_isr == 2
        cluster.kill(node)
        cluster.node_settings[node] = {MIN_ISR: "3"}
        cluster.up(node)
        assert cluster.run(30_000, lambda: cluster.ready and len(state(cluster).isr) == 3)
        cluster.run(1_000)

    assert described(cluster, 2, TOPIC_RESOURCE, "t", MIN_ISR) == ("3", DYNAMIC_DEFAULT_BROKER_CONFIG)
    assert broker(cluster, state(cluster).leader).topics["t"].leaders[0].min_isr == 3


def test_a_derived_minimum_meets_the_rule_for_topics_and_cannot_be_lowered_against_it():
    cluster = with_brokers(3, DEFAULT, {MIN_ISR_RULE: "2"})

    for request in (moving("t", 2, 3), altering(BROKER_RESOURCE, "", min_insync_replicas="1"), new_topic("u", 2)):
        assert result_of(cluster, request).error_code == ErrorCode.POLICY_VIOLATION
