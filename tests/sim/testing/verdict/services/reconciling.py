"""Commits each order before its invoice is sent. Every 50 minutes, a job reads all orders again and resends them."""

import json
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from shop import KAFKA, poll, send_all, subscribed

INTERVAL_S = 3000
consumer = subscribed()
producer = Producer({**KAFKA, "linger.ms": 100})


def reconcile():
    reader = Consumer({**KAFKA, "group.id": "reconciling", "enable.auto.commit": False})
    partitions = reader.list_topics("orders", 5).topics["orders"].partitions
    reader.assign([TopicPartition("orders", partition, 0) for partition in partitions])
    while records := reader.consume(50, 3):
        send_all(producer, [("invoices", json.loads(record.value())) for record in records])
    reader.close()


due = time.monotonic() + INTERVAL_S
while True:
    if orders := poll(consumer):
        consumer.commit(asynchronous=False)
        send_all(producer, [("invoices", order) for order in orders])
    if time.monotonic() >= due:
        reconcile()
        due += INTERVAL_S
