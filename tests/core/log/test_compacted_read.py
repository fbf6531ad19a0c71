"""What consumers get from a compacted log."""

from odradek.core.base.machine import Out
from odradek.core.log.partition.compacted_read import CompactedRead, SelectedBatches
from odradek.core.records.batch import scan
from odradek.core.requests.fetch.general import KAFKA_GO_VERSION_MAX, KAFKAJS_VERSION
from tests.core.log.log_world import World, batch, filled
from tests.support.compacting import LARGE, Compacted
from tests.support.exchanges import MAX_TIMESTAMP, TS, fetched, fetching, listed


def test_if_no_record_follows_the_fetch_waits_and_then_moves_the_position() -> None:
    topic = Compacted().write("a=1", "a=2", "a=3", LARGE).wait()
    topic.lab.checks.lower_high_watermark(topic.lab.node.broker.leader_of("t", 0), 2)
    topic.client.send(fetching("t", (0, 0), wait_ms=500), 12)
    assert not topic.wait(499).client.responses_waiting()
    data = fetched(topic.wait(1).client.take())
    assert [(header.count, header.next_offset) for _, header in scan(bytes(data.records))] == [(0, 2)]


def test_kafka_go_gets_no_empty_batch_at_the_end_but_the_records_that_follow_it() -> None:
    topic = Compacted().write("a=1", "a=2", "a=3", LARGE).wait()
    topic.client.send(fetching("t", (0, 0), wait_ms=0), KAFKA_GO_VERSION_MAX)
    assert fetched(topic.wait(1).client.take()).records
    topic.lab.checks.lower_high_watermark(topic.lab.node.broker.leader_of("t", 0), 2)
    topic.client.send(fetching("t", (0, 0), wait_ms=500), KAFKA_GO_VERSION_MAX)
    assert not fetched(topic.wait(500).client.take()).records


def test_kafkajs_gets_a_control_batch_without_a_producer_in_place_of_an_empty_one() -> None:
    topic = Compacted().write("a=1", "a=2", "a=3", LARGE).wait()
    topic.lab.checks.lower_high_watermark(topic.lab.node.broker.leader_of("t", 0), 2)
    topic.client.send(fetching("t", (0, 0), wait_ms=0), KAFKAJS_VERSION)
    [(_, header)] = scan(bytes(fetched(topic.wait(1).client.take()).records))
    assert (header.is_control, header.is_transactional, header.producer_id) == (True, False, -1)
    assert (header.count, header.base_offset, header.next_offset) == (1, 1, 2)


def test_a_lookup_by_time_finds_records_that_are_left() -> None:
    topic = Compacted().write("a=1 a=2 a=3 a=4", "a=5 b=1", LARGE).wait()
    assert [listed(topic.client, "t", time).offset for time in (0, TS + 1, TS + 2, MAX_TIMESTAMP)] == [4, 5, -1, 5]


def selected_bytes(world: World, search: CompactedRead, upto: int) -> bytes:
    while not isinstance(result := search.read(1000, upto, True, 0, True), SelectedBatches):
        data = world.disk.read(result.file, result.at, result.size)
        search.log.learn(result, data, world.now, Out())
        search.learn(result, data)
    return b"".join(world.disk.read(*part) for part in result.slices)


def test_a_waiting_fetch_selects_its_batches_again_after_a_truncation() -> None:
    world = filled(2)
    search = CompactedRead(world.log("t"), 2)
    truncated = selected_bytes(world, search, 4)
    world.cut("t", 2)
    world.rest()
    world.append("t", batch(2, size=30), epoch=1)
    world.run()

    assert selected_bytes(world, search, 4) == world.read("t", 2)[0] != truncated


def test_batches_that_were_selected_earlier_are_not_sent_beyond_a_lower_bound() -> None:
    world = filled(2)
    search = CompactedRead(world.log("t"), 2)

    assert selected_bytes(world, search, 4)
    assert not selected_bytes(world, search, 2)
