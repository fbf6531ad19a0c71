"""Two defects of aiokafka are found, and the report tells them apart from the faults of the service."""

import asyncio
from contextlib import suppress
from functools import partial

import pytest
from aiokafka import AIOKafkaConsumer, TopicPartition
from aiokafka.errors import KafkaError

from odradek.sim.testing import ScenarioFailed, simulate

PARTITIONS = [TopicPartition("orders", number) for number in range(6)]


async def replaying(servers):
    """Is busy for a while, and then reads the topic from its beginning."""
    async with AIOKafkaConsumer(bootstrap_servers=servers, group_id="billing", enable_auto_commit=False) as consumer:
        consumer.assign(PARTITIONS)
        consumer.pause(*PARTITIONS)
        await asyncio.sleep(20)
        consumer.resume(*PARTITIONS)
        await consumer.seek_to_beginning()
        while True:
            await consumer.getmany(timeout_ms=1000)
            await consumer.commit()


async def resuming(servers):
    """Reads for a while, and later goes on from its committed offsets.  It never has cause to use "latest"."""
    async with AIOKafkaConsumer(bootstrap_servers=servers, group_id="billing", enable_auto_commit=False) as consumer:
        consumer.assign(PARTITIONS)
        await consumer.commit({partition: await consumer.committed(partition) or 0 for partition in PARTITIONS})
        while True:
            consumer.unsubscribe()
            consumer.assign(PARTITIONS)
            with suppress(KafkaError):
                await consumer.getmany(timeout_ms=1000)
                await consumer.commit()
            await asyncio.sleep(3)


async def scenario(service, world):
    await world.create_topic("orders", len(PARTITIONS))
    world.produce("orders", map(str, range(300)))
    world.spawn(service, world.bootstrap_servers)
    await world.settled("billing", stall_s=30)


@pytest.mark.parametrize(
    ("service", "first_seed", "symptom", "cause"),
    [
        (replaying, 1, "no partition stalls", "keeps asking the old leader of orders-"),
        (resuming, 9, "nothing skipped", "took the error NOT_COORDINATOR of OffsetFetch for 'nothing committed'"),
    ],
)
@pytest.mark.usefixtures("one_core")
def test_a_defect_of_aiokafka_is_named_as_one(service, first_seed, symptom, cause):
    """The first seed meets the defect today. If a change of the broker shifts its steps, a later one does."""
    seeds = range(first_seed, first_seed + 30)

    with pytest.raises(ScenarioFailed, match=f"(?s){symptom}.*{cause}.*defect of the library, not of your code"):
        simulate(partial(scenario, service), seeds, faults="node-stop node-alone", seconds=8)
