"""Each supported library runs unchanged on simulated time, and repeats its run in another process."""

import signal
import threading
import time
from contextlib import suppress
from functools import partial

import pytest
from faststream import AckPolicy, FastStream
from faststream.kafka import KafkaBroker
from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError

from tests.sim.testing.bugs import bill
from tests.sim.testing.shared_search import SharedSearch

ORDERS = 40


async def with_aiokafka(servers, ledger):
    await bill(servers, 0, ledger, mended=True)


async def with_faststream(servers, ledger):
    broker = KafkaBroker(servers.split(","), logger=None)

    @broker.subscriber("orders", group_id="billing", auto_offset_reset="earliest", ack_policy=AckPolicy.ACK)
    def handle(order: int):  # A plain function runs in a thread.
        time.sleep(0.005)
        ledger.append(order)

    await FastStream(broker, logger=None).run()


def with_kafka_python(servers, ledger):
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda number, frame: stopping.set())
    settings = {"auto_offset_reset": "earliest", "enable_auto_commit": False, "session_timeout_ms": 10_000}
    consumer = KafkaConsumer("orders", bootstrap_servers=servers, group_id="billing", **settings)
    producer = KafkaProducer(bootstrap_servers=servers)
    while not stopping.is_set():
        for records in consumer.poll(1000).values():
            for record in records:
                ledger.append(int(record.value))
                producer.send("invoices", record.value)
            producer.flush()
        with suppress(KafkaError):
            consumer.commit()
    consumer.close()


async def all_are_billed(service, world):
    await world.create_topic("orders", 3)
    await world.create_topic("invoices")
    world.produce("orders", map(str, range(ORDERS)))
    ledger = world.ledger()
    for _ in range(2):
        world.spawn(service, world.bootstrap_servers, ledger)
    await world.settled("billing")
    assert set(ledger) == set(range(ORDERS))


SERVICES = (with_aiokafka, with_faststream, with_kafka_python)


@pytest.fixture(scope="module")
def searches():
    """The second process has the opposite order, because a run must not depend on those before it."""
    scenarios = [(service, partial(all_are_billed, service)) for service in SERVICES]
    options = {"faults": "kill stop node-kill", "seconds": 6, "nodes": 3}
    return [SharedSearch(dict(order), 1, **options) for order in (scenarios, scenarios[::-1])]


@pytest.mark.parametrize("service", SERVICES)
def test_a_library_runs_through_faults_and_repeats_in_another_process(service, searches):
    first, again = (search.passed(service) for search in searches)

    assert len(first.faults) > 1
    assert first.digest == again.digest
