"""Stream processors with exactly-once: they and the broker are killed while a transaction is open."""

import json
import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from odradek.io.testing import Broker

PATIENCE_S = 90
LAST = 1000
FUNCTIONS = {"quix_once.py": lambda number: number * (number + 1) // 2, "faust_once.py": lambda number: number * number}
SMALL = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "num.partitions": "1"}


def results_until(number, broker, running, isolation):
    """The output from its start to the result for this number."""
    settings = {"bootstrap.servers": broker.bootstrap_servers, "group.id": "test", "isolation.level": isolation}
    found, deadline = [], time.monotonic() + PATIENCE_S
    with closing(Consumer(settings | {"enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition("results", 0, 0)])
        while not found or found[-1][0] != number:
            assert running.process.poll() is None
            assert time.monotonic() < deadline, f"no result for {number}; the last were {found[-3:]}"
            message = consumer.poll(0.5)
            if message is not None and not message.error():
                found.append(json.loads(message.value()))
    return found


@pytest.mark.parametrize("program", FUNCTIONS)
def test_each_input_has_one_committed_result_after_kill_9(program, app):
    with Broker(config=SMALL) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "enable.idempotence": True, "log_level": 0})
        producer.list_topics("results", PATIENCE_S)
        for number in range(1, LAST + 2):
            producer.produce("numbers", key=b"all", value=b"%d" % number)
        assert producer.flush(PATIENCE_S) == 0

        for hangs_at in (250, 630):
            running = app(program, broker.bootstrap_servers, str(hangs_at))
            results_until(hangs_at, broker, running, "read_uncommitted")
            running.kill()
        broker.kill()
        broker.start()
        running = app(program, broker.bootstrap_servers, "0")

        committed = results_until(LAST, broker, running, "read_committed")
        assert committed == [[number, FUNCTIONS[program](number)] for number in range(1, LAST + 1)]
        assert len(results_until(LAST, broker, running, "read_uncommitted")) >= LAST + 2
