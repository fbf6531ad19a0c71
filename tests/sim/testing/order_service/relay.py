"""Publishes the rows of the outbox to the topic `paid`. BUG is `delete-first`."""

import os
import time

import psycopg
from confluent_kafka import Producer

BUG = os.environ.get("BUG")
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "enable.idempotence": True})
database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)


def delete(order_id):
    database.execute("delete from outbox where id = %s", [order_id])


def delivered(error, message):
    if error is None and BUG != "delete-first":
        delete(message.value().decode())


while True:
    for (order_id,) in database.execute("select id from outbox order by id limit 50").fetchall():
        if BUG == "delete-first":
            delete(order_id)
        producer.produce("paid", order_id, on_delivery=delivered)
    producer.flush()
    time.sleep(0.5)
