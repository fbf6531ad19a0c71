"""Transactions with aiokafka, as a worker (see `transactors`)."""

import asyncio
import logging
import threading

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from worker import serve

TIMEOUT_S = 30


class Transactor:
    def __init__(self, servers):
        self.base = {"bootstrap_servers": servers, "metadata_max_age_ms": 2000}

    async def start(self, name, timeout_ms):
        self.producer = AIOKafkaProducer(transactional_id=name, transaction_timeout_ms=timeout_ms, **self.base)
        await self.producer.start()

    async def begin(self):
        await self.producer.begin_transaction()

    async def send(self, topic, records):
        sent = [await self.producer.send(topic, value.encode(), partition=partition) for partition, value in records]
        await asyncio.gather(*sent)

    async def offsets(self, offsets):
        positions = {TopicPartition(self.topic, partition): offset for partition, offset in offsets}
        await self.producer.send_offsets_to_transaction(positions, self.group)

    async def commit(self):
        await self.producer.commit_transaction()

    async def abort(self):
        await self.producer.abort_transaction()

    async def subscribe(self, group, topic, isolation, session_ms):
        self.group, self.topic = group, topic
        self.consumer = AIOKafkaConsumer(
            topic,
            group_id=group,
            isolation_level=isolation,
            enable_auto_commit=False,
            auto_offset_reset="earliest",
            session_timeout_ms=session_ms,
            heartbeat_interval_ms=300,
            fetch_max_wait_ms=100,
            **self.base,
        )
        await self.consumer.start()

    async def poll(self, count):
        found = await self.consumer.getmany(timeout_ms=100, max_records=count)
        return [
            [message.partition, message.offset, message.value.decode()] for some in found.values() for message in some
        ]

    async def leave(self):
        await self.consumer.stop()


class Blocking:
    """Runs each command in an event loop that goes on between the commands."""

    def __init__(self, servers):
        self.transactor, self.loop = Transactor(servers), asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def __getattr__(self, name):
        command = getattr(self.transactor, name)
        return lambda **given: asyncio.run_coroutine_threadsafe(command(**given), self.loop).result(TIMEOUT_S)


logging.disable(logging.ERROR)
serve(Blocking)
