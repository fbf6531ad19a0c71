"""The verdicts on unusual batches are those of the real readers: Kafka's Java client, and librdkafka."""

import socket
import struct
import subprocess
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from odradek.core.records.batch import NONE
from tests.support.jvm import compiled, java
from tests.support.odd_batches import BODY, READABLE, UNREADABLE, VALUES, batch_of

BATCHES = {name: batch_of(*form) for name, form in (READABLE | UNREADABLE).items()}
WAIT_S = 60
ABORTS_LIBRDKAFKA = {"gzip with an empty first member", "gzip with 70 empty first members"}
"""These fail an assertion in librdkafka, which would end the process of the test."""


def read_by_java() -> set[str]:
    command = java(compiled(Path(__file__).with_name("Batches.java")), "Batches")
    lines = "\n".join(batch.hex() for batch in BATCHES.values())
    done = subprocess.run(command, input=lines.encode(), capture_output=True, timeout=WAIT_S, check=True)
    return {name for name, line in zip(BATCHES, done.stdout.splitlines(), strict=True) if line == b"".join(VALUES)}


def store(address: tuple[str, int], topic: str, batch: bytes) -> None:
    """Send a Produce request of version 7 for partition 0."""
    request = struct.pack(">hhihhhiih", 0, 7, 1, 0, -1, 1, 1000, 1, len(topic)) + topic.encode()
    request += struct.pack(">iii", 1, 0, len(batch)) + batch
    with socket.create_connection(address, WAIT_S) as link:
        link.sendall(struct.pack(">i", len(request)) + request)
        assert link.recv(1000)


def is_read_by_librdkafka(mock: Producer, topic: str, batch: bytes) -> bool:
    """The batch is stored in librdkafka's mock broker, which checks nothing. A plain batch follows it, so that a
    consumer that skips records without an error has something to return."""
    (broker,) = mock.list_topics(topic, WAIT_S).brokers.values()
    for stored in (batch, batch_of(NONE, BODY)):
        store((broker.host, broker.port), topic, stored)
    settings = {"bootstrap.servers": f"{broker.host}:{broker.port}", "group.id": "g", "enable.auto.commit": False}
    with closing(Consumer(settings | {"log_level": 0, "fetch.wait.max.ms": 10})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        for offset, value in enumerate(VALUES):
            message = consumer.poll(WAIT_S)
            if message.error() is not None or (message.offset(), message.value()) != (offset, value):
                return False
    return True


def test_exactly_the_readable_batches_are_read_by_both():
    """librdkafka gets only what Java has read, because it loops for ever over truncated gzip data."""
    mock = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    names = sorted(read_by_java() - ABORTS_LIBRDKAFKA)

    read = {name for number, name in enumerate(names) if is_read_by_librdkafka(mock, f"t{number}", BATCHES[name])}

    assert read == set(READABLE)
