"""The soak's client of each library reads the partitions that it was given.  A history of empty polls is valid, so the
history checker would not notice a client that reads nothing while faults are injected."""

from contextlib import closing

import pytest
from confluent_kafka import Producer

from odradek.io.testing import Broker
from tests.soak.course import BROKER_CONFIG
from tests.soak.drivers import BEGINNING, LIBRARIES, Record, Settings, driver_of
from tests.soak.librdkafka import Librdkafka
from tests.soak.scribe import Key

PARTITION = Key("orders", 0)
TIMEOUT_S = 30
POLLS_MAX = 300
ROUND_TRIP_MS = 800


def next_values(client):
    """Return the values of the first poll that has any."""
    for _ in range(POLLS_MAX):
        if records := client.poll(wait_s=0.1, records_max=10):
            return [record.value for record in records]
    return []


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_client_reads_after_each_change_between_subscription_and_assignment(library):
    with Broker(config=BROKER_CONFIG) as broker:
        settings = Settings(broker.bootstrap_servers, "shop", delivery_s=TIMEOUT_S, request_s=TIMEOUT_S)
        with closing(driver_of(library)(settings)) as client:
            client.send([Record(PARTITION, -1, b"key", b"order", (), 1)], TIMEOUT_S)

            for _ in range(2):
                client.subscribe([PARTITION.topic])
                assert next_values(client) == [b"order"]

                client.assign({PARTITION: BEGINNING})
                assert next_values(client) == [b"order"]


@pytest.mark.parametrize(("replaces_consumer", "next_value"), [(True, b"third"), (False, b"first")])
def test_an_unfinished_lookup_moves_librdkafka_back_unless_its_consumer_is_replaced(replaces_consumer, next_value):
    """The broker is librdkafka's own mock, so this bug is the library's. If a release fixes it, the second case fails,
    and `Librdkafka.looking_up` and the warning in docs/using/clients.md can go."""
    mock = Producer({"test.mock.num.brokers": 1, "test.mock.broker.rtt": ROUND_TRIP_MS, "log_level": 0})
    (broker,) = mock.list_topics(timeout=TIMEOUT_S).brokers.values()
    settings = Settings(f"{broker.host}:{broker.port}", "shop", delivery_s=TIMEOUT_S, request_s=TIMEOUT_S)
    first, second, third = (Record(PARTITION, -1, b"key", value, (), 1) for value in (b"first", b"second", b"third"))
    with closing(Librdkafka(settings)) as client:
        client.send([first, second], TIMEOUT_S)
        client.ends([PARTITION])  # The consumer now knows the leader, and so begins its lookup at once.
        client.assign({PARTITION: BEGINNING})
        client.poll(wait_s=ROUND_TRIP_MS / 1000 / 3, records_max=1)  # The lookup is now on its way.
        if not replaces_consumer:
            client.looking_up.clear()

        client.assign({PARTITION: 1})
        assert next_values(client) == [b"second"]
        client.send([third], TIMEOUT_S)

        assert next_values(client)[0] == next_value
