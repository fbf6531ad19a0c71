"""Four bugs that services have, each as a small aiokafka service with its mended form, and their scenarios.

    python -m tests.sim.testing.bugs 500     finds each bug, and runs each mended service for so many seeds

The services know nothing of the simulator.
"""

import asyncio
import sys
from collections import Counter
from contextlib import suppress
from functools import partial

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener, TopicPartition
from aiokafka.errors import IllegalStateError, KafkaError

from odradek.sim.testing import ScenarioFailed, simulate

ORDERS = 600
NOT_COMMITTED = (KafkaError, IllegalStateError)


def consumer_of(servers, **settings):
    """`metadata_max_age_ms`: aiokafka may keep asking an old leader for offsets until its metadata expires."""
    usual = {"auto_offset_reset": "earliest", "enable_auto_commit": False, "metadata_max_age_ms": 10_000}
    return AIOKafkaConsumer(bootstrap_servers=servers, group_id="billing", **usual | settings)


async def batches(consumer, listener=None):
    """The records of each poll, with the offsets after them."""
    consumer.subscribe(["orders"], listener=listener)
    while True:
        if polled := await consumer.getmany(timeout_ms=1000, max_records=50):
            offsets = {partition: records[-1].offset + 1 for partition, records in polled.items()}
            yield [record for records in polled.values() for record in records], offsets


async def with_orders(world, service, *arguments, partitions=6, orders=ORDERS):
    await world.create_topic("orders", partitions)
    await world.create_topic("invoices", 2)
    world.produce("orders", map(str, range(orders)))
    for number in range(3):
        world.spawn(service, world.bootstrap_servers, number, *arguments, name="billing")
    await world.settled("billing")


# 1. A commit before the processing


async def bill(servers, number, ledger, mended):
    async with consumer_of(servers) as consumer:
        async for records, offsets in batches(consumer):
            with suppress(*NOT_COMMITTED):
                if not mended:
                    await consumer.commit(offsets)
                for record in records:
                    await asyncio.sleep(0.005)
                    ledger.append(int(record.value))
                if mended:
                    await consumer.commit(offsets)


async def commit_before_processing(mended, world, orders=ORDERS):
    ledger = world.ledger()
    await with_orders(world, bill, ledger, mended, orders=orders)
    assert sorted(set(range(orders)) - set(ledger)) == []


# 2. An effect that is repeated after a fenced commit


async def charge(servers, number, charges, mended):
    async with consumer_of(servers) as consumer:
        async for records, offsets in batches(consumer):
            for record in records:
                await asyncio.sleep(0.005)
                if not mended or int(record.value) not in charges:  # As a unique key in a database.
                    charges.append(int(record.value))
            with suppress(*NOT_COMMITTED):
                await consumer.commit(offsets)


async def duplicate_after_fenced_commit(mended, world, orders=ORDERS):
    charges = []
    await with_orders(world, charge, charges, mended, orders=orders)
    assert [order for order, count in Counter(charges).items() if count > 1] == []


# 3. A transaction without its offsets


async def invoice(servers, number, mended):
    """One partition for each transactional id: aiokafka does not send its generation with the offsets.  No reset of
    offsets: it takes an error of the coordinator for "nothing committed"."""
    async with (
        consumer_of(servers, isolation_level="read_committed", auto_offset_reset="none") as consumer,
        AIOKafkaProducer(bootstrap_servers=servers, transactional_id=f"billing-{number}") as producer,
    ):
        partition = TopicPartition("orders", number)
        consumer.assign([partition])
        while True:
            if records := (await consumer.getmany(timeout_ms=1000, max_records=50)).get(partition):
                offsets = {partition: records[-1].offset + 1}
                async with producer.transaction():
                    for record in records:
                        await producer.send("invoices", record.value)
                    if mended:
                        await producer.send_offsets_to_transaction(offsets, "billing")
                if not mended:
                    await asyncio.sleep(0.05)
                    await consumer.commit(offsets)


async def transaction_without_offsets(mended, world, orders=ORDERS):
    await world.create_topic("orders", 3)
    async with consumer_of(world.bootstrap_servers) as consumer:
        consumer.assign(partitions := [TopicPartition("orders", number) for number in range(3)])
        await consumer.commit(dict.fromkeys(partitions, 0))
    await with_orders(world, invoice, mended, partitions=3, orders=orders)
    await world.nothing_twice("invoices")
    assert len(await world.read("invoices")) == orders


# 4. State that is kept across a revoked partition


class Forgetting(ConsumerRebalanceListener):
    def __init__(self, cache):
        self.cache = cache

    def on_partitions_revoked(self, revoked):
        pass

    def on_partitions_assigned(self, assigned):
        self.cache.clear()


async def count(servers, number, table, mended):
    """`table` has (next offset, count) for each partition; a write that does not advance the offset is refused."""
    cache = {}
    async with consumer_of(servers) as consumer:
        async for records, offsets in batches(consumer, Forgetting(cache) if mended else None):
            for record in records:
                stored = table.get(record.partition, (0, 0))
                following, counted = cache.setdefault(record.partition, stored)
                if record.offset >= following:
                    cache[record.partition] = (record.offset + 1, counted + 1)
                    if record.offset >= stored[0]:
                        table[record.partition] = cache[record.partition]
            with suppress(*NOT_COMMITTED):
                await consumer.commit(offsets)


async def state_across_revocation(mended, world, orders=ORDERS):
    table = {}
    await with_orders(world, count, table, mended, orders=orders)
    assert sum(counted for _, counted in table.values()) == orders


BUGS = {
    commit_before_processing: ("all", "commit after processing"),
    duplicate_after_fenced_commit: ("pause cut nodes", "again: billing"),
    transaction_without_offsets: ("all", "transaction without its offsets"),
    state_across_revocation: ("all", "kept across the revocation"),
}
"""For each scenario: its faults, and the words by which the report names the cause."""


def prove(seeds):
    for scenario, (faults, cause) in BUGS.items():
        try:
            simulate(partial(scenario, False), range(50), faults=faults)
            print(f"{scenario.__name__}: NOT FOUND")
        except ScenarioFailed as failure:
            print(f"{scenario.__name__}: seed {failure.run.seed}; the report names the cause: {cause in str(failure)}")
        try:
            runs = simulate(partial(scenario, True), range(seeds), faults=faults)
            print(f"  mended: {len(runs)} seeds pass, {sum(run.processor_s for run in runs) / len(runs):.2f} s each")
        except ScenarioFailed as failure:
            print(f"  mended: {failure}")


if __name__ == "__main__":
    prove(int(sys.argv[1]))
