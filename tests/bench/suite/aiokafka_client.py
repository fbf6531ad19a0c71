"""`aiokafka_client.py SERVERS classic` runs the commands of `clients.py` with aiokafka."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic


class Commands:
    def __init__(self, servers: str, admin: AIOKafkaAdminClient) -> None:
        self.servers = servers
        self.admin = admin

    async def create(self, topic: str, _: int) -> None:
        await self.admin.create_topics([NewTopic(topic, 1, 1)])

    async def delete(self, topic: str, _: int) -> None:
        await self.admin.delete_topics([topic])

    async def produce(self, topic: str, count: int) -> None:
        async with AIOKafkaProducer(bootstrap_servers=self.servers) as producer:
            await _send(producer, topic, count)

    async def transact(self, topic: str, count: int) -> None:
        producer = AIOKafkaProducer(bootstrap_servers=self.servers, transactional_id=topic)
        async with producer, producer.transaction():
            await _send(producer, topic, count)

    async def subscribe(self, topic: str, reads_committed: int) -> None:
        self.consumer = AIOKafkaConsumer(
            topic,
            bootstrap_servers=self.servers,
            group_id=topic,
            auto_offset_reset="earliest",
            isolation_level="read_committed" if reads_committed else "read_uncommitted",
        )
        await self.consumer.start()

    async def next(self, *_: object) -> int:
        return (await self.consumer.getone()).offset

    async def commit(self, *_: object) -> None:
        await self.consumer.commit()

    async def end(self, topic: str, _: int) -> int:
        partition = TopicPartition(topic, 0)
        return (await self.consumer.end_offsets([partition]))[partition]

    async def rewind(self, *_: object) -> None:
        await self.consumer.seek_to_beginning()

    async def seek(self, topic: str, offset: int) -> None:
        self.consumer.seek(TopicPartition(topic, 0), offset)

    async def close(self, *_: object) -> None:
        await self.consumer.stop()


async def _send(producer: AIOKafkaProducer, topic: str, count: int) -> None:
    await asyncio.gather(*[await producer.send(topic, b"order") for _ in range(count)])


async def main(servers: str) -> None:
    admin = AIOKafkaAdminClient(bootstrap_servers=servers)
    await admin.start()
    commands = Commands(servers, admin)
    print(0, flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        command, topic, number = line.split()
        print(await getattr(commands, command)(topic, int(number)) or 0, flush=True)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
