"""Long requests take turns: counted in work, no step is long, and every other client is served in between."""

import struct
from random import Random
from typing import Any

import pytest

from odradek.core import events as ev
from odradek.core.base.work import finished
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.records import compress
from odradek.core.records.batch import CODEC_NAMES, GZIP, LZ4, MAX_TIMESTAMP_AT, SNAPPY, ZSTD, parse, scan, seal
from odradek.core.records.build import Record, build, records, with_packed
from odradek.core.records.varint import put_varint
from odradek.core.types import ConnId
from odradek.core.wire.frames import encode_request, payload
from odradek.core.wire.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from tests.support.exchanges import TS, alter, batch, booted, create, fetch, listing, produce, production
from tests.support.lab import Client, Lab
from tests.support.transacting import with_producer

TURN = 1_000
SLICE_MAX = 8_200
"""The largest slice: 8 KiB at the highest level of compression."""


def of_headers(count: int) -> bytes:
    """A batch of some hundred bytes whose only record has this many headers."""
    record, body = bytearray(b"\0\0\0\2k\2v"), bytearray()
    put_varint(record, count)
    record += b"\0\1" * count
    put_varint(body, len(record))
    return bytes(with_packed(parse(batch(b"v")), compress.pack(body + record, ZSTD), ZSTD))


def wide(batches: list[tuple[int, bytes]], acks: int = -1) -> ProduceRequest:
    parts = tuple(PartitionProduceData(index=index, records=data) for index, data in batches)
    return ProduceRequest(acks=acks, timeout_ms=1000, topic_data=(TopicProduceData(name="t", partition_data=parts),))


def results(response: Any) -> list[tuple[int, int]]:
    return [
        (partition_response.error_code, partition_response.base_offset)
        for partition_response in response.responses[0].partition_responses
    ]


def stepping(partitions: int = 1, limits: dict[str, int] | None = None, **settings: str) -> tuple[Lab, Client]:
    """A node that gives a turn only when it is woken."""
    lab, client = booted(limits=Limits(work_per_turn=TURN, **(limits or {})))
    create(client, "t", partitions, **(settings or {"cleanup_policy": "compact"}))
    create(client, "other")
    lab.gives_turns = False
    return lab, client


def take_turns(lab: Lab) -> list[int]:
    """The work of each turn until no task is left.  After each, a bystander writes a record."""
    turns, bystander, spent = lab.node.broker.scheduler, lab.connect(), []
    while turns.lanes:
        assert len(spent) < 5_000
        assert lab.node.deadline <= lab.mono
        lab.feed(ev.Woke())
        spent.append(TURN - turns.left)
        assert produce(bystander, "other", batch(b"v")).error_code == 0
    assert max(spent) <= TURN + SLICE_MAX
    assert not lab.node.broker.parked
    assert lab.node.broker.backlog.bytes == 0
    return spent


def test_the_headers_of_one_record_are_walked_in_turns() -> None:
    lab, client = stepping()
    client.send(production("t", of_headers(50_000)), 9)

    assert len(take_turns(lab)) >= 40
    assert results(client.take()) == [(0, 0)]


def test_a_batch_of_too_many_headers_is_refused_before_they_are_walked() -> None:
    lab, client = stepping()
    client.send(production("t", of_headers(5_000_000)), 9)

    assert sum(take_turns(lab)) < 30_000
    assert results(client.take()) == [(ErrorCode.MESSAGE_TOO_LARGE, -1)]


def test_the_batches_of_a_request_share_one_budget_and_the_first_is_always_checked() -> None:
    lab, client = stepping(limits={"request_work_floor": 0, "request_work_per_byte": 0})
    client.send(wide([(0, of_headers(5_000))] * 50), 9)

    assert sum(take_turns(lab)) < 8_000
    assert results(client.take()) == [(0, 0)] + [(ErrorCode.REQUEST_TIMED_OUT, -1)] * 49


