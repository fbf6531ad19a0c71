"""Produce: what each `acks` waits for, and which error each fault becomes."""

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.events import Woke
from odradek.core.limits import Limits
from odradek.core.records.batch import GZIP, LZ4, NONE, ZSTD, parse
from odradek.core.requests.produce.general import HELD_MS_MAX
from odradek.core.types import MS, NO_TOPIC_ID
from odradek.core.wire.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from tests.support.exchanges import (
    LATEST,
    batch,
    booted,
    create,
    fetch,
    init_producer,
    listed,
    produce,
    produced,
    production,
    read_all,
    values,
)
from tests.support.lab import Client, Lab

VERSIONS = range(3, 14)


def bench(**settings: str) -> tuple[Lab, Client]:
    lab, client = booted()
    create(client, "t", 2, **settings)
    return lab, client


def data_sync(effect: ef.Effect) -> bool:
    return isinstance(effect, ef.Sync)


def sequenced(producer: int, sequence: int, *payload: bytes, epoch: int = 0) -> bytes:
    return batch(*(payload or (b"v",)), producer_id=producer, producer_epoch=epoch, base_sequence=sequence)


# Versions ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("acks", [-1, 1])
def test_records_are_appended_and_answered_in_every_version(version: int, acks: int) -> None:
    lab, client = booted()
    topic_id = create(client, "t")
    first = produce(client, "t", batch(b"a", b"b"), version=version, acks=acks, topic_id=topic_id)
    second = produce(client, "t", batch(b"c"), version=version, acks=acks, topic_id=topic_id)
    assert [(p.error_code, p.base_offset) for p in (first, second)] == [(0, 0), (0, 2)]
    assert read_all(client, "t") == [b"a", b"b", b"c"]


@pytest.mark.parametrize("version", VERSIONS)
def test_no_acks_get_no_answer_in_every_version(version: int) -> None:
    lab, client = booted()
    topic_id = create(client, "t")
    client.send(production("t", batch(b"a"), acks=0, topic_id=topic_id), version)
    client.pending.pop()
    assert client.responses_waiting() == 0
    assert read_all(client, "t") == [b"a"]


