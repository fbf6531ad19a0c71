"""The defaults for replicas and for recreated topics, as each client meets them."""

import os
import signal
import time

import pytest

from odradek.io.client import Client
from odradek.io.testing import Cluster
from tests.compat.conftest import each_library
from tests.compat.harness import CLIENTS, REFERENCE, Rec
from tests.support.waiting import wait_until

DERIVED = ("default.replication.factor", "offsets.topic.replication.factor", "min.insync.replicas")
OLD, NEW = 3, 5
"""The numbers of records in the deleted topic and in its successor."""


def records(count):
    return [Rec(0, None, None, None, (b"record %d" % number).hex(), []) for number in range(count)]


@pytest.fixture
def cluster():
    made = Cluster(3)
    for node in made.nodes:
        for name in DERIVED:
            node.config.pop(name, None)
    with made:
        yield made


@each_library(["java", "librdkafka", "franz-go", "kafkajs"])
def test_a_cluster_without_settings_keeps_records_and_takes_writes_when_a_leader_dies(library, cluster, start_worker):
    with Client(cluster.bootstrap_servers) as client:
        (partition,) = client.topic("t", create=True).partitions
    worker = start_worker(CLIENTS[library], cluster.nodes[0].bootstrap_servers)
    assert len(partition.replicas) == 3
    assert worker.configs_of(topic="t")["min.insync.replicas"] == "2"
    worker.produce(topic="t", records=records(OLD), compression="none")

    cluster.nodes[partition.leader - 1].kill()

    survivor = cluster.nodes[partition.leader % 3].bootstrap_servers
    with Client(survivor) as client:
        wait_until(lambda: client.find_topics(["t"])["t"].partitions[0].leader != partition.leader, "a new leader")
    start_worker(CLIENTS[library], survivor).produce(topic="t", records=records(NEW), compression="none")
    assert len(start_worker(REFERENCE, survivor).consume("t")) == OLD + NEW


COOPERATIVE = {"partition.assignment.strategy": "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"}
RUNNING = {
    **{name: CLIENTS[name] for name in ("java", "librdkafka", "aiokafka", "kafkajs")},
    "java-cooperative": CLIENTS["java"].having(COOPERATIVE),
    "java-consumer": CLIENTS["java"].having({"group.protocol": "consumer"}),
}


@pytest.mark.parametrize("library", RUNNING)
def test_a_running_consumer_reads_a_recreated_topic_from_its_start(library, worker, helper):
    """The consumer begins at a commit without a leader epoch, and reads nothing, so only the coordinator can tell."""
    helper.create_topic(topic="t", partitions=1, configs={})
    helper.produce(topic="t", records=records(OLD), compression="none")
    helper.commit_for(group="g", topic="t", partition=0, offset=OLD)
    member = worker(RUNNING[library])
    member.join(group="g", topic="t", session_ms=45_000)
    offsets = set()

    def read():
        offsets.update(offset for _, offset in member.poll()["seen"])
        return offsets

    wait_until(lambda: member.poll()["assigned"], "the assignment")
    time.sleep(1)  # The consumer fetches its offset.
    os.killpg(member.process.pid, signal.SIGSTOP)  # The consumer must not see the topic while it is missing or short.
    try:
        helper.delete_topic(topic="t")
        helper.create_topic(topic="t", partitions=1, configs={})
        helper.produce(topic="t", records=records(NEW), compression="none")
    finally:
        os.killpg(member.process.pid, signal.SIGCONT)

    wait_until(read, "all new records", accept=lambda seen: seen == {*range(NEW)})


@each_library(["java", "librdkafka", "franz-go", "kafkajs"])
def test_a_new_consumer_reads_a_topic_that_begins_in_a_higher_epoch(library, worker, helper):
    helper.create_topic(topic="t", partitions=1, configs={})
    helper.delete_topic(topic="t")
    helper.create_topic(topic="t", partitions=1, configs={})
    client = worker(CLIENTS[library])

    client.produce(topic="t", records=records(NEW), compression="none")

    assert [record.offset for record in client.consume("t")] == [*range(NEW)]
