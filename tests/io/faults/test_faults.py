"""Faults on request, as real clients see them."""

import json
import subprocess
import sys
from contextlib import closing, suppress
from random import Random

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from kafka import KafkaConsumer
from kafka import TopicPartition as Named

from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record, build
from odradek.core.wire.commits import OffsetFetchRequest, OffsetFetchRequestTopic
from odradek.core.wire.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.io.client import Client
from odradek.io.client.errors import Unreachable
from odradek.io.faults.fault import KINDS, Fault, decoded, encoded
from odradek.io.testing import Cluster
from tests.support.waiting import wait_until


@pytest.fixture
def faults(kafka_broker, odradek, name, monkeypatch):
    monkeypatch.setenv("ODRADEK_BROKERS", kafka_broker.bootstrap_servers)
    odradek.ok("topic", "create", name, "-p", 2, "-c", "retention.ms=-1")
    yield kafka_broker.faults
    kafka_broker.faults.clear()


@pytest.fixture
def link(kafka_broker):
    with Client(kafka_broker.bootstrap_servers, client_id="raw") as client:
        yield client.any()


def write(link, topic, value, partitions=(0,), **more):
    rows = tuple(PartitionProduceData(index=n, records=build([Record(0, 2**40, None, value)])) for n in partitions)
    topics = (TopicProduceData(name=topic, partition_data=rows),)
    return link.send(ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=topics), highest=12, **more)


def test_only_the_chosen_partition_of_the_chosen_client_fails(faults, link, odradek, name):
    with faults.full(client_id="raw", topic=name, partition=1) as fault:
        (topic,) = link.receive(write(link, name, b"raw", (0, 1))).responses
        odradek.ok("produce", name, "-p", 1, stdin=b"other")

    assert {
        partition_response.index: partition_response.error_code for partition_response in topic.partition_responses
    } == {0: 0, 1: ErrorCode.KAFKA_STORAGE_ERROR}
    assert odradek.ok("consume", name, "-e", "-f", "%p%v\\n").lines == ["0raw", "1other"]
    assert (fault.hits, faults.listed()) == (1, [])


@pytest.mark.parametrize(
    ("version", "error", "of_group", "of_partitions"),
    [(3, "NOT_COORDINATOR", 16, []), (1, "NOT_COORDINATOR", 0, [16]), (7, "UNSTABLE_OFFSET_COMMIT", 0, [88])],
)
def test_an_error_of_offset_fetch_stands_where_a_coordinator_puts_it(
    faults, link, name, version, error, of_group, of_partitions
):
    request = OffsetFetchRequest(group_id=name, topics=(OffsetFetchRequestTopic(name=name, partition_indexes=(0,)),))

    with faults.error(error, api="OffsetFetch", client_id="raw"):
        response = link.ask(request, highest=version)

    assert response.error_code == of_group
    assert [partition.error_code for topic in response.topics for partition in topic.partitions] == of_partitions


@pytest.mark.parametrize(("way", "idempotent", "copies"), [("out", False, 2), ("out", True, 1), ("in", False, 1)])
def test_a_lost_response_duplicates_without_idempotence(faults, kafka_broker, odradek, name, way, idempotent, copies):
    producer = Producer({"bootstrap.servers": kafka_broker.bootstrap_servers, "enable.idempotence": idempotent})
    with faults.reset(api="Produce", topic=name, times=1, way=way) as fault:
        producer.produce(name, b"x", partition=0)
        assert producer.flush(60) == 0

    assert fault.hits == 1
    assert odradek.ok("consume", name, "-e").lines == ["x"] * copies


@pytest.mark.parametrize("kind", ["drop", "delay"])
@pytest.mark.parametrize(("way", "written"), [("out", ["x"]), ("in", [])])
def test_no_response_comes_through_a_blocked_connection(faults, link, odradek, name, kind, way, written):
    fault = faults.add(Fault(kind, client_id="raw", ms=600_000, way=way))
    ticket = write(link, name, b"x", timeout_s=0.1)
    wait_until(lambda: fault.hits, "the request")

    with pytest.raises(Unreachable, match="no response"):
        link.receive(ticket)
    assert odradek.ok("consume", name, "-e").lines == written


