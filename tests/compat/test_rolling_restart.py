"""A rolling restart, and the return of the leaders after it, lose no record that librdkafka has written with acks=1."""

import threading
import time

from confluent_kafka import Consumer, ElectionType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.testing import Cluster
from tests.support.waiting import BOUND_S, wait_until

PARTITIONS = 3
RECORDS_MAX = 30_000
LAGGING_FOLLOWERS = {"replica.fetch.min.bytes": "1000000", "replica.fetch.wait.max.ms": "200"}
"""The followers sustain the load, but nearly always lack the newest records."""


def write(producer, is_over, acked):
    def delivered(error, record):
        if error is None:
            acked.add((record.partition(), record.offset(), record.value()))

    for number in range(RECORDS_MAX):
        producer.produce("t", str(number), partition=number % PARTITIONS, on_delivery=delivered)
        producer.poll(0)
        if is_over.wait(0.02):
            break
    producer.flush(60)


def wait_until_steady(admin, acked):
    """Wait until all replicas are in sync, and further records have been acknowledged."""
    wanted = len(acked) + 50

    def is_steady():
        partitions = admin.list_topics("t", 60).topics["t"].partitions.values()
        return len(acked) >= wanted and all(len(partition.isrs) == 3 for partition in partitions)

    wait_until(is_steady, "the cluster to recover", 0.2)


def unread(settings, acked):
    consumer = Consumer(settings | {"group.id": "g", "enable.auto.commit": False})
    consumer.assign([TopicPartition("t", index, 0) for index in range(PARTITIONS)])
    missing, end = set(acked), time.monotonic() + BOUND_S
    while missing and time.monotonic() < end:
        missing -= {(record.partition(), record.offset(), record.value()) for record in consumer.consume(1000, 0.2)}
    consumer.close()
    return missing


def test_every_acknowledged_record_survives_at_its_offset():
    with Cluster(3, config=LAGGING_FOLLOWERS) as cluster:
        settings = {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0, "reconnect.backoff.max.ms": 500}
        admin, acked, is_over = AdminClient(settings), set(), threading.Event()
        admin.create_topics([NewTopic("t", PARTITIONS, 3)])["t"].result(60)
        writer = threading.Thread(target=write, args=(Producer(settings | {"acks": 1}), is_over, acked))
        writer.start()
        try:
            for node in cluster.nodes:
                wait_until_steady(admin, acked)
                node.stop()
                node.start()
            wait_until_steady(admin, acked)
            elected = admin.elect_leaders(ElectionType.PREFERRED).result(60)
            wait_until_steady(admin, acked)
        finally:
            is_over.set()
            writer.join()

        assert set(elected.values()) == {None}
        lost = len(unread(settings, acked))
        assert lost == 0, f"{lost} of {len(acked)} records are lost"
