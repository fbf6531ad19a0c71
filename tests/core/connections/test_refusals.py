"""When a bound refuses or closes a client, the default log names the client, the bound and the setting."""

import pytest

from odradek.core.base import notes
from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.wire.commits import OffsetCommitRequest
from odradek.core.wire.configs import AlterConfigsRequest
from odradek.core.wire.configs import AlterConfigsRequestAlterableConfig as AlterableConfig
from odradek.core.wire.configs import AlterConfigsRequestAlterConfigsResource as AlterConfigsResource
from odradek.core.wire.consumer_groups import ConsumerGroupHeartbeatRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.share import ShareFetchRequest, ShareGroupHeartbeatRequest
from tests.support.default_log import default_log
from tests.support.exchanges import booted, committing, create, creation, fetching, find, joining

ONE_SHARD = {"offsets.topic.num.partitions": "1"}


def heartbeat(member, **subscription):
    subscription = subscription or {"subscribed_topic_names": ("t",)}
    joins = {"member_epoch": 0, "rebalance_timeout_ms": 10_000, "topic_partitions": ()}
    return ConsumerGroupHeartbeatRequest(group_id="g", member_id=member, **joins, **subscription)


REFUSALS = [
    ("group.min.session.timeout.ms", "20000", [joining("g")]),
    ("group.max.session.timeout.ms", "7000", [joining("g")]),
    ("group.max.size", "1", [joining("g", instance="a"), joining("g", instance="b")]),
    ("group.consumer.max.size", "1", [heartbeat("a"), heartbeat("b")]),
    ("limits.group.bytes", "99", [joining("g")]),
    ("limits.group.bytes", "99", [heartbeat("a")]),
    ("limits.group.bytes", "99", [committing("g", "t", 1)]),
    ("limits.group.offsets", "1", [committing("g", "t", 1, 0), committing("g", "t", 1, 1)]),
    ("offset.metadata.max.bytes", "3", [committing("g", "t", 1, metadata="four")]),
    ("transaction.max.timeout.ms", "777", [InitProducerIdRequest(transactional_id="x", transaction_timeout_ms=778)]),
]


def send(lab, request):
    versions = {OffsetCommitRequest: 9, InitProducerIdRequest: 5}
    lab.connect().send(request, versions.get(type(request)), "billing")


def node(settings=None):
    lab, client = booted(config=ONE_SHARD | (settings or {}))
    create(client, "t", 2, deletion_protection="true")
    find(client, "g")
    return lab, client


@pytest.mark.parametrize(("setting", "value", "requests"), REFUSALS)
def test_a_refusal_is_logged_once_with_its_setting(setting, value, requests):
    lab, _ = node({setting: value})
    for request in [*requests, requests[-1]]:
        send(lab, request)

    (line,) = default_log(lab, notes.REFUSED_FOR_BOUND)
    assert (line["client_id"], line["peer"], line["setting"]) == ("billing", "127.0.0.1", setting)
    assert value in line["bound"]


@pytest.mark.parametrize("requests", [requests for _, _, requests in REFUSALS])
def test_the_same_requests_within_the_bounds_are_not_logged(requests):
    lab, _ = node()
    for request in requests:
        send(lab, request)
    assert not lab.noted(notes.REFUSED_FOR_BOUND)


@pytest.mark.parametrize(
    ("request_", "version", "bound"),
    [
        (heartbeat("a", subscribed_topic_regex="a" * 8001), 1, "8000 characters"),
        (heartbeat("a", subscribed_topic_names=("t",) * 20_001), 1, "20000 names"),
        (ShareGroupHeartbeatRequest(group_id="g", member_id="a" * 37), 1, "MemberId has more than 36 characters"),
        (ShareFetchRequest(group_id="g", member_id="a" * 37), 1, "1 to 36 characters"),
        (fetching("t", *[(index, 0) for index in range(20_001)]), 12, "at most 20000"),
    ],
)
def test_a_fixed_bound_is_logged_without_a_setting(request_, version, bound):
    lab, client = node()
    assert client.request(request_, version).error_code

    (line,) = default_log(lab, notes.REFUSED_FOR_BOUND)
    assert bound in line["bound"]
    assert line["setting"] == "none"


def test_a_limit_of_the_cluster_is_logged_by_the_controller():
    lab, client = node({"limits.partitions": "10"})
    assert not lab.noted(notes.REFUSED_BY_CONTROLLER)
    assert client.request(creation("wide", 11)).topics[0].error_code

    (line,) = default_log(lab, notes.REFUSED_BY_CONTROLLER)
    assert (line["client_id"], line["api"]) == ("lab", "CreateTopics")
    assert "limits.partitions" in line["why"]


def test_closed_connections_are_logged_with_their_setting():
    lab, _ = booted(config={"max.connections": "1", "connections.max.idle.ms": "5000"})
    lab.connect("127.0.0.2")
    lab.sleep(5000)

    (refused,) = default_log(lab, notes.CONNECTION_REFUSED)
    assert (refused["peer"], refused["limit"], refused["bound"]) == ("127.0.0.2", "max.connections", 1)
    (closed,) = default_log(lab, notes.CLOSED_FOR_BOUND)
    assert (closed["peer"], closed["setting"]) == ("127.0.0.1", "connections.max.idle.ms")


@pytest.mark.parametrize(
    ("name", "value", "validate_only", "kept"),
    [
        ("retention.ms", "1000", False, ["deletion.protection"]),
        ("retention.ms", "1000", True, []),
        ("retention.ms", "invalid", False, []),
        ("deletion.protection", "false", False, []),
    ],
)
def test_the_old_alter_configs_logs_what_it_has_kept(name, value, validate_only, kept):
    lab, client = node()
    configs = (AlterableConfig(name=name, value=value),)
    resource = AlterConfigsResource(resource_type=TOPIC_RESOURCE, resource_name="t", configs=configs)
    client.request(AlterConfigsRequest(resources=(resource,), validate_only=validate_only))

    lines = default_log(lab, notes.SETTINGS_KEPT)
    assert [(line["resource"], line["kept"]) for line in lines] == [("topic t", name) for name in kept]