def test_the_budget_grows_with_the_bytes_of_a_request() -> None:
    lab, client = stepping(50, limits={"request_work_floor": 0})
    data = batch(*[b"%d" % number for number in range(1000)], compression=GZIP)
    client.send(wide([(index, data) for index in range(50)]), 9)

    assert len(take_turns(lab)) >= 25
    assert results(client.take()) == [(0, 0)] * 50


def test_many_partitions_that_need_no_walk_take_turns_too() -> None:
    lab, client = stepping(retention_ms="-1")
    client.send(wide([(0, batch(b"v"))] * 500), 9)

    assert len(take_turns(lab)) >= 10
    assert results(client.take()) == [(0, offset) for offset in range(500)]


def test_a_response_names_a_bounded_number_of_records() -> None:
    _, client = booted()
    create(client, "t", cleanup_policy="compact")
    told = client.request(wide([(0, batch(*[b"v"] * 100, key=None))] * 30), 9).responses[0].partition_responses

    assert {result.error_code for result in told} == {ErrorCode.INVALID_RECORD}
    assert sum(len(result.record_errors) for result in told) == 1000


@pytest.mark.parametrize(
    ("codec", "level"), [(GZIP, None), (GZIP, 9), (SNAPPY, None), (LZ4, None), (LZ4, 17), (ZSTD, None), (ZSTD, 22)]
)
def test_a_large_batch_is_compressed_again_in_turns(codec: int, level: int | None) -> None:
    name = CODEC_NAMES[codec]
    levels = {} if level is None else {f"compression_{name}_level": str(level)}
    lab, client = stepping(compression_type=name, **levels)
    values = [Random(number).randbytes(50) * 60 for number in range(200)]
    client.send(production("t", batch(*values)), 9)

    assert len(take_turns(lab)) >= 3
    assert results(client.take()) == [(0, 0)]
    stored = fetch(client, "t", 0).records
    assert parse(stored).compression == codec
    assert [record.value for record in records(stored)] == values


@pytest.mark.parametrize("codec", [GZIP, SNAPPY, LZ4, ZSTD])
def test_unpacking_yields_after_each_piece(codec: int) -> None:
    data = Random(1).randbytes(400_000) + bytes(4_000_000)
    packed = compress.pack(data, codec)

    assert max(compress.unpacking(packed, codec, len(data))) < 3_000
    assert finished(compress.unpacking(packed, codec, len(data))) == data


def test_a_long_run_of_empty_zstd_frames_is_refused() -> None:
    _, client = booted()
    create(client, "t", cleanup_policy="compact")
    data = with_packed(parse(batch(b"v")), compress.pack(b"", ZSTD) * 100_000, ZSTD)

    assert "hold no records" in produce(client, "t", bytes(data)).error_message


@pytest.mark.parametrize("offered", [False, True])
def test_later_requests_of_a_connection_do_not_overtake_a_long_one(offered: bool) -> None:
    lab, client = stepping()
    assert results(client.request(production("t", batch(b"first")), 9)) == [(0, 0)]
    client.send(production("t", of_headers(5_000)), 9)
    if offered:
        frame = bytearray(payload(encode_request(0, 9, 99, "lab", production("t", batch(b"late")))))
        lab.feed(ev.Offered({ConnId(client.conn): [memoryview(frame)]}))
    lab.mono += 1
    client.send(production("t", batch(b"last")), 9)
    take_turns(lab)

    assert [results(client.take()) for _ in range(2)] == [[(0, 1)], [(0, 2)]]


def test_offered_frames_share_the_work_of_one_turn() -> None:
    lab, client = stepping()
    produce(client, "t", batch(b"first"), version=9)
    frame = payload(encode_request(0, 9, 99, "lab", production("t", of_headers(200))))

    lab.feed(ev.Offered({ConnId(client.conn): [memoryview(bytearray(frame)) for _ in range(50)]}))

    assert 1 < lab.node.broker.leader_of("t", 0).log.end <= 6


