"""Records are written, read, looked up and deleted: without a producer id, with one, and through fetch sessions."""

import random

from odradek.core.records.read import Record
from tests.jvm.twin.messages import OK, START_MS, Batch, error_codes
from tests.jvm.twin.story import story

PAST_MS = START_MS - 600_000
DAY_MS = 86_400_000
MIB = 1 << 20


def some_records(t, **changes):
    headers = ((), ((b"h", b"1"), (b"h", None)))
    return [
        Record(
            offset,
            PAST_MS + t.random.randrange(50),
            t.pick(b"k", b""),
            t.pick(b"v", None, b"x" * 200),
            t.pick(*headers),
        )._replace(**changes)
        for offset in range(t.pick(1, 1, 3))
    ]


def produce(t, label, topic, partition, batch, version=None, **values):
    """True if Kafka has accepted the batch."""
    data = [t.about(topic) | {"partition_data": [{"index": partition, "records": batch}]}]
    answer = t.request("Produce", label, version, **{"acks": -1, "timeout_ms": 30_000, "topic_data": data} | values)
    return error_codes(answer) == [OK]


def read(t):
    """One request that looks at a log."""
    label, topic, partition = t.place()
    label = label or t.pick(*[""] * 12, "newer_epoch", "twice")
    epoch = 5 if label == "newer_epoch" else t.pick(-1, 0)
    entry = {"partition": partition, "partition_index": partition, "current_leader_epoch": epoch}

    def topics(**more):
        entries = [entry | more] * (1 + (label == "twice"))
        return [t.about(topic) | {"partitions": entries, "partition_indexes": [partition]}]

    match t.pick("fetch", "fetch", "fetch", "offsets", "offsets", "epoch", "producers"):
        case "fetch":
            offset, size = t.pick(0, 0, 0, 1, 2, 3, 5, 8, 99, -1), t.pick(MIB, MIB, 400, 1)
            asked = topics(fetch_offset=offset, partition_max_bytes=size)
            t.request("Fetch", label, topics=asked, isolation_level=t.pick(0, 1), max_bytes=t.pick(MIB, MIB, 300, 0))
        case "offsets":
            when = t.pick(-1, -1, -2, -2, -3, -3, -4, -5, -6, -7, 0, *(PAST_MS + ms for ms in (10, 25, 40, 99)))
            label = label or ("time" if when > 0 else str(when))
            asked = topics(timestamp=when)
            t.request(
                "ListOffsets", label, topics=asked, replica_id=-1, isolation_level=t.pick(0, 1), timeout_ms=30_000
            )
        case "epoch":
            wanted = 0 if label else t.pick(-1, 0, 0, 3)
            t.request(
                "OffsetForLeaderEpoch", label or f"epoch {wanted}", topics=topics(leader_epoch=wanted), replica_id=-1
            )
        case "producers":
            t.request("DescribeProducers", label, topics=topics())


def delete_records(t):
    label, topic, partition = t.place()
    entry = {"partition_index": partition, "offset": t.pick(0, 1, 2, 4, 99, -1, -2)}
    t.remark("ListOffsets", "after_deletion")
    t.request("DeleteRecords", label, topics=[{"name": topic, "partitions": [entry]}], timeout_ms=30_000)


@story(seeds=8)
def logs(t):
    special = t.pick(
        {"cleanup_policy": "compact"},
        {"message_timestamp_type": "LogAppendTime"},
        {"compression_type": t.pick("gzip", "zstd", "uncompressed")},
        {"max_message_bytes": 400},
        {"min_insync_replicas": 2},
        {"message_timestamp_before_max_ms": 3_600_000},
    )
    t.create("a")
    t.create("b", **special)
    for _ in range(80):
        t.pick(*[read] * 11, *[write] * 8, delete_records)(t)


