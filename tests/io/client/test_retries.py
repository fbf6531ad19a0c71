"""Lost responses, quotas and the deadline, against a broker with faults."""

import socket

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.records.read import Record
from odradek.core.security.acl import Acl, AclFilter
from odradek.core.wire.metadata import MetadataRequest, MetadataResponse
from odradek.io.client import Client, TopicPartition, retries
from odradek.io.client import link as link_module
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.client.errors import ServerError, TimedOut, Unreachable
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.link import Link
from odradek.io.client.producer import Producer
from odradek.io.client.retries import Backoff, Deadline
from odradek.io.testing import Broker
from tests.io.client.test_link import answer, peer, ranges
from tests.support.patches import patch_for_own_threads

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


@pytest.fixture(scope="module")
def broker():
    with Broker(faults=True, config=AUTHORIZER) as one:
        yield one


@pytest.fixture
def client(broker):
    with Client(broker.bootstrap_servers) as one:
        yield one


@pytest.fixture
def lost(broker):
    """Calls a function while the first response to an API is lost."""

    def call(api, act):
        with broker.faults.reset(api=api, times=1) as fault:
            result = act()
        assert fault.hits == 1
        return result

    return call


def write(client, topic, count, **more):
    producer = Producer(client, told=lambda delivery: None, **more)
    for _ in range(count):
        producer.put(topic, 0, Record(0, 1, None, b"x"))
    producer.flush()
    return producer


@pytest.mark.parametrize("acks", [1, -1])
def test_records_whose_response_was_lost_are_written_once(client, lost, name, acks):
    lost("Produce", lambda: write(client, name, 3, acks=acks))

    assert offsets_at(client, {TopicPartition(name, 0): LATEST}) == {(name, 0): 3}


def test_without_idempotence_the_repeated_records_are_counted(client, lost, name):
    assert lost("Produce", lambda: write(client, name, 3, idempotent=False)).repeated == 3


def test_a_change_of_topics_whose_response_was_lost_is_reported_as_it_happened(client, lost, name):
    old, never = f"{name}-old", f"{name}-never"
    client.create_topics([old], configs={}).checked()

    made = lost("CreateTopics", lambda: client.create_topics([name, old], configs={}))
    assert made[name] is None
    assert made[old].code == ErrorCode.TOPIC_ALREADY_EXISTS
    assert lost("CreatePartitions", lambda: client.grow_topic(name, 3)) is None
    assert lost("CreatePartitions", lambda: client.grow_topic(name, 3)).code == ErrorCode.INVALID_PARTITIONS
    gone = lost("DeleteTopics", lambda: client.delete_topics([name, never]))
    assert gone[name] is None
    assert gone[never].code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_deletion_whose_response_was_lost_is_a_success(client, lost, name):
    write(client, name, 1)
    client.commit(name, {TopicPartition(name, 0): 1})
    client.set_password(name, "secret", ["SCRAM-SHA-256"])
    acl = Acl(2, name, 3, "User:a", "*", 3, 3)
    client.create_acls([acl])

    assert lost("DeleteGroups", lambda: client.delete_groups([name])) == {name: None}
    assert lost("DeleteAcls", lambda: client.delete_acls([AclFilter(name=name)])) == [acl]
    lost("AlterUserScramCredentials", lambda: client.delete_user(name))
    assert name not in client.list_users()


def test_a_repeated_deletion_of_all_records_spares_those_that_came_later(client, broker, lost, name, monkeypatch):
    write(client, name, 3)
    with Client(broker.bootstrap_servers) as other:
        patch_for_own_threads(monkeypatch, retries, "sleep", lambda seconds: write(other, name, 2))

        assert lost("DeleteRecords", lambda: client.delete_records({TopicPartition(name, 0): -1})) == {(name, 0): 3}


