"""What format 7 added to the stored data: the resume points of logs, and the metadata record of a requested hand-over.

A long log has two kinds of resume points: an index of its active segment, and a snapshot of its producers. A follower
that has stopped in the middle of its copy of a compacted partition has the third kind (`begin_copy`).

The nodes need `contents_5.config`.
"""

from pathlib import Path

from confluent_kafka import ElectionType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, PartitionMetadata

from tests.released import contents_6
from tests.released.contents import ANSWER_S, FIRST_TIMESTAMP, Found, from_leader, messages, reader
from tests.released.contents_2 import command, records
from tests.support.waiting import wait_until

LONG, STOCK = "long", "stock"
PADDING = bytes(50_000)
"""It makes a log long, and takes almost no space in an archive."""

RECORDS_PER_TRANSACTION = 100
SEARCHED_RECORDS = (0, 37, 99, 250, 399)
ITEMS = 300
REMOVED_ITEMS = range(0, 250, 10)
COPYING_NODE = 2
STOCK_CONFIG = {
    "cleanup.policy": "compact",
    "segment.bytes": "500000",
    "min.cleanable.dirty.ratio": "0.01",
    "delete.retention.ms": "100",
    "min.insync.replicas": "1",
    "follower.replication.throttled.replicas": "*",
}


def fill(servers: str, replicas: int) -> None:
    """Store something of every kind."""
    write_long_log(servers, min(replicas, 2))
    contents_6.fill(servers, replicas)
    if replicas > 1:
        hand_over(servers)
        write_stock(servers)


def write_long_log(servers: str, replicas: int) -> None:
    """Write 20 MB in four transactions, of which the second is aborted."""
    command(servers, "topic", "create", LONG, "-r", str(replicas), "-c", "retention.ms=-1")
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "long-writer", "batch.size": 60_000})
    producer.init_transactions(ANSWER_S)
    for transaction in range(4):
        producer.begin_transaction()
        first = transaction * RECORDS_PER_TRANSACTION
        for number in range(first, first + RECORDS_PER_TRANSACTION):
            producer.produce(LONG, PADDING, key=str(number), timestamp=FIRST_TIMESTAMP + number)
        assert producer.flush(ANSWER_S) == 0
        (producer.abort_transaction if transaction == 1 else producer.commit_transaction)(ANSWER_S)


def hand_over(servers: str) -> None:
    """Make the follower of the long log its leader, by a preferred election."""
    admin = AdminClient({"bootstrap.servers": servers})
    leader, follower = first_partition(admin, LONG).replicas
    command(servers, "partition", "reassign", f"{LONG}:0={follower},{leader}", "--wait")
    admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition(LONG, 0)]).result(ANSWER_S)
    wait_until(lambda: first_partition(admin, LONG).leader == follower, "the leader to hand over")


def write_stock(servers: str) -> None:
    """Write a compacted partition on node 1, and wait until its tombstones have expired."""
    admin = AdminClient({"bootstrap.servers": servers})
    admin.create_topics([NewTopic(STOCK, 1, replica_assignment=[[1]], config=STOCK_CONFIG)])[STOCK].result(ANSWER_S)
    producer = Producer({"bootstrap.servers": servers, "batch.size": 60_000, "enable.idempotence": True})
    for number in range(ITEMS):
        producer.produce(STOCK, PADDING, key=str(number))
        if number in REMOVED_ITEMS:
            producer.produce(STOCK, None, key=str(number))
    assert producer.flush(ANSWER_S) == 0
    wait_until(lambda: len(records(servers, STOCK)) == ITEMS - len(REMOVED_ITEMS), "the tombstones to expire")


def begin_copy(servers: str, data_dir: Path) -> None:
    """Begin to move the compacted partition to `COPYING_NODE`, whose directory is `data_dir`. A throttle holds back all
    but its first part, until `found` is called."""
    earlier_segments = set(data_dir.rglob("*.log"))

    def has_first_part() -> bool:
        return any(path.stat().st_size > len(PADDING) for path in set(data_dir.rglob("*.log")) - earlier_segments)

    throttle_copy(servers, bytes_per_s=1)
    command(servers, "partition", "reassign", f"{STOCK}:0={COPYING_NODE}")
    wait_until(has_first_part, "the start of the copy")


def throttle_copy(servers: str, bytes_per_s: int) -> None:
    command(servers, "broker", "alter", str(COPYING_NODE), "-c", f"follower.replication.throttled.rate={bytes_per_s}")


def first_partition(admin: AdminClient, topic: str) -> PartitionMetadata:
    return admin.list_topics(topic, ANSWER_S).topics[topic].partitions[0]


def found(servers: str) -> Found:
    """Return all that can be read. An unfinished copy is finished first, so that its records are those that count."""
    admin = AdminClient({"bootstrap.servers": servers})
    if STOCK in admin.list_topics(timeout=ANSWER_S).topics and len(first_partition(admin, STOCK).replicas) > 1:
        throttle_copy(servers, bytes_per_s=2**30)
        wait_until(lambda: first_partition(admin, STOCK).replicas == [COPYING_NODE], "the end of the copy")
    result = contents_6.found(servers)
    result["searches in the long log"] = [search(servers, FIRST_TIMESTAMP + number) for number in SEARCHED_RECORDS]
    return result


def search(servers: str, timestamp: int) -> list[int]:
    """Return the offset that the long log has for a time, and the key that a fetch from that offset gets first."""
    consumer = reader(servers, "reader", {"queued.max.messages.kbytes": "100"})
    wanted = [TopicPartition(LONG, 0, timestamp)]
    (position,) = from_leader(consumer, LONG, lambda: consumer.offsets_for_times(wanted, ANSWER_S))
    consumer.assign([position])
    key = next(messages(consumer)).key()
    consumer.close()
    return [position.offset, int(key)]