@pytest.mark.parametrize("way", ["in", "out"])
def test_delayed_requests_keep_their_order(faults, link, name, way):
    faults.delay(30, way=way, client_id="raw", times=2)
    tickets = [write(link, name, b"x") for _ in range(4)]
    assert [link.receive(ticket).responses[0].partition_responses[0].base_offset for ticket in tickets] == [0, 1, 2, 3]


def test_a_consumer_with_a_fetch_session_gets_nothing_of_a_struck_partition(faults, kafka_broker, odradek, name):
    seen = []

    def has(count):
        seen.extend(record.value for records in consumer.poll(100).values() for record in records)
        return len(seen) >= count

    with closing(
        KafkaConsumer(bootstrap_servers=kafka_broker.bootstrap_servers, auto_offset_reset="earliest")
    ) as consumer:
        consumer.assign([Named(name, 0), Named(name, 1)])
        odradek.ok("produce", name, "-p", 1, stdin=b"before")
        wait_until(lambda: has(1), "the first record")
        with faults.error(ErrorCode.NOT_LEADER_OR_FOLLOWER, api="fetch", topic=name, partition=1):
            odradek.ok("produce", name, "-p", 1, stdin=b"held")
            odradek.ok("produce", name, "-p", 0, stdin=b"free")
            wait_until(lambda: has(2), "the other partition")
            assert seen == [b"before", b"free"]
        wait_until(lambda: has(3), "the struck partition")


def test_a_commit_gets_the_error(faults, kafka_broker, name):
    faults.error("ILLEGAL_GENERATION", api="OffsetCommit", topic=name)
    settings = {"bootstrap.servers": kafka_broker.bootstrap_servers, "group.id": name}
    with closing(Consumer(settings)) as consumer, pytest.raises(KafkaException) as raised:
        consumer.commit(offsets=[TopicPartition(name, 0, 1)], asynchronous=False)
    assert raised.value.args[0].code() == KafkaError.ILLEGAL_GENERATION


def test_the_command_adds_lists_and_removes(faults, odradek, name):
    made = odradek.ok("fault", "add", "error", "--api", "delete-topics", "--error", 44, "--topic", name).out.strip()
    assert "POLICY_VIOLATION" in odradek("topic", "delete", name).err
    assert [(fault["id"], fault["hits"]) for fault in odradek.ok("fault", "list", "-o", "json").objects] == [(made, 1)]

    odradek.ok("fault", "remove", made)
    odradek.ok("topic", "delete", name)
    assert "there is no fault" in odradek("fault", "remove", made).err
    assert "needs its duration" in odradek("fault", "add", "delay").err


def test_replication_is_not_struck_and_a_killed_node_is_no_obstacle(odradek):
    with Cluster(faults=True) as cluster:
        with cluster.faults.reset(api="Fetch") as fault:
            odradek.ok("produce", "t", "-b", cluster.bootstrap_servers, stdin=b"x")
            cluster.nodes[1].faults.full()
            assert [listed_fault.node for listed_fault in cluster.faults.listed()] == [1, 2, 2, 3]
            cluster.nodes[0].kill()
        assert fault.hits == 0
        assert [listed_fault.fault.kind for listed_fault in cluster.faults.listed()] == ["full"]


def test_without_the_setting_a_node_takes_no_fault_and_loads_no_code_for_it(odradek, at_broker):
    assert "start it with --faults" in odradek("fault", "add", "full").err
    probe = "import sys, odradek.io.broker.serve, odradek.core.node; sys.exit('odradek.io.faults' in sys.modules)"
    subprocess.run([sys.executable, "-P", "-c", probe], check=True, timeout=60)


def test_any_description_is_rejected_or_survives_a_round_trip():
    rng, valid = Random(1), 0
    values = (*[None] * 30, "produce", "Heartbeat", "in", "6", "", 0, 5, -1, 1.5, [], {})
    for _ in range(3000):
        fields = {name: rng.choice(values) for name in Fault._fields} | {"kind": rng.choice((*KINDS, None, 1))}
        with suppress(ValueError):
            fault, _ = decoded(json.dumps([0, fields]))
            valid += 1
            assert decoded(encoded(fault, 3)) == (fault, 3)
    assert valid > 50
