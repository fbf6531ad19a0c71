"""Forwards the large orders. The bug: it commits all that it has fetched after the first record."""

import asyncio
import json
import os

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer


async def main():
    consumer = AIOKafkaConsumer("orders", group_id="shop", auto_offset_reset="earliest", enable_auto_commit=False)
    async with consumer, AIOKafkaProducer(acks="all") as producer:
        while True:
            for records in (polled := await consumer.getmany(timeout_ms=1000)).values():
                for record in records:
                    if json.loads(record.value)["amount"] > 12:
                        await producer.send_and_wait("large-orders", record.value)
                    if "BUG" in os.environ:
                        await consumer.commit()
            if polled:
                await consumer.commit()


asyncio.run(main())
