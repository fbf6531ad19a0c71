"""Writes an invoice for each order, and starts anew whenever a check finds no broker.

With EXITS it leaves that to its supervisor. With BUG it gives up after ten seconds, while its process lives on.
With ATTEMPTS it tries every 20 ms, and gives up after so many attempts.
"""

import asyncio
import itertools
import os
from contextlib import suppress

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.errors import KafkaError

ATTEMPTS_MAX = 10 if "BUG" in os.environ else int(os.environ.get("ATTEMPTS", "-1"))
PAUSE_S = 0.02 if "ATTEMPTS" in os.environ else 1


async def invoice():
    consumer = AIOKafkaConsumer("orders", group_id="shop", enable_auto_commit=False, fetch_max_wait_ms=10_000)
    with suppress(KafkaError):
        async with consumer, AIOKafkaProducer(acks="all") as producer:
            async for order in consumer:
                await producer.send_and_wait("invoices", order.value)
                await consumer.commit()


async def has_broker():
    try:
        _, writer = await asyncio.open_connection("localhost", 9092)
    except OSError:
        return False
    writer.close()
    return True


async def main():
    while True:
        work = asyncio.create_task(invoice())
        while await has_broker() and not work.done():
            await asyncio.sleep(5)
        if "EXITS" in os.environ:
            raise SystemExit("no broker")
        work.cancel()
        for attempt in itertools.count():
            if await has_broker():
                break
            await asyncio.sleep(1e6 if attempt == ATTEMPTS_MAX else PAUSE_S)


asyncio.run(main())
