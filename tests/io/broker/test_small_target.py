"""A real node lets requests wait to stay within its `memory.target.bytes`. `tests/long/memory` has the full loads."""

from contextlib import ExitStack

import pytest

from odradek.core.limits import KIB, MIB
from odradek.io.broker.network.net import CLOSED_FOR_MEMORY
from odradek.io.testing import Broker
from tests.support.shared_link import (
    connected,
    create_topic,
    peak_memory,
    produce_frame,
    send_interleaved,
    stored_offsets,
)

TARGET_BYTES = 72 * MIB


@pytest.fixture
def node():
    with Broker(config={"memory.target.bytes": str(TARGET_BYTES), "message.max.bytes": str(20 * MIB)}) as broker:
        create_topic(broker.bootstrap_servers, "events")
        yield broker


@pytest.fixture
def connect(node):
    with ExitStack() as stack:
        yield lambda count: [stack.enter_context(connected(node)) for _ in range(count)]


def test_producers_on_a_shared_link_are_all_served_within_the_target(node, connect):
    producers = connect(80)

    with peak_memory(node) as peaks:
        send_interleaved(producers, produce_frame("events", 1_000_000))
        assert stored_offsets(producers) == list(range(80))

    assert 0 < peaks[node] <= TARGET_BYTES
    assert CLOSED_FOR_MEMORY not in node.log()


def test_a_request_above_all_bounds_of_the_target_gets_past_senders_that_have_stopped(node, connect):
    frame = produce_frame("events", 16 * MIB)
    for stopped in connect(30):
        stopped.sendall(frame[: 100 * KIB])
    working = connect(1)

    send_interleaved(working, frame, slice_bytes=4 * MIB)

    assert stored_offsets(working) == [0]
    assert CLOSED_FOR_MEMORY in node.log()
