"""Records that show what a copy loses, and a reader that does not share code with the commands."""

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from tests.docs.session import PATIENCE_S

AWKWARD = (
    {"partition": 0, "key": b"\xff\0", "value": bytes(range(256)), "headers": [("trace", b"\x80"), ("trace", None)]},
    {"partition": 1, "key": b"tombstone", "value": None},
    {"partition": 1, "key": b"", "value": b""},
    {"partition": 2, "key": None, "value": "two\r\nlines\u2028é".encode()},
    {"partition": 2, "key": b"old", "value": b'{"id":9007199254740993}', "timestamp": 1_700_000_000_000},
)
"""For a topic with three partitions.  A copy that places records by their keys gets them wrong."""


def write(broker, topic, records=AWKWARD):
    producer, errors = Producer({"bootstrap.servers": broker}), []
    for record in records:
        producer.produce(topic, **record, on_delivery=lambda error, _: errors.append(error))
    producer.flush(PATIENCE_S)
    assert errors == [None] * len(records)


def write_until_refused(broker, topic):
    """Write values of 200 kB until one is not acknowledged in time.  Returns those that were."""
    producer = Producer({"bootstrap.servers": broker, "message.timeout.ms": 5000, "linger.ms": 0, "log_level": 0})
    acknowledged, errors = [], []
    for number in range(1000):
        value = b"%d " % number + b"x" * 200_000
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush(PATIENCE_S)
        if errors[-1] is not None:
            return acknowledged
        acknowledged.append(value)
    raise AssertionError("no record was refused")


def read(broker, topic):
    """Partition, key, value, headers and timestamp of each committed record, in the order of partitions and offsets."""
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer({"bootstrap.servers": broker, "fetch.wait.max.ms": 10} | settings)
    unread = set(consumer.list_topics(topic, PATIENCE_S).topics[topic].partitions)
    consumer.assign([TopicPartition(topic, number, 0) for number in unread])
    found = []
    while unread:
        one = consumer.poll(PATIENCE_S)
        if one.error():
            assert one.error().code() == KafkaError._PARTITION_EOF
            unread.discard(one.partition())
        else:
            found.append((one.partition(), one.key(), one.value(), one.headers(), one.timestamp()))
    consumer.close()
    return sorted(found, key=lambda record: record[0])


def values(broker, topic):
    return [record[2] for record in read(broker, topic)]
