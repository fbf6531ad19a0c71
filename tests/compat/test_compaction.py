"""Every client rebuilds a table from a compacted topic, whose broker and worker were killed while it was written.

At full size: `TABLE_KEYS=100000 pytest tests/compat/test_compaction.py`, with 2,000,000 writes.
"""

import os
import signal
import time
from collections import Counter
from pathlib import Path
from random import Random

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.testing import Broker
from tests.compat.harness import CODECS
from tests.support.waiting import wait_until

KEYS = int(os.environ.get("TABLE_KEYS", "1000"))
WRITES = 20 * KEYS
PARTITIONS = 2
PATIENCE_S = 500
TOPIC = {
    "cleanup.policy": "compact",
    "segment.bytes": str(max(20_000, 20 * KEYS)),
    "max.compaction.lag.ms": "1000",
}


@pytest.fixture(scope="module")
def broker():
    with Broker(config={"log.cleaner.backoff.ms": "100"}, log_level="info") as running:
        yield running


def kill_worker(broker) -> bool:
    """Kill the child of this broker, if it has one."""
    for status in Path("/proc").glob("[0-9]*/status"):
        try:
            if f"\nPPid:\t{broker.pid}\n" in status.read_text("utf-8", "replace"):
                os.kill(int(status.parent.name), signal.SIGKILL)
                return True
        except OSError:
            continue
    return False


@pytest.fixture(scope="module")
def table(broker):
    """By key, the partition, offset, timestamp and value of its last record; once all others are removed."""
    servers = {"bootstrap.servers": broker.bootstrap_servers, "log_level": 0}
    admin = AdminClient(servers)
    admin.create_topics([NewTopic("table", PARTITIONS, config=TOPIC)])["table"].result(PATIENCE_S)
    rng, newest, ends = Random(1), {}, Counter()
    began = int(time.time() * 1000) - WRITES
    for number, codec in enumerate(CODECS):
        settings = {"compression.type": codec, "batch.num.messages": 4**number + KEYS // 1000}
        producer = Producer({**servers, **settings, "enable.idempotence": True, "queue.buffering.max.messages": 0})
        for write in range(number * WRITES // len(CODECS), (number + 1) * WRITES // len(CODECS)):
            # Later producers use fewer keys, so that records of every codec stay.
            key = write if write < KEYS else rng.randrange(KEYS - number * KEYS // len(CODECS))
            value, partition = None if rng.random() < 0.1 else b"value %d" % write, key % PARTITIONS
            producer.produce("table", value, b"key %d" % key, partition, timestamp=began + write)
            newest[key] = (partition, ends[partition], began + write, value and value.hex())
            ends[partition] += 1
        if number % 2:
            broker.kill()
            broker.start()
        else:
            wait_until(lambda: kill_worker(broker), "a worker", 0.05, bound_s=PATIENCE_S)
        assert producer.flush(PATIENCE_S) == 0
    last = [f"-{partition} upto={end} " for partition, end in ends.items()]
    wait_until(lambda: all(words in broker.log() for words in last), "the last passes", 0.05, bound_s=PATIENCE_S)
    broker.restart()
    return {(b"key %d" % key).hex(): found for key, found in newest.items()}


def test_a_consumer_reads_exactly_the_newest_record_of_each_key(client, worker, table):
    read = worker(client).consume("table")

    assert len(read) == KEYS
    assert {record.key: (record.partition, record.offset, record.timestamp, record.value) for record in read} == table