def write(t):
    label, topic, partition = t.place()
    mistake, wrong = t.mistake(
        0 if label else 0.3,
        no_key={"key": None},
        future={"timestamp": START_MS + DAY_MS},
        old={"timestamp": PAST_MS - DAY_MS},
        no_time={"timestamp": -1},
        large={},
        acks_2={},
        two_batches={},
        no_batch={},
    )
    if mistake == "large":
        wrong = {"value": random.Random(0).randbytes(1_100_000)}
    copies = {"two_batches": 2, "no_batch": 0}.get(mistake, 1)
    batch = Batch(some_records(t, **wrong), {"compression": t.pick(0, 0, 1, 2, 3, 4)}, copies)
    produce(t, label or mistake, topic, partition, batch, acks=2 if mistake == "acks_2" else -1)


@story(seeds=6)
def fetch_sessions(t):
    t.create("a")
    t.create("b")
    version, session, epoch = t.version("Fetch", 7), 0, 0
    for _ in range(30):
        label, topic, partition = t.place(0.05)
        if t.chance(0.3):
            produce(t, label, topic, partition, Batch(some_records(t), {}))
            continue
        if t.chance(0.04):
            t.create_again("a")
        mistake, wrong = t.mistake(
            0.15,
            wrong_epoch={"session_epoch": epoch + 5},
            absent_session={"session_id": 12345, "session_epoch": 1},
            close={"session_epoch": -1},
            again={"session_epoch": 0},
        )
        entry = {"partition": partition, "fetch_offset": t.pick(0, 1, 3), "partition_max_bytes": MIB}
        added = {"topics": [t.about(topic) | {"partitions": [entry]}]}
        forgotten = {"forgotten_topics_data": [t.about(topic) | {"partitions": [partition]}]}
        values = {"session_id": session, "session_epoch": epoch} | (t.pick({}, added, forgotten) if epoch else added)
        answer = t.request("Fetch", f"session {mistake or label}".strip(), version, **values | wrong)
        if answer["error_code"] == OK:
            epoch = 0 if not answer["session_id"] else epoch + 1 if answer["session_id"] == session else 1
            session = answer["session_id"]


@story(seeds=6)
def idempotence(t):
    t.create("a")
    t.create("b")
    producer = {"producer_id": t.request("InitProducerId", transactional_id=None)["producer_id"], "producer_epoch": 0}
    accepted = {}
    for _ in range(60 if producer["producer_id"] >= 0 else 0):
        if t.chance(0.3):
            read(t)
        elif t.chance(0.06):
            delete_records(t)
        elif t.chance(0.03):
            t.create_again("a")
        elif t.chance(0.08):
            producer["producer_epoch"] += 1
            accepted.clear()
        else:
            write_in_sequence(t, producer, accepted)


def write_in_sequence(t, producer, accepted):
    label, topic, partition = t.place(0.03)
    earlier = accepted.setdefault((topic, partition), [])
    sequence = sum(len(batch.records) for batch in earlier)
    mistake, wrong = t.mistake(
        0.3,
        gap={"base_sequence": sequence + 2},
        restart={"base_sequence": 0},
        old_epoch={"producer_epoch": max(0, producer["producer_epoch"] - 1)},
        repeat={},
    )
    batch = Batch(some_records(t), producer | {"base_sequence": sequence} | wrong)
    if mistake == "repeat" and earlier:
        batch = t.pick(*earlier)
    if produce(t, label or f"idempotent {mistake}".strip(), topic, partition, batch) and not mistake:
        earlier.append(batch)


@story(seeds=1)
def waiting_fetches(t):
    """A fetch at the end of a log is answered when it has enough bytes."""
    t.create("a")
    topic, end = t.name("a"), 0
    for _ in range(8):
        if not t.parked:
            entry = {"fetch_offset": end, "partition_max_bytes": MIB}
            values = {"topics": [t.about(topic) | {"partitions": [entry]}], "min_bytes": t.pick(1, 300, 900)}
            t.park("reader", "Fetch", "waiting", t.version("Fetch"), lambda _: None, max_wait_ms=30_000, **values)
        batch = Batch(some_records(t), {})
        end += len(batch.records) * produce(t, "", topic, 0, batch)
        t.collect()
