"""What any client wrote, with any codec, every client reads identically: all write one topic, and each reads it."""

import pytest

from odradek.io.testing import Broker
from tests.compat.harness import (
    ALL_CLIENTS,
    EMPTIES,
    FEATURES,
    REFERENCE,
    WILD_HEADERS,
    assert_same,
    in_order,
    made_records,
    placed,
    why_absent,
)

PARTITIONS = 3
READ_BY_ALL = FEATURES - {WILD_HEADERS}


@pytest.fixture(scope="module")
def broker():
    with Broker() as running:
        yield running


@pytest.fixture(scope="module")
def written(broker, workers):
    """The records, with the timestamps that they got.  A client that is absent skips or fails as a reader."""
    records = []
    reference = workers.start(REFERENCE, broker.bootstrap_servers)
    try:
        reference.create_topic(topic="t", partitions=PARTITIONS, configs={"retention.ms": "-1"})
        for client in ALL_CLIENTS:
            if why_absent(client) is None:
                records += write_with_each_codec(workers, client, broker.bootstrap_servers)
        read = reference.consume("t")
    finally:
        workers.end(reference)
    assert_same(in_order(records), read)
    return read


def write_with_each_codec(workers, client, servers):
    writer, written = workers.start(client, servers), []
    try:
        for seed, codec in enumerate(client.codecs):
            records = made_records(300, PARTITIONS, READ_BY_ALL - client.cannot_write, seed)
            written += placed(records, writer.produce(topic="t", records=records, compression=codec))
    finally:
        workers.end(writer)
    return written


def test_a_client_reads_what_every_client_wrote(client, worker, written):
    if EMPTIES in client.cannot_read:
        written = [record._replace(key=record.key or None, value=record.value or None) for record in written]

    assert_same(written, worker(client).consume("t"))
