"""A broker that may open fewer files than it has partitions."""

from odradek.core.records.read import Record
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import offsets_at
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.producer import Producer
from odradek.io.testing import Broker

PARTITIONS = 200
LATEST = -1


def produced(client):
    """One record to each partition; how many were acknowledged."""
    done = []
    producer = Producer(client, told=done.append)
    for partition in range(PARTITIONS):
        producer.put("t", partition, Record(0, 0, None, b"value"))
    producer.flush()
    return sum(len(delivery.records) for delivery in done)


def ends(client):
    return set(offsets_at(client, {TopicPartition("t", n): LATEST for n in range(PARTITIONS)}).values())


def test_more_partitions_than_descriptors_are_written_and_survive_a_kill():
    with Broker() as broker:
        broker.kill()
        broker.command = ("sh", "-c", 'ulimit -n 128; exec "$@"', "sh", *broker.command)
        broker.start()
        with Client(broker.bootstrap_servers) as client:
            create_topics(client, ["t"], partitions=PARTITIONS, configs={})
            assert produced(client) == PARTITIONS
            assert produced(client) == PARTITIONS

        broker.kill()
        broker.start()

        with Client(broker.bootstrap_servers) as client:
            assert ends(client) == {2}
            assert produced(client) == PARTITIONS