@pytest.mark.parametrize("version", VERSIONS)
def test_an_unknown_topic_is_told_in_every_version(version: int) -> None:
    _, client = booted()
    code = produce(client, "none", batch(b"a"), version=version, topic_id=b"x" * 16).error_code
    assert code == (ErrorCode.UNKNOWN_TOPIC_ID if version >= 13 else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


# Acks ----------------------------------------------------------------------------------------------------------------


def test_under_sync_nothing_is_acked_before_the_sync_is_done() -> None:
    lab, client = bench()
    lab.hold = data_sync
    client.send(production("t", batch(b"a")), 12)
    assert client.responses_waiting() == 0
    lab.release()
    assert produced(client.take()).base_offset == 0


def test_before_the_sync_is_done_no_client_sees_the_record() -> None:
    lab, client = bench()
    other = lab.connect()
    lab.hold = data_sync
    client.send(production("t", batch(b"a")), 12)
    seen = fetch(other, "t", 0)
    assert (bytes(seen.records), seen.high_watermark, listed(other, "t", LATEST).offset) == (b"", 0, 0)
    lab.release()
    seen = fetch(other, "t", 0)
    assert (values(seen), seen.high_watermark, listed(other, "t", LATEST).offset) == ([b"a"], 1, 1)


def test_records_of_a_group_commit_are_all_acked_after_its_sync() -> None:
    lab, client = bench()
    other = lab.connect()
    lab.hold = data_sync
    for each_client, index in ((client, 0), (other, 1), (client, 1)):
        each_client.send(production("t", batch(b"a"), index), 12)
    assert client.responses_waiting() + other.responses_waiting() == 0
    while lab.held:
        lab.release()
    assert [produced(client.take()).error_code for _ in range(2)] == [0, 0]
    assert produced(other.take()).error_code == 0


@pytest.mark.parametrize("durability", ["replicated", "interval"])
def test_otherwise_a_record_is_acked_once_it_is_written(durability: str) -> None:
    lab, client = bench(durability=durability)
    lab.hold = data_sync
    assert produce(client, "t", batch(b"a")).error_code == 0


def test_a_topic_with_fewer_replicas_than_it_asks_for_takes_records_when_all_are_in_sync() -> None:
    _, client = bench(min_insync_replicas="2")
    assert produce(client, "t", batch(b"a")).error_code == 0


# Several partitions --------------------------------------------------------------------------------------------------


def several(*parts: tuple[str, int, bytes | None]) -> ProduceRequest:
    topics = tuple(
        TopicProduceData(
            name=name, topic_id=NO_TOPIC_ID, partition_data=(PartitionProduceData(index=index, records=data),)
        )
        for name, index, data in parts
    )
    return ProduceRequest(acks=-1, timeout_ms=1000, topic_data=topics)


def test_a_request_is_answered_when_its_last_partition_is_safe() -> None:
    lab, client = bench()
    create(client, "fast", durability="replicated")
    lab.hold = data_sync
    client.send(several(("fast", 0, batch(b"a")), ("t", 0, batch(b"b"))), 12)
    assert client.responses_waiting() == 0
    lab.release()
    assert [topic.partition_responses[0].error_code for topic in client.take().responses] == [0, 0]


# Records -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("name", "codec"), [("gzip", GZIP), ("lz4", LZ4), ("zstd", ZSTD), ("uncompressed", NONE)])
@pytest.mark.parametrize("sent", [NONE, GZIP])
def test_a_topic_with_a_codec_of_its_own_stores_every_batch_in_it(name: str, codec: int, sent: int) -> None:
    _, client = bench(compression_type=name)
    produce(client, "t", batch(b"a" * 500, b"b", compression=sent))
    data = fetch(client, "t", 0)
    assert parse(data.records).compression == codec
    assert values(data) == [b"a" * 500, b"b"]


def test_a_batch_that_packs_too_large_for_the_topic_is_refused() -> None:
    _, client = bench(max_message_bytes="200", compression_type="uncompressed")
    data = batch(b"a" * 500, compression=GZIP)
    assert len(data) < 200
    assert produce(client, "t", data).error_code == ErrorCode.MESSAGE_TOO_LARGE


# Idempotence ---------------------------------------------------------------------------------------------------------


def test_the_sequence_wraps_to_zero() -> None:
    _, client = bench()
    producer = init_producer(client)
    last = 2**31 - 1
    codes = [produce(client, "t", sequenced(producer, s)).error_code for s in (last - 1, last, 0, 1, 0)]
    assert codes == [0, 0, 0, 0, 0]
    assert len(read_all(client, "t")) == 4


def test_one_batch_may_wrap_in_its_middle() -> None:
    _, client = bench()
    producer = init_producer(client)
    produce(client, "t", sequenced(producer, 2**31 - 2, b"a", b"b", b"c"))
    assert produce(client, "t", sequenced(producer, 1)).base_offset == 3


def test_partitions_count_their_sequences_apart() -> None:
    _, client = bench()
    producer = init_producer(client)
    assert [produce(client, "t", sequenced(producer, 0), index).error_code for index in (0, 1)] == [0, 0]


def test_a_retry_waits_for_the_sync_of_the_first_attempt() -> None:
    lab, client = bench()
    producer = init_producer(client)
    other = lab.connect()
    lab.hold = data_sync
    client.send(production("t", sequenced(producer, 0)), 12)
    other.send(production("t", sequenced(producer, 0)), 12)
    assert client.responses_waiting() + other.responses_waiting() == 0
    lab.release()
    assert [produced(each_client.take()).base_offset for each_client in (client, other)] == [0, 0]


def test_a_retry_under_log_append_time_gets_the_time_of_the_first_attempt() -> None:
    lab, client = bench(message_timestamp_type="LogAppendTime")
    producer = init_producer(client)
    first = produce(client, "t", sequenced(producer, 0))
    lab.sleep(1000)
    again = produce(client, "t", sequenced(producer, 0))
    assert again.log_append_time_ms == first.log_append_time_ms


# Disks ---------------------------------------------------------------------------------------------------------------


def is_data(effect: ef.Effect) -> bool:
    return isinstance(effect, ef.Append) and effect.file.endswith(".log")


def test_a_full_disk_refuses_the_produce_and_recovers_when_space_is_back() -> None:
    lab, client = bench()
    produce(client, "t", batch(b"a"))
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None
    answer = produce(client, "t", batch(b"b"))
    assert (answer.error_code, answer.base_offset) == (ErrorCode.KAFKA_STORAGE_ERROR, -1)
    assert values(fetch(client, "t", 0)) == [b"a"]
    lab.fail = lambda effect: None
    assert produce(client, "t", batch(b"c")).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    lab.sleep(10_000)
    assert produce(client, "t", batch(b"d")).base_offset == 1
    assert read_all(client, "t") == [b"a", b"d"]


def test_a_producer_refused_by_a_full_disk_may_send_the_same_batch_again() -> None:
    lab, client = bench()
    producer = init_producer(client)
    produce(client, "t", sequenced(producer, 0, b"a"))
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) else None
    assert produce(client, "t", sequenced(producer, 1, b"b")).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    lab.fail = lambda effect: None
    lab.sleep(10_000)
    assert produce(client, "t", sequenced(producer, 1, b"b")).error_code == 0
    assert read_all(client, "t") == [b"a", b"b"]


def test_after_a_failed_sync_nothing_is_acked_and_the_node_halts() -> None:
    lab, client = bench()
    lab.fail = lambda effect: "EIO" if isinstance(effect, ef.Sync) else None
    client.send(production("t", batch(b"a")), 12)
    assert client.responses_waiting() == 0
    assert lab.halted is not None and "EIO" in lab.halted


def test_a_failed_write_halts_the_node_before_any_ack() -> None:
    lab, client = bench()
    lab.fail = lambda effect: "EIO" if is_data(effect) else None
    client.send(production("t", batch(b"a"), acks=1), 12)
    assert client.responses_waiting() == 0
    assert lab.halted


def test_a_repeated_batch_with_acks_0_is_stored_once() -> None:
    _, client = bench()
    data = sequenced(init_producer(client), 0)
    for _ in range(2):
        client.send(production("t", data, acks=0), 12)
    assert (client.responses_waiting(), client.is_closed) == (0, False)
    assert read_all(client.lab.connect(), "t") == [b"v"]


def test_a_paused_leader_refuses_the_batch_of_a_request_that_has_waited_for_long_already() -> None:
    lab, client = booted(limits=Limits(work_per_turn=1))
    create(client, "t", 2)
    request = production("t", batch(b"a"), 0)
    request.topic_data += production("t", batch(b"b"), 1).topic_data
    lab.gives_turns = False
    client.send(request, 12)

    lab.node.broker.leader_of("t", 1).is_paused = True
    lab.mono += HELD_MS_MAX * MS
    lab.wall += HELD_MS_MAX
    lab.gives_turns = True
    lab.feed(Woke())

    codes = [topic.partition_responses[0].error_code for topic in client.take().responses]
    assert codes == [ErrorCode.NONE, ErrorCode.NOT_LEADER_OR_FOLLOWER]
    assert [read_all(client, "t", index) for index in (0, 1)] == [[b"a"], []]
