"""Stores each order with a row in an outbox, and publishes those rows. The bug: it deletes them before it sends."""

import time
from contextlib import nullcontext

import psycopg
from confluent_kafka import Producer
from shop import BUG, DATABASE, KAFKA, poll, send_all, subscribed

STORE = """with new as (insert into orders select unnest(%s::text[]) on conflict do nothing returning id)
    insert into outbox select id from new"""

consumer = subscribed()
producer = Producer(KAFKA)
database = psycopg.connect(DATABASE, autocommit=True)
relayed_at = 0
while True:
    if orders := poll(consumer):
        database.execute(STORE, [[order["id"] for order in orders]])
        consumer.commit(asynchronous=False)
    if time.monotonic() > relayed_at + 3:
        relayed_at = time.monotonic()
        with nullcontext() if BUG else database.transaction():
            rows = database.execute("delete from outbox returning id").fetchall()
            send_all(producer, [("accepted", {"order": order_id}) for (order_id,) in rows])
