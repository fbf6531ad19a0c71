"""Fetches with `min_bytes` that are answered at once, and those that wait until their deadline."""

from odradek.core.records.read import Record
from tests.jvm.twin.messages import Batch
from tests.jvm.twin.stories.logs import MIB, PAST_MS, produce
from tests.jvm.twin.stories.transactions import Producer
from tests.jvm.twin.story import story
from tests.jvm.twin.twin import DEADLINE_MS_MIN

RECORDS = [Record(0, PAST_MS, b"k", bytes(100_000), ())]
"""Ten batches with these records fill a segment of 1 MiB."""

BACKLOG, IDLE = 0, 1


def fetch(t, label, offset, min_bytes, partitions=(BACKLOG,), partition_max_bytes=MIB, **values):
    entries = [
        {"partition": index, "fetch_offset": offset * (index == BACKLOG), "partition_max_bytes": partition_max_bytes}
        for index in partitions
    ]
    topics = [t.about(t.name("a")) | {"partitions": entries}]
    t.request("Fetch", label, topics=topics, min_bytes=min_bytes, max_wait_ms=DEADLINE_MS_MIN, **values)


@story()
def fetch_deadlines(t):
    t.create("a", segment_bytes=MIB)
    for _ in range(15):
        produce(t, "", t.name("a"), BACKLOG, Batch(RECORDS, {}))
    for partitions in ((BACKLOG,), (IDLE, BACKLOG)):
        fetch(t, "minimum_at_limit", 10, 250_000, partitions, partition_max_bytes=250_000)
        fetch(t, "end_of_segment", 9, 250_000, partitions)
    fetch(t, "small_response", 10, 400_000, max_bytes=250_000)
    fetch(t, "minimum_above_limit", 10, MIB, (IDLE, BACKLOG), partition_max_bytes=250_000)
    fetch(t, "too_few_bytes", 14, 250_000, (IDLE, BACKLOG))
    fetch(t, "no_records", 15, 1, max_bytes=0)

    me = Producer(t, is_tv2=True).identity
    header = {"producer_id": me["producer_id"], "producer_epoch": me["producer_epoch"], "transactional": True}
    for sequence in range(3):
        produce(t, "tv2", t.name("a"), BACKLOG, Batch(RECORDS, header | {"base_sequence": sequence}), 12, **me)
    for isolation_level in (0, 1):
        fetch(t, "open_transaction", 14, 250_000, partition_max_bytes=250_000, isolation_level=isolation_level)
