"""Stores each order, and announces it. MODE says what it does with an order that a kill has left unannounced."""

import asyncio
import json
import os
import sqlite3

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

MODE = os.environ["MODE"]
LEASE_S = 200
database = sqlite3.connect(os.environ["DATABASE"], isolation_level=None)
database.execute("create table if not exists charges (order_id text primary key)")


async def announce(producer, topic, order, delay_s=0.2):
    await asyncio.sleep(delay_s)
    await producer.send_and_wait(topic, json.dumps({"id": order}).encode())


async def main():
    consumer = AIOKafkaConsumer("orders", group_id="shop", enable_auto_commit=False)
    async with consumer, AIOKafkaProducer(acks="all") as producer, asyncio.TaskGroup() as timers:
        async for record in consumer:
            order = json.loads(record.value)["id"]
            is_new = database.execute("insert or ignore into charges values (?)", [order]).rowcount
            if MODE == "always-in-a-timer":
                timers.create_task(announce(producer, "paid", order, 0.6))
            elif MODE == "always-cancels" or (MODE == "cancels" and not is_new):
                await announce(producer, "cancelled", order)
            elif is_new:
                await announce(producer, "paid", order)
            elif MODE == "waits":
                timers.create_task(announce(producer, "paid", order, LEASE_S))
            await consumer.commit()


asyncio.run(main())
