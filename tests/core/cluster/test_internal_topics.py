"""The replicas of the coordinators' topics: what is wanted, and which node's file decides it."""

import pytest

from odradek.core.cluster.internal_topics import ReplicaShortfall, shortfalls
from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.controller.state.names import OFFSETS_TOPIC as OFFSETS
from odradek.core.controller.state.names import TRANSACTIONS_TOPIC as STATE
from odradek.core.wire.configs import AlterConfigsRequest, AlterConfigsRequestAlterConfigsResource
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from tests.support.exchanges import coordinating
from tests.support.lab_cluster import with_dedicated_controller

FACTOR = "offsets.topic.replication.factor"


@pytest.mark.parametrize(
    ("settings", "brokers", "wanted"),
    [
        ({}, 5, [(OFFSETS, 1, 3), (STATE, 2, 3)]),
        ({}, 2, [(OFFSETS, 1, 2)]),
        ({}, 1, []),
        ({FACTOR: "1"}, 5, []),
        ({FACTOR: "1", "transaction.state.log.replication.factor": " 4"}, 5, [(STATE, 2, 4)]),
    ],
)
def test_a_shortfall_is_what_the_settings_want_and_the_brokers_allow(
    settings: dict, brokers: int, wanted: list
) -> None:
    assert shortfalls({OFFSETS: [3, 1, 3], STATE: [2], "other": [1]}, settings, brokers) == wanted


def test_a_topic_that_does_not_exist_lacks_nothing() -> None:
    assert shortfalls({}, {}, 3) == []
    assert ReplicaShortfall(OFFSETS, 1, 3).command == "odradek topic alter __consumer_offsets --replicas 3"


OF_BROKERS = {
    "offsets.topic.num.partitions": "4",
    FACTOR: "2",
    "offsets.topic.segment.bytes": "2000000",
    "transaction.state.log.num.partitions": "5",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "3",
    "num.partitions": "2",
    "default.replication.factor": "3",
}
FEW = {"offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2"}


@pytest.mark.parametrize(
    ("count", "controller", "broker", "shapes", "min_isr"),
    [
        (3, {}, OF_BROKERS, [(4, 2), (5, 3), (2, 3)], "3"),
        (3, OF_BROKERS, FEW, [(2, 3), (2, 3), (2, 3)], "2"),
        (3, {}, FEW, [(2, 3), (2, 3), (1, 3)], "2"),
        (1, {}, FEW, [(2, 1), (2, 1), (1, 1)], "1"),
    ],
)
def test_the_broker_that_is_asked_decides_the_topics_that_it_creates(
    count: int, controller: dict, broker: dict, shapes: list, min_isr: str
) -> None:
    cluster = with_dedicated_controller(count, controller, broker)
    for key_type in (0, 1):
        cluster.request(2, coordinating("x", 6, key_type))
    cluster.request(2, MetadataRequest(topics=(MetadataRequestTopic(name="events"),), allow_auto_topic_creation=True))

    image = cluster.labs[1].node.broker.metadata.image
    made = [image.topics[name].partitions for name in (OFFSETS, STATE, "events")]
    assert [(len(topic), len(topic[0].replicas)) for topic in made] == shapes
    assert image.settings(TOPIC_RESOURCE, STATE)["min.insync.replicas"] == min_isr
    segment_bytes = image.settings(TOPIC_RESOURCE, OFFSETS)["segment.bytes"]
    assert segment_bytes == broker.get("offsets.topic.segment.bytes", "104857600")


def test_settings_that_are_reset_follow_the_replicas_of_the_topic_and_not_the_controllers_default() -> None:
    cluster = with_dedicated_controller(3, {}, FEW)
    cluster.request(2, coordinating("x", 6, 1))
    reset = AlterConfigsRequest(
        resources=(AlterConfigsRequestAlterConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=STATE),)
    )
    assert cluster.request(2, reset).responses[0].error_code == 0
    assert cluster.labs[1].node.broker.metadata.image.settings(TOPIC_RESOURCE, STATE)["min.insync.replicas"] == "2"
