"""Three services book payments in PostgreSQL, and contend for the row that holds the total."""

import asyncio

import asyncpg
from aiokafka import AIOKafkaConsumer

SCHEMA = "create table payments (id int primary key, at timestamptz, token uuid); create table total as select 0 as n"
INSERT = "insert into payments values ($1, now(), gen_random_uuid()) on conflict do nothing returning token"
SETTINGS = {"auto_offset_reset": "earliest", "enable_auto_commit": False, "metadata_max_age_ms": 5000}


async def book(url, idempotent):
    """The service ends at an error, and its next life gets the payment again."""
    connection = await asyncpg.connect(url)
    async with AIOKafkaConsumer("payments", group_id="booking", **SETTINGS) as consumer:
        async for record in consumer:
            async with connection.transaction():
                token = await connection.fetchval(INSERT, int(record.value))
                if token or not idempotent:
                    await connection.execute("update total set n = n + 1 where $1::text is not null", str(token))
                await asyncio.sleep(0.02)
            await consumer.commit()


async def all_are_booked_once(idempotent, payments, world):
    database = world.postgres()
    await database.query(SCHEMA)
    await world.create_topic("payments", partitions=3)
    world.produce("payments", map(str, range(payments)))
    for _ in range(3):
        world.spawn(book, database.url, idempotent)
    await world.settled("booking")
    assert await database.query("select n from total") == [(payments,)]
