"""Java, librdkafka and franz-go send no shape of request that the table in `support/request_shapes.py` lacks.

`tests/sim/test_request_shapes.py` checks that plain seeds of the simulator send every shape of that table.
"""

from functools import partial

import pytest

from tests.compat.conftest import each_library
from tests.compat.harness import CLIENTS, FEATURES, FIRST_TIMESTAMP, TIMESTAMPS, Worker, made_records
from tests.compat.transactors import COMMITTED, FEW_SHARDS, SHORT_SESSIONS, TRANSACTORS, WITH_OFFSETS
from tests.support.recording_relay import recorded_broker
from tests.support.request_shapes import assert_listed
from tests.support.waiting import wait_until

TOPIC = "orders"
PAYMENTS = "payments"
PARTITIONS = 3
RECORDS = made_records(600, PARTITIONS, FEATURES - {TIMESTAMPS})
SESSION_MS = 30_000
PROTOCOLS = ("classic", "consumer")
ALWAYS_USED = (
    *("idempotent Produce", "transactional Produce", "Fetch", "ListOffsets", "DeleteRecords"),
    *("OffsetCommit", "OffsetFetch", "InitProducerId", "TxnOffsetCommit", "EndTxn"),
)


@pytest.fixture
def recorded():
    with recorded_broker(FEW_SHARDS | SHORT_SESSIONS | {"group.initial.rebalance.delay.ms": "0"}) as running:
        yield running


def read_and_commit(member: Worker, count: int) -> None:
    seen = []
    wait_until(lambda: seen.extend(member.poll()["seen"]) or len(seen) >= count, f"{count} records")
    member.commit()


def copy_in_a_transaction(transactor: Worker, library: str) -> None:
    if library not in WITH_OFFSETS:
        names = {"name": "copier", "group": "copiers", "topic": PAYMENTS, "sink": TOPIC}
        assert transactor.copy(**names, session_ms=SESSION_MS, count=PARTITIONS, commit=True)
        return
    transactor.subscribe(group="copiers", topic=PAYMENTS, isolation=COMMITTED, session_ms=SESSION_MS)
    wait_until(partial(transactor.poll, count=1), "a record")
    transactor.begin()
    transactor.offsets(offsets=[[partition, 1] for partition in range(PARTITIONS)])
    transactor.commit()


@each_library(["java", "librdkafka", "franz-go"])
def test_an_application_sends_only_shapes_of_the_table(library, recorded, start_worker):
    """The application uses every command of its worker that concerns records, offsets or transactions."""
    broker, relay = recorded
    application = start_worker(CLIENTS[library], relay.address)
    for topic in (TOPIC, PAYMENTS):
        application.create_topic(topic=topic, partitions=PARTITIONS, configs={})
    members = [start_worker(CLIENTS[library].having({"group.protocol": name}), relay.address) for name in PROTOCOLS]
    for protocol, member in zip(PROTOCOLS, members, strict=True):
        member.join(group=protocol, topic=TOPIC, session_ms=SESSION_MS)

    application.start_sending(topic=TOPIC, records=RECORDS)
    application.finish_sending()
    for member in members:
        read_and_commit(member, len(RECORDS))
    broker.kill()
    broker.start()  # The leader epochs rise, so consumers check their positions.
    application.produce(topic=TOPIC, records=RECORDS, compression="none")
    for member in members:
        read_and_commit(member, len(RECORDS))
        member.leave()

    application.consume(TOPIC, since=FIRST_TIMESTAMP)
    application.ends(topic=TOPIC)
    application.offset_at(topic=TOPIC, partition=0, timestamp=FIRST_TIMESTAMP)
    application.commit_for(group=PROTOCOLS[0], topic=TOPIC, partition=0, offset=1)
    application.committed(group=PROTOCOLS[0], topic=TOPIC)
    application.delete_records(topic=TOPIC, partition=0, before=1)

    transactor = start_worker(TRANSACTORS[library], relay.address)
    transactor.start(name="writer", timeout_ms=120_000)
    for end in (transactor.abort, transactor.commit):
        transactor.begin()
        transactor.send(topic=PAYMENTS, records=[[number % PARTITIONS, "paid" * 100] for number in range(len(RECORDS))])
        end()
    copy_in_a_transaction(transactor, library)

    assert_listed(relay.shapes, expected_apis=ALWAYS_USED)
