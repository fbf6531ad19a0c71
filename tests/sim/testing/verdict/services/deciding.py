"""Writes a decision for each order, in the way that DECISION names. BUG spoils it."""

import asyncio
import json
import os
import sqlite3
from urllib.request import urlopen

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

BUG = "BUG" in os.environ
SEATS = 8
bookings = sqlite3.connect(":memory:" if BUG else os.environ["DATABASE"], isolation_level=None)


def looked_up(field, fallback):
    """The bug: it goes on with a fallback. Without it, the process ends and tries again."""
    try:
        return json.load(urlopen("http://directory/entry", timeout=30))[field]
    except OSError:
        if BUG:
            return fallback
        raise


def payouts(order):
    return [{"order": order["id"], "account": looked_up("account", "DE00-0000")}]


def decisions(order):
    return [{"order": order["id"], "status": looked_up("status", "rejected")}]


def alerts(order):
    """The bug: each alert comes twice, and without its content."""
    return [{"order": order["id"]}] * 2 if BUG else [{"order": order["id"], "customer": order["customer"]}]


def tickets(order):
    """The bug: it counts the seats only in memory."""
    bookings.execute("create table if not exists bookings (id text primary key)")
    bookings.execute("insert or ignore into bookings values (:id)", order)
    [(number,)] = bookings.execute("select rowid from bookings where id = :id", order)
    return [{"order": order["id"], "status": "confirmed" if number <= SEATS else "full"}]


async def main():
    topic = os.environ["DECISION"]
    consumer = AIOKafkaConsumer("orders", group_id="shop", enable_auto_commit=False, fetch_max_wait_ms=10_000)
    async with consumer, AIOKafkaProducer(acks="all") as producer:
        async for record in consumer:
            for decision in globals()[topic](json.loads(record.value)):
                await producer.send_and_wait(topic, json.dumps(decision).encode())
            await consumer.commit()


asyncio.run(main())
