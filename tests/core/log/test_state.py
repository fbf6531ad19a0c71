"""Encoding and decoding the state of a log."""

from odradek.core.log.partition import state
from odradek.core.log.producers.producer_table import decode as decode_producers
from tests.core.log.log_world import World, batch


def world() -> World:
    made = World(3).boot()
    made.create("t")
    for i in range(6):
        made.append("t", batch(2, size=90, producer=(7, 0, 2 * i)), epoch=i // 3)
    return made


def test_the_bytes_say_what_the_log_was() -> None:
    made = world()
    made.run()
    log = made.log("t")
    found = state.of(log)
    assert state.decode(state.encode(found)) == found
    assert (found.start, found.end, found.epochs) == (0, 12, ((0, 0), (1, 6)))
    assert [summary for summary, _ in found.segments] == [segment.summary for segment in log.segments]
    assert len(found.segments) > 1
    assert decode_producers(found.producers) == (12, log.producers.by_id)


def test_only_what_is_written_counts() -> None:
    made = world()
    assert state.of(made.log("t")) == state.LogState(0, 0, (), (), state.of(made.log("t")).producers)
    assert decode_producers(state.of(made.log("t")).producers) == (0, {})
    while made.log("t").written < 4:
        assert made.step("t/00000000000000000000.log")
    found = state.of(made.log("t"))
    assert (found.end, found.epochs) == (4, ((0, 0),))
    snapshot = decode_producers(found.producers)
    assert snapshot is not None
    assert snapshot[1][7].batches[-1].last_sequence == 3


def test_a_log_without_producers_carries_none() -> None:
    made = World(3).boot()
    made.create("t")
    made.append("t", batch())
    made.run()
    assert state.of(made.log("t")).producers == b""
