"""A node serves what Kafka serves with its defaults, also near the node's own bounds."""

import pytest

from odradek.core.base import notes
from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.limits import MIB, Limits
from odradek.core.records.batch import ZSTD
from odradek.core.wire.membership import JoinGroupRequestProtocol
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from odradek.sim.clients.scripted import requests
from tests.support.default_log import default_log
from tests.support.exchanges import alter, batch, booted, commit, committed, create, fetching, find, joining, produce
from tests.support.logins import guarded, is_served, log_in

ONE_SHARD = {"offsets.topic.num.partitions": "1"}


def coordinator():
    _, client = booted(config=ONE_SHARD)
    create(client, "t")
    find(client, "g")
    return client


def offer(client, *sizes):
    request = joining("g")
    request.protocols = [JoinGroupRequestProtocol(name=f"p{n}", metadata=bytes(size)) for n, size in enumerate(sizes)]
    return client.request(request, 3)


def test_a_login_with_long_pauses_succeeds():
    lab = guarded()
    client = lab.connect()
    for request in (SaslHandshakeRequest(mechanism="PLAIN"), SaslAuthenticateRequest(auth_bytes=b"\0bob\0bob-secret")):
        lab.sleep(400_000)
        assert not client.request(request).error_code
    assert is_served(client)


def test_an_unfinished_login_ends_like_an_idle_connection():
    lab = guarded({"connections.max.idle.ms": "60000"})
    client = lab.connect()
    lab.sleep(59_000)
    assert not client.is_closed
    lab.sleep(1000)
    assert client.is_closed
    assert not lab.node.broker.authenticator.overdue


@pytest.mark.parametrize(
    "setting", ["max.connections", "listener.name.sasl_plaintext.max.connections", "max.connections.per.ip"]
)
def test_only_an_overdue_login_makes_way_at_a_limit_on_connections(setting):
    lab = guarded({setting: "2"})
    user = log_in(lab.connect(), "PLAIN")
    stranger = lab.connect()
    assert lab.connect().is_closed

    lab.sleep(Limits().login_ms_max)
    newcomer = log_in(lab.connect(), "PLAIN")

    assert stranger.is_closed
    assert is_served(user)
    assert is_served(newcomer)
    assert lab.connect().is_closed
    assert setting in default_log(lab, notes.LOGIN_FAILED)[0]["why"]


def test_an_overdue_login_does_not_make_way_for_another_address_that_is_at_its_limit():
    lab = guarded({"max.connections.per.ip": "1"})
    slow = lab.connect("127.0.0.2")
    log_in(lab.connect(), "PLAIN")
    lab.sleep(Limits().login_ms_max)

    assert lab.connect().is_closed
    assert is_served(log_in(slow, "PLAIN"))


def test_a_compacted_topic_accepts_a_batch_of_many_small_records():
    _, client = booted()
    create(client, "t", cleanup_policy="compact")
    assert not produce(client, "t", batch(*[b"1"] * 120_000, compression=ZSTD)).error_code


@pytest.mark.parametrize(
    ("sizes", "error"),
    [
        ([600_000] * 2, ErrorCode.NONE),
        ([MIB], ErrorCode.MESSAGE_TOO_LARGE),
        ([MIB - 9] * 9, ErrorCode.MESSAGE_TOO_LARGE),
    ],
)
def test_each_assignor_of_a_member_may_have_a_large_subscription(sizes, error):
    assert offer(coordinator(), *sizes).error_code == error


def test_a_group_follows_the_largest_batch_of_the_offsets_topic():
    client = coordinator()
    assert not alter(client, TOPIC_RESOURCE, OFFSETS_TOPIC, max_message_bytes=str(5 * MIB)).error_code
    joined = offer(client, 2 * MIB)
    assert not joined.error_code

    synced = client.request(requests.classic_sync("g", joined, bytes(2 * MIB)), 3)
    assert len(synced.assignment) == 2 * MIB


@pytest.mark.parametrize(("character", "most"), [("x", 4096), ("é", 4096), ("語", 4096), ("😀", 2048)])
def test_the_metadata_of_an_offset_is_counted_as_in_java(character, most):
    client = coordinator()
    assert not commit(client, "g", "t", 1, metadata=character * most)
    assert commit(client, "g", "t", 2, metadata=character * (most + 1)) == ErrorCode.OFFSET_METADATA_TOO_LARGE
    assert committed(client, "g", "t").metadata == character * most


def test_a_consumer_may_fetch_all_partitions_of_the_cluster_but_no_more():
    _, client = booted(limits=Limits(fetch_partitions_max=3))
    create(client, "t", 5)
    for count, error in ((5, ErrorCode.NONE), (6, ErrorCode.INVALID_REQUEST)):
        assert client.request(fetching("t", *[(index, 0) for index in range(count)]), 12).error_code == error
