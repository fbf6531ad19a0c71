"""Writes exactly one invoice for each order. The bug: its offsets are not part of the transaction."""

import json
import signal
import socket
import time

from confluent_kafka import Producer, TopicPartition
from shop import BUG, KAFKA, subscribed

producer = Producer({**KAFKA, "transactional.id": socket.gethostname()})
producer.init_transactions()
consumer = subscribed()
while True:
    # A watchdog: librdkafka's `send_offsets_to_transaction` can wait for ever for a broker that it has decommissioned.
    signal.alarm(90)
    record = consumer.poll(1)
    if record is None or record.error():
        continue
    membership = consumer.consumer_group_metadata()
    offsets = [TopicPartition(record.topic(), record.partition(), record.offset() + 1)]
    producer.begin_transaction()
    producer.produce("invoices", json.dumps({"order": json.loads(record.value())["id"], "at": time.time()}))
    if not BUG:
        producer.send_offsets_to_transaction(offsets, membership)
    producer.commit_transaction()
    if BUG:
        consumer.commit(offsets=offsets, asynchronous=False)
