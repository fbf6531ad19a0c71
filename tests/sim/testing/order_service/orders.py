"""Charges each order, and stores it with a row of an outbox. BUG is `commit-first` or `no-key`."""

import json
import os

import psycopg
import requests
from confluent_kafka import Consumer, KafkaException

BUG = os.environ.get("BUG")
# librdkafka waits for JoinGroup for up to max.poll.interval.ms. With the default, a power cut of the coordinator
# during a rebalance would stop the group for five minutes.
consumer = Consumer(
    {
        "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
        "group.id": "orders",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "session.timeout.ms": 10_000,
        "max.poll.interval.ms": 60_000,
    }
)
database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
payments = requests.Session()


def charge(order):
    headers = {} if BUG == "no-key" else {"Idempotency-Key": order["id"]}
    while True:
        try:
            response = payments.post("http://localhost:7000/charges", json=order, headers=headers, timeout=1)
            return response.raise_for_status()
        except requests.Timeout, requests.ConnectionError:
            pass


def store(order):
    with database.transaction():
        if database.execute("insert into orders values (%s) on conflict do nothing", [order["id"]]).rowcount:
            database.execute("insert into outbox values (%s)", [order["id"]])


def commit():
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:  # The partitions have moved, and their new owner repeats the work.
        print("commit failed:", error.args[0].name())


consumer.subscribe(["orders"])
while True:
    if orders := [json.loads(message.value()) for message in consumer.consume(20, 0.5) if not message.error()]:
        if BUG == "commit-first":
            commit()
        for order in orders:
            charge(order)
            store(order)
        if BUG != "commit-first":
            commit()
