"""After the last record of a log is erased, every client still reads to its end, and goes on from there."""

from contextlib import closing

import pytest
from confluent_kafka import Producer

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.activity import fetches_at
from odradek.io.main import main
from odradek.io.testing import Broker
from odradek.io.tools.lag.monitor import Monitor
from odradek.io.tools.lag.verdict import Status
from tests.compat import queueing
from tests.compat.conftest import each_library
from tests.support.waiting import BOUND_S, wait_until

BATCHES = {0: [["bob", "alice", "bob"], ["alice"]], 1: [["bob"], ["bob", "alice"]], 2: [["alice", "alice"]]}
"""The keys of each partition's batches. One log ends in an empty batch, one in a thinned batch, and one has no record
left."""
ENDS = {TopicPartition("t", number): sum(map(len, batches)) for number, batches in BATCHES.items()}
KEPT = [[0, 0], [0, 2], [1, 0], [1, 1]]
AFTER_LAST_BATCHES = dict(zip(ENDS, (3, 3, 0), strict=True))
"""Where kafka-go waits. It moves only past a batch from which it has delivered a record, even a control record."""


@pytest.fixture
def broker():
    with Broker(config=queueing.SETTINGS | {"group.initial.rebalance.delay.ms": "0"}) as running:
        yield running


@pytest.fixture
def admin(broker):
    with Client(broker.bootstrap_servers) as connected:
        yield connected


def write(broker, topic, partition, batches):
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "enable.idempotence": True, "linger.ms": 1000})
    producer.list_topics(topic, BOUND_S)
    for keys in batches:
        for key in keys:
            producer.produce(topic, "plain job", key, partition)
        assert producer.flush(BOUND_S) == 0


def erase_alice(broker, topic):
    assert main(["erase", topic, "--key", "alice", "--execute", "-b", broker.bootstrap_servers]) == 0


def test_a_member_fetches_up_to_the_end_and_the_lag_monitor_agrees(client, worker, broker, admin):
    admin.create_topics(["t"], partitions=len(BATCHES), configs={}).checked()
    for partition, batches in BATCHES.items():
        write(broker, "t", partition, batches)
    erase_alice(broker, "t")
    member = worker(client)
    seen = []

    def positions():
        seen.extend(member.poll()["seen"])
        fetches = sorted(fetches_at(admin.any(), ["t"], ["g"]).listed, key=lambda fetch: fetch.offset)
        return {fetch.partition: fetch.offset for fetch in fetches}, sorted(seen)

    ends = AFTER_LAST_BATCHES if client.name == "kafka-go" else ENDS
    member.join(group="g", topic="t", session_ms=6000)
    wait_until(positions, "fetches at the ends", accept=lambda found: found == (ends, KEPT))
    member.commit()

    # As with the markers of transactions, a committed offset may stay before offsets that have no record.
    group = Monitor().poll(admin).groups["g"]
    assert group.status is Status.OK and all(lag.age.drained or not lag.lag for lag in group.partitions.values()), group

    for partition in BATCHES:
        write(broker, "t", partition, [["carol"]])
    all_records = sorted([*KEPT, *([at.partition, end] for at, end in ENDS.items())])
    wait_until(positions, "the next records", accept=lambda found: found[1] == all_records)


@each_library(queueing.LIBRARIES)
def test_a_share_group_finishes_the_log(library, broker, tmp_path):
    with closing(queueing.Queue(broker.bootstrap_servers, tmp_path, 60_000, 0)) as queue:
        write(broker, queueing.TOPIC, 0, [*BATCHES[1], *BATCHES[0]])
        erase_alice(broker, queueing.TOPIC)

        queue.start(library)
        queue.wait_until_done()

        assert sorted(queue.reports()["got"]) == [0, 1, 3, 5]
