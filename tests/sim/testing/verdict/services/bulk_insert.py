"""Collects orders for two seconds, and stores them with one COPY. The bug: it commits automatically."""

import time

import psycopg
from shop import BUG, DATABASE, poll, subscribed

consumer = subscribed(auto_commit=BUG)
database = psycopg.connect(DATABASE, autocommit=True)
while True:
    orders = []
    deadline = time.monotonic() + 2
    while time.monotonic() < deadline:
        orders += poll(consumer)
    if orders:
        with database.cursor().copy("copy archive (order_id, amount) from stdin") as copy:
            for order in orders:
                copy.write_row((order["id"], order["amount"]))
        if not BUG:
            consumer.commit(asynchronous=False)
