"""Keeps the latest order of each customer. The bug: it commits first."""

import psycopg
from shop import BUG, DATABASE, poll, subscribed

UPSERT = """insert into latest values (%(customer)s, %(version)s, %(amount)s, now()) on conflict (customer) do update
    set version = excluded.version, amount = excluded.amount, at = now() where latest.version < excluded.version"""

consumer = subscribed()
database = psycopg.connect(DATABASE, autocommit=True)
while True:
    if orders := poll(consumer):
        if BUG:
            consumer.commit(asynchronous=False)
        database.cursor().executemany(UPSERT, orders)
        if not BUG:
            consumer.commit(asynchronous=False)
