"""The soak's client of each library reads the partitions that it was given.  A history of empty polls is valid, so the
history checker would not notice a client that reads nothing while faults are injected."""

from contextlib import closing

import pytest

from odradek.io.testing import Broker
from tests.soak.course import BROKER_CONFIG
from tests.soak.drivers import BEGINNING, LIBRARIES, Record, Settings, driver_of
from tests.soak.scribe import Key

PARTITION = Key("orders", 0)
TIMEOUT_S = 30
POLLS_MAX = 300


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
