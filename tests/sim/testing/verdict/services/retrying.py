"""Charges each order. One that fails gets a second attempt through `orders.failed`, and then becomes a dead letter.

It also listens to its dead letters. BUG selects a mistake: it `never resumes` the retry topic, or `drops` them.
"""

import asyncio
import os
from http.client import HTTPConnection

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, TopicPartition

BUG = os.environ.get("BUG")
RETRIES = "orders.failed"
DEAD_LETTERS = "parked"
DELAY_S = 4


class Delay(ConsumerRebalanceListener):
    def __init__(self, consumer):
        self.consumer = consumer

    def on_partitions_revoked(self, partitions):
        pass

    def on_partitions_assigned(self, partitions):
        retries = [partition for partition in partitions if partition.topic == RETRIES]
        self.consumer.pause(*retries)
        if BUG != "never resumes":
            asyncio.get_running_loop().call_later(DELAY_S, self.consumer.resume, *retries)


def charge(order):
    connection = HTTPConnection("pay", timeout=5)
    connection.request("POST", "/charges", order.key, {"Idempotency-Key": order.key})
    return connection.getresponse().status == 200


async def main():
    consumer = AIOKafkaConsumer(group_id="shop", enable_auto_commit=False, fetch_max_wait_ms=2000)
    consumer.subscribe(["orders", RETRIES, DEAD_LETTERS], listener=Delay(consumer))
    async with consumer, AIOKafkaProducer(acks="all") as producer:
        async for order in consumer:
            if order.topic == "orders" or (order.topic == RETRIES and BUG != "drops"):
                if charge(order):
                    await producer.send_and_wait("paid", order.value, order.key)
                else:
                    topic = RETRIES if order.topic == "orders" else DEAD_LETTERS
                    await producer.send_and_wait(topic, order.value, order.key, headers=[("x-error", b"no charge")])
            await consumer.commit({TopicPartition(order.topic, order.partition): order.offset + 1})


asyncio.run(main())