def test_few_unpacked_batches_are_kept_between_turns_and_all_connections_are_served() -> None:
    lab, _ = stepping()
    turns, clients, most = lab.node.broker.scheduler, [lab.connect() for _ in range(20)], 0
    for client in clients:
        lab.mono += 1
        client.send(production("t", of_headers(4_000)), 9)
    for _ in range(200):
        most = max(most, sum(lane[0].partial is not None for lane in turns.lanes.values()))
        lab.feed(ev.Woke())

    assert most == Limits().computations_max
    assert sorted(results(client.take())[0] for client in clients) == [(0, offset) for offset in range(20)]


@pytest.mark.parametrize(("acks", "end"), [(0, 3), (1, 0)])
def test_after_a_close_only_records_that_get_no_response_are_still_appended(acks: int, end: int) -> None:
    lab, client = stepping()
    client.send(wide([(0, of_headers(3_000))] * 2, acks), 9)
    client.send(production("t", batch(b"v"), acks=acks), 9)
    client.close()
    for _ in range(20):
        lab.feed(ev.Woke())

    broker = lab.node.broker
    assert broker.leader_of("t", 0).log.end == end
    assert (broker.backlog.bytes, broker.parked, broker.scheduler.lanes, broker.scheduler.deadline) == (0, {}, {}, None)


def test_a_marker_between_two_turns_ends_the_appends_of_its_transaction() -> None:
    lab, producer = with_producer(limits=Limits(work_per_turn=TURN))
    alter(producer.client, 2, "t", cleanup_policy="compact")
    create(producer.client, "other")
    producer.write(b"a")
    lab.gives_turns = False
    (number, epoch), slow = producer.pair, producer.client
    request = production(
        "t", batch(*[b"v"] * 5_000, producer_id=number, producer_epoch=epoch, base_sequence=1, transactional=True)
    )
    request.transactional_id = producer.name
    slow.send(request, 9)
    producer.client = lab.connect()
    assert producer.end(commit=False) == 0
    take_turns(lab)

    assert results(slow.take()) == [(ErrorCode.INVALID_TXN_STATE, -1)]
    assert not lab.node.broker.leader_of("t", 0).log.producers.txns.open


def claiming(timestamp: int, count: int) -> bytes:
    """A batch whose header claims a time that none of its records has."""
    data = build([Record(offset, TS, None, b"") for offset in range(count)], compression=ZSTD)
    struct.pack_into(">q", data, MAX_TIMESTAMP_AT, timestamp)
    seal(data)
    return bytes(data)


def test_a_lookup_by_time_searches_records_in_turns() -> None:
    lab, client = stepping(retention_ms="-1", record_validation_enable="false")
    produce(client, "t", claiming(TS + 9, 10_000))
    produce(client, "t", batch(*[b""] * 10_000, ts=[TS] * 9_999 + [TS + 5], compression=LZ4))
    client.send(listing("t", TS + 1), 7)

    assert len(take_turns(lab)) >= 30
    assert client.take().topics[0].partitions[0].offset == 19_999


def test_a_lookup_that_meets_only_false_headers_ends_at_its_budget() -> None:
    lab, client = stepping(limits={"request_work_floor": 5_000}, retention_ms="-1", record_validation_enable="false")
    data = claiming(TS + 9, 1_000)
    for _ in range(100):
        produce(client, "t", data)
    client.send(listing("t", TS + 1), 7)

    assert sum(take_turns(lab)) < 10_000
    assert client.take().topics[0].partitions[0].error_code == ErrorCode.REQUEST_TIMED_OUT


def test_a_lookup_does_not_read_headers() -> None:
    lab, client = booted()
    create(client, "t", record_validation_enable="false")
    produce(client, "t", of_headers(5_000_000))

    assert client.request(listing("t", TS), 7).topics[0].partitions[0].offset == 0
    assert lab.node.broker.scheduler.spent < 30_000
    assert [header.count for _, header in scan(fetch(client, "t", 0).records)] == [1]


def test_every_task_makes_progress_in_the_shortest_turn() -> None:
    _, client = booted(limits=Limits(work_per_turn=1))
    create(client, "t", cleanup_policy="compact")

    assert results(client.request(wide([(0, batch(b"v", compression=GZIP))] * 2), 9)) == [(0, 0), (0, 1)]
    assert client.request(listing("t", TS), 7).topics[0].partitions[0].offset == 0
