"""What consumers get from a compacted log."""

import pytest

from odradek.core.effects import Read
from odradek.core.records.batch import scan
from tests.support.compacting import LARGE, Compacted, records_text
from tests.support.exchanges import MAX_TIMESTAMP, TS, fetch, fetched, fetched_records, fetching, listed, listing

BATCHES = ("a=1", "b=1 a=2 a=3", LARGE, "a=4", "c=1", "a=5", "d=1", LARGE, "a=6", LARGE)


@pytest.mark.parametrize("size", [1, 150, 1 << 20])
def test_from_every_offset_the_first_batch_has_the_next_record_and_no_batch_is_empty(size: int) -> None:
    topic = Compacted().write(*BATCHES).wait()
    for offset in range(12):
        data = fetch(topic.client, "t", offset, part_bytes=size)
        headers = [header for _, header in scan(bytes(data.records))]
        assert fetched_records(data)[0].offset == min(one for one in (1, 6, 8, 9, 10, 11) if one >= offset)
        assert all(header.count for header in headers)
        assert len(headers) == 1 or len(data.records) <= size


def test_if_no_record_follows_the_fetch_waits_and_then_moves_the_position() -> None:
    topic = Compacted().write("a=1", "a=2", "a=3", LARGE).wait()
    topic.lab.node.broker.leader_of("t", 0).high_watermark = 2
    topic.client.send(fetching("t", (0, 0), wait_ms=500), 12)
    assert not topic.wait(499).client.responses_waiting()
    data = fetched(topic.wait(1).client.take())
    assert [(one.count, one.next_offset) for _, one in scan(bytes(data.records))] == [(0, 2)]


@pytest.mark.parametrize("compacted_before", [False, True])
def test_reads_in_flight_survive_a_swap(compacted_before: bool) -> None:
    topic = Compacted().write("a=1", "b=1", "b=2").wait(2000).write(LARGE).wait(200 * compacted_before)
    other = topic.write("a=2", LARGE).lab.connect()
    topic.lab.hold = lambda effect: type(effect) is Read
    topic.client.send(fetching("t", (0, 0)), 12)
    other.send(listing("t", TS), 11)
    topic.wait().lab.hold = lambda effect: False
    topic.lab.release()
    assert records_text(fetched_records(fetched(topic.client.take()))) == "2:b=2"
    assert other.take().topics[0].partitions[0].offset == 2


def test_a_lookup_by_time_finds_records_that_are_left() -> None:
    topic = Compacted().write("a=1 a=2 a=3 a=4", "a=5 b=1", LARGE).wait()
    assert [listed(topic.client, "t", time).offset for time in (0, TS + 1, TS + 2, MAX_TIMESTAMP)] == [4, 5, -1, 5]
