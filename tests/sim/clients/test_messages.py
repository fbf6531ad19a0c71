"""What a client reads out of answers."""

import pytest

from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import Payload
from odradek.sim.clients import messages

TWO = [Payload("a-1", 5), Payload("a-2", 0)]


def test_records_that_were_fetched_are_read_from_the_offset_on():
    data = messages.batch(TWO, [1, 1], b"k")

    assert [record.offset for record, _ in messages.fetched(data, 0)] == [0, 1]
    assert [record.value for record, _ in messages.fetched(data, 1)] == [TWO[1].bytes]
    assert messages.fetched(None, 0) == []


def test_a_batch_cut_off_at_the_end_is_left_out():
    data = messages.batch(TWO, [1, 1], b"k")

    assert messages.fetched(data + data[:40], 0) == messages.fetched(data, 0)


def test_a_batch_whose_checksum_does_not_hold_is_refused():
    data = bytearray(messages.batch(TWO, [1, 1], b"k"))
    assert messages.fetched(data, 0), "it is remembered as it was"
    data[-1] ^= 1

    with pytest.raises(messages.CorruptBatch):
        messages.fetched(bytes(data), 0)


def test_an_assignment_is_read_back():
    places = [("t", 0), ("t", 3), ("longer name", 1)]

    assert consumer_protocol.assigned(consumer_protocol.assignment(places)) == places
    assert consumer_protocol.assigned(b"") == []
