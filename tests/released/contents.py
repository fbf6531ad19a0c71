"""This module stores each kind of data that the first release keeps, through a client library, and reads it back later.

Invariant: the same data give the same values, whichever release stored them; `expected.json` of each format has them.
"""

import time
from collections.abc import Callable, Iterator
from hashlib import sha256
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

PARTITIONS = 3
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
RECORDS_PER_CODEC = 300
FIRST_TIMESTAMP = 1_700_000_000_000
DELETED_BELOW = 40
GROUPS = {"billing": 100, "audit": 7}
"""What each has committed of the first partition of `orders`; one more of each that follows."""

SETTINGS = ("retention.ms", "segment.bytes", "message.timestamp.type")
ANSWER_S = 30
LEADER_CHANGES = (
    KafkaError.OFFSET_NOT_AVAILABLE,
    KafkaError.NOT_LEADER_FOR_PARTITION,
    KafkaError.LEADER_NOT_AVAILABLE,
    KafkaError._UNKNOWN_PARTITION,  # librdkafka's own code, if the metadata that it has got names no leader yet.
)

Found = dict[str, Any]


def fill(servers: str, replicas: int) -> None:
    """Store something of every kind."""
    admin = AdminClient({"bootstrap.servers": servers})
    forever = {"retention.ms": "-1"}
    topics = [
        NewTopic("orders", PARTITIONS, replicas, config=forever | {"segment.bytes": "8192"}),
        NewTopic("events", 1, replicas, config=forever | {"message.timestamp.type": "LogAppendTime"}),
        NewTopic("cut", 1, replicas, config=forever),
        NewTopic("gone", 1, replicas),
    ]
    for future in admin.create_topics(topics).values():
        future.result(ANSWER_S)
    for codec in CODECS:
        order(servers, codec)
    producer = Producer({"bootstrap.servers": servers})
    for number in range(100):
        for topic in ("events", "cut", "gone"):
            producer.produce(topic, value=f"{topic} {number}".encode())
    assert producer.flush(ANSWER_S) == 0
    for future in admin.delete_records([TopicPartition("cut", 0, DELETED_BELOW)]).values():
        future.result(ANSWER_S)
    admin.delete_topics(["gone"])["gone"].result(ANSWER_S)
    for group, upto in GROUPS.items():
        member = reader(servers, group)
        offsets = [
            TopicPartition("orders", index, upto + index, metadata=f"note {index}") for index in range(PARTITIONS)
        ]
        member.commit(offsets=offsets, asynchronous=False)
        member.close()


def order(servers: str, codec: str) -> None:
    """Records with keys, headers and times, some without a value, in several batches of one idempotent producer."""
    batches = {"enable.idempotence": True, "batch.size": 4000, "linger.ms": 5}
    producer = Producer({"bootstrap.servers": servers, "compression.type": codec, **batches})
    for number in range(RECORDS_PER_CODEC):
        text = f"{codec} {number} " + sha256(f"{codec}{number}".encode()).hexdigest()[: number % 65]
        producer.produce(
            "orders",
            key=f"user-{number % 20}".encode(),
            value=None if number % 50 == 0 else text.encode(),
            headers=[("codec", codec.encode()), ("none", None)],
            partition=number % PARTITIONS,
            timestamp=FIRST_TIMESTAMP + number,
        )
    assert producer.flush(ANSWER_S) == 0


def found(servers: str) -> Found:
    """All that is there: topics with their settings and every record of each partition, and committed offsets."""
    admin = AdminClient({"bootstrap.servers": servers})
    topics: Found = {}
    for name, topic in sorted(admin.list_topics(timeout=ANSWER_S).topics.items()):
        if not name.startswith("__"):
            topics[name] = {
                str(request_partition): partition(servers, TopicPartition(name, request_partition))
                for request_partition in sorted(topic.partitions)
            }
            resource = ConfigResource(ConfigResource.Type.TOPIC, name)
            settings = admin.describe_configs([resource])[resource].result(ANSWER_S)
            topics[name]["config"] = {key: settings[key].value for key in SETTINGS}
    return {"topics": topics, "groups": {group: committed(servers, group) for group in GROUPS}}


def partition(servers: str, which: TopicPartition) -> Found:
    """Where a partition begins and ends, how many records are there, and what they are."""
    consumer = reader(servers, "reader")
    start, end = from_leader(consumer, which.topic, lambda: consumer.get_watermark_offsets(which, timeout=ANSWER_S))
    consumer.assign([TopicPartition(which.topic, which.partition, start)])
    digest, count = sha256(), 0
    for message in messages(consumer):
        # Elsewhere the broker or the clock of a client chose the time.
        timestamp = message.timestamp()[1] if which.topic == "orders" else 0
        fields = (message.offset(), message.key(), message.value(), message.headers(), timestamp)
        digest.update(repr(fields).encode())
        count += 1
    consumer.close()
    return {"start": start, "end": end, "records": count, "sha256": digest.hexdigest()}


def messages(consumer: Consumer) -> Iterator[Message]:
    """Every record up to the end of the one partition that is assigned."""
    by = time.monotonic() + 2 * ANSWER_S
    while time.monotonic() < by:
        message = consumer.poll(1)
        if message is None:
            continue
        error = message.error()
        if error is None:
            yield message
        elif error.code() == KafkaError._PARTITION_EOF:
            return
        else:
            raise KafkaException(error)
    raise TimeoutError("the end of the partition was not reached")


def committed(servers: str, group: str) -> list[list[Any]]:
    """Offset and metadata of each partition of `orders`."""
    member = reader(servers, group)
    offsets = member.committed([TopicPartition("orders", index) for index in range(PARTITIONS)], timeout=ANSWER_S)
    member.close()
    return [[offset.offset, offset.metadata] for offset in offsets]


def reader(servers: str, group: str, more: dict[str, str] | None = None) -> Consumer:
    return Consumer(
        {
            "bootstrap.servers": servers,
            "group.id": group,
            "enable.auto.commit": False,
            "auto.offset.reset": "error",
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,
            "check.crcs": True,
            **(more or {}),
        }
    )


def from_leader[Value](consumer: Consumer, topic: str, request: Callable[[], Value]) -> Value:
    """Repeat a request for offsets until the partition's leader responds, with new metadata for each attempt.

    If librdkafka has cached that a partition has no leader, it fails such a request without asking a broker again.
    """

    def attempt() -> Value:
        consumer.list_topics(topic, timeout=ANSWER_S)
        return request()

    return patiently(attempt)


def patiently[Value](ask: Callable[[], Value]) -> Value:
    """Repeat a request while the leader changes, or does not know its high watermark yet: librdkafka does not."""
    by = time.monotonic() + ANSWER_S
    while True:
        try:
            return ask()
        except KafkaException as error:
            if error.args[0].code() not in LEADER_CHANGES or time.monotonic() > by:
                raise
            time.sleep(0.05)
