"""Steps with librdkafka that the tests for Windows share. They work on every system."""

import os
import socket

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

TIMEOUT_S = 180


def records(count, size=10, keys=1 << 30):
    """Pairs of a key and a value. Each value has the bytes that a file in text mode would change."""
    return [(b"%d" % (number % keys), b"\n\r\n\x1a" + os.urandom(size)) for number in range(count)]


def create(servers, topics, config=None, replicas=1):
    admin = AdminClient({"bootstrap.servers": servers})
    for future in admin.create_topics([NewTopic(name, 1, replicas, config=config or {}) for name in topics]).values():
        future.result(TIMEOUT_S)


def delete(servers, topic):
    admin = AdminClient({"bootstrap.servers": servers})
    admin.delete_topics([topic])[topic].result(TIMEOUT_S)


def produce(servers, topic, pairs, settings=None):
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, **(settings or {})})
    errors = []
    for key, value in pairs:
        producer.produce(topic, value, key, partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    assert errors == [None] * len(pairs)


def consume(servers, topic, settings=None):
    """Return the keys and values of the first partition."""
    own = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True}
    consumer = Consumer({"bootstrap.servers": servers, "auto.offset.reset": "earliest", **own, **(settings or {})})
    try:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        pairs = []
        while not (message := consumer.poll(TIMEOUT_S)).error():
            pairs.append((message.key(), message.value()))
        assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
        return pairs
    finally:
        consumer.close()


def is_listening(server):
    host, _, port = server.rpartition(":")
    with socket.socket() as sock:
        return sock.connect_ex((host, int(port))) == 0
