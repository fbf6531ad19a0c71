"""What consumers get from a compacted log."""

from odradek.core.records.batch import scan
from tests.support.compacting import LARGE, Compacted
from tests.support.exchanges import MAX_TIMESTAMP, TS, fetched, fetching, listed


def test_if_no_record_follows_the_fetch_waits_and_then_moves_the_position() -> None:
    topic = Compacted().write("a=1", "a=2", "a=3", LARGE).wait()
    topic.lab.node.broker.leader_of("t", 0).high_watermark = 2
    topic.client.send(fetching("t", (0, 0), wait_ms=500), 12)
    assert not topic.wait(499).client.responses_waiting()
    data = fetched(topic.wait(1).client.take())
    assert [(one.count, one.next_offset) for _, one in scan(bytes(data.records))] == [(0, 2)]


def test_a_lookup_by_time_finds_records_that_are_left() -> None:
    topic = Compacted().write("a=1 a=2 a=3 a=4", "a=5 b=1", LARGE).wait()
    assert [listed(topic.client, "t", time).offset for time in (0, TS + 1, TS + 2, MAX_TIMESTAMP)] == [4, 5, -1, 5]
