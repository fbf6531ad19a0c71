"""`python records.py HOME` starts a node on the data in HOME, and writes a record with each codec through librdkafka.
After a kill of the node, it reads all records of the topic with a group of kafka-python, and prints their keys."""

import platform
import sys
from itertools import islice

from confluent_kafka import Producer
from kafka import KafkaConsumer

from odradek.io.testing import Broker

CODECS = ("none", "gzip", "lz4", "zstd")
TIMEOUT_S = 120


def write(servers, codec):
    """Return the offset of the new record. Its value is long, since librdkafka compresses only what gets shorter."""
    deliveries = []
    key = f"{platform.machine()} {codec}"
    producer = Producer({"bootstrap.servers": servers, "compression.type": codec, "enable.idempotence": True})
    producer.produce("orders", 100 * key, key, 0, on_delivery=lambda error, message: deliveries.append(message))
    producer.flush(TIMEOUT_S)
    assert deliveries[0].error() is None, deliveries[0].error()
    return deliveries[0].offset()


if __name__ == "__main__":
    with Broker(home=sys.argv[1]) as broker:
        offsets = [write(broker.bootstrap_servers, codec) for codec in CODECS]
        broker.kill()
        broker.start()
        consumer = KafkaConsumer(
            "orders",
            bootstrap_servers=broker.bootstrap_servers,
            group_id=platform.machine(),
            auto_offset_reset="earliest",
            consumer_timeout_ms=1000 * TIMEOUT_S,
        )
        for record in islice(consumer, offsets[-1] + 1):
            assert record.value == 100 * record.key
            print("read", record.key.decode())
        consumer.close()