def test_only_the_items_that_failed_are_sent_again():
    throttled, refused = (
        ServerError(ErrorCode.THROTTLING_QUOTA_EXCEEDED, "b"),
        ServerError(ErrorCode.INVALID_CONFIG, "c"),
    )
    answers, asked = [{"a": 1, "b": throttled, "c": refused}, {"b": 2}], []

    found = Client("127.0.0.1:1").retry_each("abc", lambda keys: asked.append(keys) or answers.pop(0))

    assert asked == [["a", "b", "c"], ["b"]]
    assert (found.succeeded, found.errors) == ({"a": 1, "b": 2}, {"c": refused})


def test_a_failure_of_the_retry_does_not_hide_what_succeeded_before():
    def attempt(keys):
        if keys == ["b"]:
            raise Unreachable("gone", retriable=False)
        return {"a": None, "b": ServerError(ErrorCode.NOT_CONTROLLER, "b")}

    found = Client("127.0.0.1:1").retry_each("ab", attempt)

    assert (list(found.succeeded), str(found["b"])) == (["a"], "gone")


@pytest.mark.parametrize(("hello", "waits"), [(4, 1), (1, 0)])
def test_the_next_request_waits_for_the_throttle_time_unless_the_broker_has_waited(monkeypatch, hello, waits):
    slept = []
    patch_for_own_threads(monkeypatch, link_module, "sleep", slept.append)
    throttled = answer(3, 5, MetadataResponse(throttle_time_ms=3_600_000))
    with peer(answer(18, 4, ranges((3, 0, 5), (18, 0, hello))), throttled, throttled) as (address, _):
        link = Link(address, "me")
        link.ask(MetadataRequest(topics=None))
        link.ask(MetadataRequest(topics=None))
        link.close()

    assert [round(seconds / 3600) for seconds in slept] == [1] * waits


def test_a_throttle_time_beyond_the_deadline_is_an_error_at_once():
    throttled = answer(3, 5, MetadataResponse(throttle_time_ms=3_600_000))
    with peer(answer(18, 4, ranges((3, 0, 5))), throttled) as (address, _):
        link = Link(address, "me", deadline=Deadline(60))
        link.ask(MetadataRequest(topics=None))
        with pytest.raises(TimedOut, match="a quota is exceeded"):
            link.ask(MetadataRequest(topics=None))
        link.close()


def test_a_throttled_fetcher_sends_nothing_and_a_member_still_reaches_its_coordinator(broker, name):
    place = TopicPartition(name, 0)
    with Client(broker.bootstrap_servers, client_id=name) as client:
        producer = Producer(client, told=lambda delivery: None)
        producer.put(name, 0, Record(0, 1, None, bytes(900_000)))
        producer.flush()
        client.commit(name, {place: 0})
        client.alter_quotas((("client-id", name),), {"consumer_byte_rate": 1000.0})
        fetcher = Fetcher(client, {place: 0}, wait_ms=0)
        with client.deadline.within(20):
            while not fetcher.throttled:
                fetcher.positions[place] = 0
                fetcher.poll()

            assert fetcher.poll() == []
            assert client.coordinator(name).throttled_s
            assert not client.coordinator(name, separate=True).throttled_s


def test_the_deadline_ends_the_wait_for_a_broker_that_does_not_answer():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = Client(f"127.0.0.1:{silent.getsockname()[1]}", patience_s=3600, deadline_s=0.2)
        with pytest.raises(TimedOut, match="no response to ApiVersions"):
            client.nodes()
        with pytest.raises(TimedOut, match="time limit"):
            client.describe_group("g")


def test_a_deadline_for_one_block_ends_a_call_and_leaves_the_client_usable(client, broker):
    client.nodes()
    with broker.faults.drop(api="ListGroups", times=1), client.deadline.within(1.0):
        assert [type(error) for error in client.groups_by_broker().values()] == [TimedOut]

    assert not client.groups_by_broker().errors


def test_no_retry_begins_after_the_deadline():
    assert not Backoff(3600, Deadline(0)).pause()
