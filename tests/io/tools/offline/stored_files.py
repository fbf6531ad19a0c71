"""What the broker of these tests stores, and how its files are found and damaged."""

import os
from pathlib import Path
from random import Random

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

PATIENCE_S = 60
ODD = "line\nbreak \x1b[2J \u2028 é"
COUNT = 20


def fill(servers):
    base = {"bootstrap.servers": servers, "topic.metadata.refresh.interval.ms": 100}
    admin, small = AdminClient(base), {"segment.bytes": "1024"}
    compacted = small | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"}
    topics = [
        NewTopic("plain", 1, config=small),
        NewTopic("table", 1, config=compacted),
        NewTopic("odd", 1),
        NewTopic("txn", 1),
    ]
    for future in admin.create_topics(topics).values():
        future.result(PATIENCE_S)
    producer = Producer(base | {"compression.type": "zstd", "linger.ms": 0})
    producer.produce("odd", ODD * 50, b"\xff", headers={"h": None})
    for number in range(COUNT):
        for topic in ("plain", "table"):
            producer.produce(topic, Random(number).randbytes(150), str(number % 2))
        assert producer.flush(PATIENCE_S) == 0
    producer = Producer(base | {"transactional.id": "orders"})
    producer.init_transactions(PATIENCE_S)
    for end in (producer.commit_transaction, producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce("txn", "v")
        producer.flush(PATIENCE_S)
        end(PATIENCE_S)
    consumer = Consumer(base | {"group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["odd"])
    consumer.commit(consumer.poll(PATIENCE_S), asynchronous=False)
    consumer.close()


def consumed(broker, topic):
    """Offsets and values up to the end, as librdkafka reads committed records."""
    settings = {"bootstrap.servers": broker.bootstrap_servers, "group.id": "g", "enable.partition.eof": True}
    consumer, found = Consumer(settings | {"check.crcs": True, "enable.auto.commit": False}), {}
    consumer.assign([TopicPartition(topic, 0, 0)])
    while (message := consumer.poll(PATIENCE_S)).error() is None:
        found[message.offset()] = message.value()
    consumer.close()
    assert message.error().code() == KafkaError._PARTITION_EOF
    return found


def files(log, root, topic):
    return [Path(row["file"]) for row in log("dump", root, "-t", topic, kind="file")]


def contents(root):
    return {path: path.read_bytes() for path in sorted(root.rglob("*")) if path.is_file()}


def flip(path, at, bit=0):
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, at)[0] ^ 1 << bit]), at)
