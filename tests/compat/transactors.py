"""This module drives the client libraries that have transactions, each in a worker process.

All workers accept these commands:

    start(name, timeout_ms)   begin()   send(topic, [[partition, value]…])   offsets([[partition, offset]…])
    commit()   abort()   subscribe(group, topic, isolation, session_ms)   leave()
    poll(count) -> [[partition, offset, value]…]

`send` returns when the records are acknowledged.  `offsets` are those of the subscription, as the member of its last
`poll`.  franz-go has `copy` in the place of `offsets` (see `tests/go/franz.go`).
"""

from collections.abc import Iterable

import attrs
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.compat.harness import CLIENTS, Worker
from tests.support.waiting import wait_until

TRANSACTORS = {
    name: attrs.evolve(CLIENTS[name], program=f"txn_{CLIENTS[name].program}")
    for name in ("librdkafka", "kafka-python", "aiokafka", "kafkajs", "java", "franz-go", "sarama")
}
WITH_OFFSETS = [name for name in TRANSACTORS if name != "franz-go"]
FEW_SHARDS = {"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}
SHORT_SESSIONS = {
    "group.min.session.timeout.ms": "1000",
    "group.consumer.session.timeout.ms": "3000",
    "group.consumer.heartbeat.interval.ms": "200",
    "group.consumer.assignment.interval.ms": "100",
}
COMMITTED = "read_committed"
END = "end"


def create_topics(servers: str, names: Iterable[str], partitions: int) -> None:
    admin = AdminClient({"bootstrap.servers": servers, "log_level": 2})
    for created in admin.create_topics([NewTopic(name, partitions) for name in names]).values():
        created.result(60)


def write_plain(servers: str, topic: str, records: Iterable[tuple[int, str]]) -> None:
    """Write (partition, value) outside of any transaction."""
    settings = {"enable.idempotence": True, "queue.buffering.max.messages": 0, "batch.num.messages": 500}
    producer = Producer({"bootstrap.servers": servers, "log_level": 2, **settings})
    producer.list_topics(topic, 60)
    for partition, value in records:
        producer.produce(topic, value, partition=partition)
    assert producer.flush(60) == 0


def read_until(worker: Worker, value: str, times: int = 1) -> list[list]:
    """Everything that the worker polls until it has seen a value so often."""
    found: list[list] = []

    def look() -> int:
        found.extend(worker.poll(count=10_000))
        return sum(record[2] == value for record in found)

    wait_until(look, f"records with {value!r}", accept=lambda seen: seen >= times)
    return found
