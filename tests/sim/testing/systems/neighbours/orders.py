"""For each order, this service calls the stock and sends a mail. With BUG=stock or BUG=mail, it gives that step up."""

import asyncio
import json
import os
import smtplib
from urllib.request import urlopen

from aiokafka import AIOKafkaConsumer


def stock(order):
    urlopen(f"{os.environ['STOCK']}/reservations", order, timeout=10).read()


def mail(order):
    with smtplib.SMTP(os.environ["MAIL"], local_hostname="orders", timeout=10) as server:
        server.sendmail("shop@example.com", "ann@example.com", f"Subject: Thanks\n\nWe have {json.loads(order)['id']}.")


async def perform(step, order):
    while True:
        try:
            return await asyncio.to_thread(step, order)
        except OSError:
            if os.environ["BUG"] == step.__name__:
                return None
            await asyncio.sleep(5)


async def main():
    settings = {"group_id": "orders", "enable_auto_commit": False, "max_poll_interval_ms": 600_000}
    async with AIOKafkaConsumer("orders", bootstrap_servers=os.environ["ODRADEK_BROKERS"], **settings) as consumer:
        async for order in consumer:
            await perform(stock, order.value)
            await perform(mail, order.value)
            await consumer.commit()


asyncio.run(main())
