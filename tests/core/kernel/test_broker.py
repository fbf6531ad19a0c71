"""The state of one node: how requests find their topics and partitions, and how waiting calls end."""

from typing import Any

import pytest

from odradek.core.base.machine import FileToken, Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.limits import Limits
from odradek.core.records.batch import CREATE_TIME, GZIP, LOG_APPEND_TIME
from odradek.core.types import MS, NO_TOPIC_ID, Now
from tests.support.exchanges import alter, booted, create
from tests.support.lab import Lab


def bench(**settings: str) -> Lab:
    lab, client = booted()
    create(client, "t", 2, **settings)
    return lab


def code(act: Any, *args: Any) -> ErrorCode:
    with pytest.raises(Refused) as caught:
        act(*args)
    return caught.value.code


class Parked:
    """A request that waits, and how it ended."""

    def __init__(self) -> None:
        self.ends: list[str] = []

    def expire(self, now: Now, out: Out) -> None:
        self.ends.append("expired")

    def abandon(self, out: Out) -> None:
        self.ends.append("abandoned")


def call(lab: Lab, number: int = 1) -> Call:
    session = next(iter(lab.node.broker.sessions.values()))
    made = Call(session, 3, 12, number, None, None, 0, lab.mono)
    session.calls.append(made)
    return made


# Finding -----------------------------------------------------------------------------------------------------------


def test_a_topic_is_found_by_the_one_of_its_two_names_that_a_request_uses() -> None:
    broker = bench().node.broker
    topic = broker.topics["t"]
    assert broker.topic_of("t", NO_TOPIC_ID, by_id=False) is topic
    assert broker.topic_of("", topic.id, by_id=True) is topic
    assert broker.topic_of("t", NO_TOPIC_ID, by_id=True) is None
    assert broker.topic_of("", topic.id, by_id=False) is None


@pytest.mark.parametrize("index", [-1, 2, 2**31 - 1])
def test_a_partition_that_is_not_there_is_refused(index: int) -> None:
    broker = bench().node.broker
    assert code(broker.leader_of, "t", index) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert code(broker.leader_of, "u", 0) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_partition_that_failed_is_refused_with_its_failure() -> None:
    broker = bench().node.broker
    broker.topics["t"].leaders[1].fail(ErrorCode.KAFKA_STORAGE_ERROR, Out())
    assert code(broker.leader_of, "t", 1) == ErrorCode.KAFKA_STORAGE_ERROR
    assert broker.leader_of("t", 0).partition.partition == 0


def test_a_fetch_learns_whether_a_name_or_an_id_was_unknown() -> None:
    broker = bench().node.broker
    topic = broker.topics["t"]
    assert broker.leader_by_key(("", topic.id, 1)) is topic.leaders[1]
    assert broker.leader_by_key(("t", NO_TOPIC_ID, 1)) is topic.leaders[1]
    assert code(broker.leader_by_key, ("", b"x" * 16, 0)) == ErrorCode.UNKNOWN_TOPIC_ID
    assert code(broker.leader_by_key, ("u", NO_TOPIC_ID, 0)) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_partition_that_another_node_leads_is_not_served_here() -> None:
    broker = bench().node.broker
    topic = broker.topics["t"]
    assert broker.leader_at(topic, 0) is topic.leaders[0]
    topic.leaders[0] = None
    with pytest.raises(Refused, match="NOT_LEADER_OR_FOLLOWER"):
        broker.leader_at(topic, 0)


def test_what_is_advertised_is_the_address_a_client_dialled_unless_told_otherwise() -> None:
    lab, _ = booted()
    session = next(iter(lab.node.broker.sessions.values()))
    assert lab.node.broker.address_for(session) == session.local
    told, _ = booted(config={"advertised.listeners": "PLAINTEXT://kafka.example:9"})
    assert told.node.broker.address_for(session) == ("kafka.example", 9)


# Waiting -----------------------------------------------------------------------------------------------------------


def test_a_parked_call_expires_at_its_instant_and_not_before() -> None:
    lab, _ = booted()
    waiting = Parked()
    assert lab.node.broker.park(call(lab), waiting, lab.mono + 5 * MS)
    lab.sleep(4)
    assert waiting.ends == []
    lab.sleep(1)
    assert waiting.ends == ["expired"]


def test_a_call_that_no_longer_waits_neither_expires_nor_is_abandoned() -> None:
    lab, client = booted()
    waiting, asked = Parked(), call(lab)
    lab.node.broker.park(asked, waiting, lab.mono + 5 * MS)
    lab.node.broker.unpark(asked)
    lab.node.broker.unpark(asked)
    lab.sleep(10)
    client.close()
    assert waiting.ends == []


def test_a_call_whose_connection_closed_is_abandoned_and_does_not_expire() -> None:
    lab, client = booted()
    waiting = Parked()
    lab.node.broker.park(call(lab), waiting, lab.mono + 5 * MS)
    client.close()
    lab.sleep(10)
    assert waiting.ends == ["abandoned"]


def test_no_more_calls_wait_than_the_bound_but_a_parked_one_can_be_parked_again() -> None:
    lab, _ = booted(limits=Limits(parked_requests=1))
    first, second = call(lab, 1), call(lab, 2)
    assert lab.node.broker.park(first, Parked(), None)
    assert not lab.node.broker.park(second, Parked(), None)
    assert lab.node.broker.park(first, Parked(), None)


class Reader:
    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None: ...

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None: ...


def test_a_read_goes_to_its_reader_once_and_is_dropped_when_that_no_longer_waits() -> None:
    broker = booted()[0].node.broker
    reader, other = Reader(), Reader()
    first, second = broker.expect_read(reader), broker.expect_read(other)
    assert isinstance(first, FileToken)
    assert first != second
    broker.forget_reads([second.ticket])
    assert broker.reader_of(first.ticket) is reader
    assert broker.reader_of(first.ticket) is None
    assert broker.reader_of(second.ticket) is None


# Settings of a topic -----------------------------------------------------------------------------------------------


def test_what_a_topic_takes_follows_its_settings_while_it_lives() -> None:
    lab, client = booted()
    create(client, "t")
    topic = lab.node.broker.topics["t"]
    assert (topic.rules.timestamp_type, topic.rules.target) == (CREATE_TIME, None)
    settings = {"message.timestamp.type": "LogAppendTime", "compression.type": "gzip", "max.message.bytes": "5000"}
    alter(client, 2, "t", **settings)
    assert (topic.rules.timestamp_type, topic.rules.target) == (LOG_APPEND_TIME, GZIP)
    assert topic.rules.max_message_bytes == topic.rules_before_zstd.max_message_bytes == 5000
    assert topic.rules.decompressed_bytes_max == 64 << 20


def test_a_batch_unpacks_to_the_bound_of_the_node_in_every_topic() -> None:
    lab, client = booted(limits=Limits(decompressed_bytes_max=20_000))
    create(client, "t", max_message_bytes="5000")
    create(client, "u", max_message_bytes="30000")
    assert lab.node.broker.topics["t"].rules.decompressed_bytes_max == 20_000
    assert lab.node.broker.topics["u"].rules.decompressed_bytes_max == 20_000
