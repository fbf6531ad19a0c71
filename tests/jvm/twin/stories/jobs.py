"""Small applications that lose a job, or run a wrong one, on Kafka. `emulate.kafka` removes each difference here."""

import contextlib
import time

from odradek.core.records.read import Record
from tests.jvm.twin.messages import Batch
from tests.jvm.twin.side import TIMEOUT_S
from tests.jvm.twin.stories.examples import attempt, one_record
from tests.jvm.twin.stories.logs import MIB, PAST_MS, produce
from tests.jvm.twin.stories.share_groups import ACCEPT, CLOSE, OPEN, RELEASE, begin_at_zero, prepare
from tests.jvm.twin.stories.transactions import Producer
from tests.jvm.twin.story import story
from tests.jvm.twin.twin import DEADLINE_MS_MIN, Diverged

WAIT_MS = 3_000
"""Long enough for a busy Kafka to load a share partition."""

DISCONNECT_S = 1
"""Long enough for a node to notice a closed connection, which no response shows."""

LOCKS_MIN = 100
"""The lowest value of `share.partition.max.record.locks`."""


class Worker:
    """A member of a share group that fetches partition 0 of one topic."""

    def __init__(self, t, group, topic="a"):
        self.t, self.group, self.topic = t, group, t.name(topic)
        self.session_epoch = OPEN

    def heartbeat(self, epoch):
        """Send a heartbeat without comparing it, since the nodes raise the group's epoch at different times."""
        for side in self.t.sides:
            values = {"member_id": "m", "member_epoch": epoch, "subscribed_topic_names": [self.topic]}
            side.request("ShareGroupHeartbeat", 1, group_id=self.group, **values)

    def join(self):
        """Join, and wait until the topic has its state."""
        self.heartbeat(0)
        for side in self.t.sides:
            asked = [{"group_id": self.group, "topics": None}]
            side.wait_for(lambda found: found["groups"][0]["topics"], "DescribeShareGroupOffsets", 1, groups=asked)
        return self

    def _send(self, api, label, batches=(), **values):
        topics = [self.t.about(self.topic) | {"partitions": [{"acknowledgement_batches": list(batches)}]}]
        usual = {
            "group_id": self.group,
            "member_id": "m",
            "share_session_epoch": self.session_epoch,
        }
        usual["topics"] = topics if batches or self.session_epoch == OPEN else []
        self.t.request(api, label, 1, **usual | values)
        self.session_epoch += 1

    def fetch(self, label="", max_bytes=MIB, max_wait_ms=WAIT_MS):
        sizes = {"max_records": 500, "batch_size": 500, "max_bytes": max_bytes, "min_bytes": 1}
        self._send("ShareFetch", label, max_wait_ms=max_wait_ms, **sizes)

    def acknowledge(self, first, last, kind):
        self._send("ShareAcknowledge", "", [{"first_offset": first, "last_offset": last, "acknowledge_types": [kind]}])

    def close(self):
        self._send("ShareAcknowledge", "", share_session_epoch=CLOSE)
        self.session_epoch = OPEN


def in_open_transaction(t):
    """Write one record to partition 0 of `a`, and return its producer."""
    producer = Producer(t, is_tv2=True)
    write(producer, sequence=0)
    return producer


def write(producer, sequence):
    t, me = producer.t, producer.identity
    header = {"producer_id": me["producer_id"], "producer_epoch": me["producer_epoch"], "base_sequence": sequence}
    produce(t, "tv2", t.name("a"), 0, one_record(transactional=True, **header), 12, **me)


def end(producer, committed):
    producer.follow(producer.t.request("EndTxn", "tv2", 5, committed=committed, **producer.identity))


@story()
def job_in_an_open_transaction(t):
    worker = Worker(t, begin_at_zero(t, prepare(t)))
    producer = in_open_transaction(t)
    worker.fetch("open_transaction")
    end(producer, committed=False)


@story()
def aborted_job(t):
    """Kafka also acquires the marker, so only the first record is fetched."""
    worker = Worker(t, begin_at_zero(t, prepare(t)))
    end(in_open_transaction(t), committed=False)
    worker.fetch("aborted_job", max_bytes=1)


@story()
def worker_before_its_topic(t):
    worker = Worker(t, prepare(t), "late")
    worker.heartbeat(0)
    t.create("late")
    produce(t, "", worker.topic, 0, one_record())
    worker.join().fetch("before_its_topic")


@story()
def worker_that_restarts_before_its_first_job(t):
    worker = Worker(t, prepare(t)).join()
    worker.fetch()
    asked = [{"group_id": worker.group, "topics": [{"topic_name": worker.topic, "partitions": [0]}]}]
    t.request("DescribeShareGroupOffsets", "before_acknowledgements", 1, groups=asked)
    worker.close()
    for side in t.sides:
        side.close_connections()
    time.sleep(DISCONNECT_S)
    produce(t, "", worker.topic, 0, one_record())
    worker.fetch("worker_restarted")
    worker.heartbeat(-1)


@story()
def worker_that_begins_in_a_transaction(t):
    worker = Worker(t, prepare(t, share_isolation_level="read_committed")).join()
    producer = in_open_transaction(t)
    worker.fetch(max_wait_ms=DEADLINE_MS_MIN - 1)  # Kafka responds early, and without records.
    write(producer, sequence=1)
    end(producer, committed=True)
    worker.fetch("began_in_a_transaction", max_bytes=1)


@story()
def slow_job(t):
    worker = Worker(t, begin_at_zero(t, prepare(t, share_partition_max_record_locks=LOCKS_MIN)))
    produce(t, "", worker.topic, 0, Batch([Record(at, PAST_MS, b"k", b"v", ()) for at in range(LOCKS_MIN)], {}))
    worker.fetch()
    worker.acknowledge(1, LOCKS_MIN - 1, ACCEPT)
    produce(t, "", worker.topic, 0, one_record())
    worker.fetch("behind_a_slow_record")


@story()
def job_that_fails_twice(t):
    worker = Worker(t, begin_at_zero(t, prepare(t)))
    produce(t, "", worker.topic, 0, one_record())
    for _ in range(2):
        worker.fetch()
        worker.acknowledge(0, 0, RELEASE)
    worker.fetch("second_retry", max_wait_ms=1_000)  # Well within the default pause of 3 s.


@story()
def producer_that_restarts(t):
    t.create("a")
    # This uses up Kafka's id 0. If a compared response had it, it would be translated into an id of Odradek.
    t.sides[0].request("InitProducerId", 5, transactional_id=t.name("first"), transaction_timeout_ms=600_000)
    producer = in_open_transaction(t)
    records = [{"name": t.name("a"), "partitions": [{"offset": 1}]}]
    attempt(t, "DeleteRecords", "open_transaction", topics=records, timeout_ms=1_000)
    values = {"transactional_id": producer.name, "transaction_timeout_ms": 600_000}
    with contextlib.suppress(Diverged):  # Unlike `request`, `park` does not retry after CONCURRENT_TRANSACTIONS.
        t.park("successor", "InitProducerId", "fencing", 5, lambda answer: None, **values)
        if t.parked:
            t.sides[0].has_answered("successor", TIMEOUT_S)
            t.collect()
    producer.follow({"error_code": -1})
    attempt(t, "InitProducerId", "zero", 5, producer_id=0, producer_epoch=0, **values)
