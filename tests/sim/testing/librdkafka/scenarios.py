"""Services that use each kind of client of confluent-kafka correctly, and a scenario for each.

`python -m tests.sim.testing.librdkafka.scenarios SEEDS [NAME ...]` runs them under all faults, twice and in separate
processes. It prints how many seeds repeated, and what a seed costs.
"""

import asyncio
import signal
import sys
import threading
import time
from contextlib import suppress
from functools import partial
from statistics import median

import confluent_kafka
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from odradek.sim.testing import simulate

ORDERS = 300
CLASSIC = {"session.timeout.ms": 10_000}
KIP_848 = {"group.protocol": "consumer"}


def consumer_settings(servers):
    return {
        "bootstrap.servers": servers,
        "group.id": "billing",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }


def bill(servers, ledger, settings, commit_first=False):
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda number, frame: stopping.set())
    consumer = Consumer(consumer_settings(servers) | settings)
    consumer.subscribe(["orders"])
    while not stopping.is_set():
        records = [record for record in consumer.consume(100, 0.3) if not record.error()]
        if records and commit_first:
            consumer.commit(asynchronous=False)
        for record in records:
            time.sleep(0.005)
            ledger.append(int(record.value()))
        if records and not commit_first:
            consumer.commit(asynchronous=False)
    consumer.close()


async def bill_with_asyncio(servers, ledger):
    from confluent_kafka.aio import AIOConsumer, AIOProducer  # noqa: PLC0415 - older wheels lack it

    consumer = AIOConsumer(consumer_settings(servers) | CLASSIC)
    producer = AIOProducer({"bootstrap.servers": servers})
    await consumer.subscribe(["orders"])
    while True:
        if records := [record for record in await consumer.consume(100, 0.3) if not record.error()]:
            deliveries = [await producer.produce("invoices", record.value()) for record in records]
            await producer.flush()
            for invoice in await asyncio.gather(*deliveries):
                ledger.append(int(invoice.value()))
            await consumer.commit(asynchronous=False)


async def bill_with_faststream(servers, ledger):
    from faststream import AckPolicy, FastStream  # noqa: PLC0415 - its import takes a second
    from faststream.confluent import KafkaBroker  # noqa: PLC0415

    broker = KafkaBroker(servers, logger=None)

    @broker.subscriber("orders", group_id="billing", auto_offset_reset="earliest", ack_policy=AckPolicy.ACK)
    async def handle(order: int):
        ledger.append(order)

    await FastStream(broker, logger=None).run()


def bill_from_a_queue(servers, ledger):
    settings = {"bootstrap.servers": servers, "group.id": "billing", "share.acknowledgement.mode": "explicit"}
    with confluent_kafka.ShareConsumer(settings) as consumer:
        consumer.subscribe(["orders"])
        while True:
            for record in consumer.poll(1):
                ledger.append(int(record.value()))
                consumer.acknowledge(record, confluent_kafka.AcknowledgeType.ACCEPT)
            consumer.commit_sync()


def copy_exactly_once(servers, transactional_id):
    producer = Producer({"bootstrap.servers": servers, "transactional.id": transactional_id, "compression.type": "lz4"})
    producer.init_transactions()
    consumer = Consumer(consumer_settings(servers) | CLASSIC)
    consumer.subscribe(["orders"])
    while True:
        if records := [record for record in consumer.consume(100, 0.5) if not record.error()]:
            producer.begin_transaction()
            for record in records:
                producer.produce("invoices", record.value())
            positions = consumer.position(consumer.assignment())
            producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata())
            producer.commit_transaction()


async def start_orders(world, orders):
    await world.create_topic("orders", 4)
    await world.create_topic("invoices", 2)
    world.produce("orders", map(str, range(orders)))


async def all_are_billed(service, arguments, world, orders=ORDERS):
    await start_orders(world, orders)
    ledger = world.ledger()
    for _ in range(2):
        world.spawn(service, world.bootstrap_servers, ledger, *arguments)
    await world.settled("billing")
    assert set(ledger) == set(range(orders))


async def all_are_copied_once(world, orders=ORDERS):
    await start_orders(world, orders)
    for number in range(2):
        world.spawn(copy_exactly_once, world.bootstrap_servers, f"copier-{number}")
    await world.settled("billing", ["orders"])
    await asyncio.sleep(1)
    assert sorted(int(invoice.value) for invoice in await world.read("invoices")) == list(range(orders))


def start_share_group_at_earliest(servers):
    reset = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    admin = AdminClient({"bootstrap.servers": servers})
    for future in admin.incremental_alter_configs(
        [ConfigResource("group", "billing", incremental_configs=[reset])]
    ).values():
        future.result()


async def the_queue_is_worked_off(world, orders=ORDERS):
    await asyncio.to_thread(start_share_group_at_earliest, world.bootstrap_servers)
    await start_orders(world, orders)
    ledger = world.ledger()
    for _ in range(2):
        world.spawn(bill_from_a_queue, world.bootstrap_servers, ledger)
    while len(set(ledger)) < orders:
        await asyncio.sleep(1)


def create_topics(servers, names):
    admin = AdminClient({"bootstrap.servers": servers})
    for name in names:
        while name not in admin.list_topics(timeout=60).topics:
            with suppress(KafkaException):
                admin.create_topics([NewTopic(name, 1, 1)])[name].result()
            time.sleep(1)


async def topics_are_created(world, orders=ORDERS):
    await start_orders(world, orders)
    names = [f"region-{number}" for number in range(5)]
    world.spawn(create_topics, world.bootstrap_servers, names)
    admin = AdminClient({"bootstrap.servers": world.bootstrap_servers})
    while not set(names) <= set(admin.list_topics().topics):
        await asyncio.sleep(1)


SCENARIOS = {
    "classic": partial(all_are_billed, bill, (CLASSIC,)),
    "kip-848": partial(all_are_billed, bill, (KIP_848,)),
    "share": the_queue_is_worked_off,
    "transactions": all_are_copied_once,
    "admin": topics_are_created,
    "asyncio": partial(all_are_billed, bill_with_asyncio, ()),
    "faststream": partial(all_are_billed, bill_with_faststream, ()),
}


def main(seeds, names):
    for name in names or SCENARIOS:
        first = simulate(SCENARIOS[name], seeds)
        second = simulate(SCENARIOS[name], reversed(seeds))[::-1]
        repeated = sum(run.digest == again.digest for run, again in zip(first, second, strict=True))
        costs = [run.processor_s for run in first]
        print(f"{name}: {repeated} of {len(seeds)} repeated; median {median(costs):.2f} s, most {max(costs):.2f} s")


if __name__ == "__main__":
    main(range(int(sys.argv[1])), sys.argv[2:])
