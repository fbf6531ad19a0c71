"""A small batch in a request for many partitions stays cheap, however many producers a partition has."""

from collections import Counter

import pytest

from odradek.core.effects import Append
from odradek.core.events import AllDone, Offered
from odradek.core.wire.produce import PartitionProduceData
from tests.exhaustive.record_cost import CountedNode
from tests.support.exchanges import batch, booted, create, production

PARTITIONS = 12
PRODUCERS = 50
ROUNDS = 6

BYTECODES_MAX = {"alone": 1_200, "offered": 925, "general": 1_335}
"""The bound for requests that arrive one by one, for those that are offered together, and for the general path. Each is
3 % above the count with CPython 3.14."""

KERNEL = ("records/fields.py", "records/strided.py")
"""These files are not counted, because they run no bytecodes where the kernel is compiled."""


def send_round(lab, clients, sequence, *, offered=False):
    """Let each producer send one batch to each partition, and complete the appends as the real driver does: those of a
    file as one, and all files together."""
    lab.sleep(1)
    lab.hold = lambda effect: isinstance(effect, Append) and effect.cumulative
    frames = {}
    for producer_id, client in enumerate(clients):
        if offered:
            client.raw = lambda frame, conn=client.conn: frames.update({conn: [memoryview(bytearray(frame))]})
        records = batch(bytes(200), producer_id=producer_id, producer_epoch=0, base_sequence=sequence)
        request = production("t", records)
        parts = tuple(PartitionProduceData(index=index, records=records) for index in range(PARTITIONS))
        request.topic_data[0].partition_data = parts
        client.send(request, 11)
    if offered:
        lab.feed(Offered(frames))
    last_appends = {done.then.name: done for done in lab.held}
    lab.held.clear()
    lab.feed(AllDone(list(last_appends.values())))
    for number, client in enumerate(clients):
        offsets = [result.base_offset for result in client.take().responses[0].partition_responses]
        assert offsets == [sequence * PRODUCERS + number] * PARTITIONS


@pytest.mark.parametrize("way", BYTECODES_MAX)
def test_a_small_idempotent_batch_costs_a_bounded_number_of_bytecodes(way):
    lab, admin = booted(config={"durability": "sync"})
    create(admin, "t", PARTITIONS)
    if way == "general":
        for served in lab.node.broker.handlers_by_listener[0].values():
            served.original = None
    clients = [lab.connect() for _ in range(PRODUCERS)]
    send_round(lab, clients, 0)
    counts = Counter()
    lab.node = CountedNode(lab.node, counts)

    for sequence in range(1, ROUNDS + 1):
        send_round(lab, clients, sequence, offered=way == "offered")

    total = sum(count for code, count in counts.items() if not code.co_filename.endswith(KERNEL))
    assert BYTECODES_MAX[way] / 2 < total / (ROUNDS * PRODUCERS * PARTITIONS) < BYTECODES_MAX[way]
