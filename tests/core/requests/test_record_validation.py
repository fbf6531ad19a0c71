"""Every topic checks the records of produced batches, and refuses a batch that is too costly to check."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.records import compress
from odradek.core.records.batch import HEADER_BYTES, SNAPPY, ZSTD, parse
from odradek.core.records.build import packed_again, with_packed
from odradek.core.requests.produce.general import UNCHECKED
from odradek.core.wire.produce import PartitionProduceData
from tests.support.exchanges import TS, batch, booted, create, fetch, produce, production, read_all

VALID = batch(b"a" * 100, b"b" * 100)
HEADER, BODY = parse(VALID), VALID[HEADER_BYTES:]


def with_topic(limits=None, **settings):
    lab, client = booted(limits=limits or Limits())
    create(client, "t", **settings)
    return lab, client


@pytest.mark.parametrize("codec", range(5))
def test_malformed_records_are_refused_in_the_first_request_and_in_repeated_ones(codec):
    _, client = with_topic()
    damaged = bytes(packed_again(HEADER, BODY[:-1] + b"\2", codec))

    codes = [produce(client, "t", data).error_code for data in (damaged, VALID, damaged)]

    assert codes == [ErrorCode.INVALID_RECORD, 0, ErrorCode.INVALID_RECORD]
    assert len(read_all(client, "t")) == 2


@pytest.mark.parametrize(("policy", "code"), [("delete", 0), ("compact", ErrorCode.INVALID_RECORD)])
def test_a_topic_can_turn_the_check_off_unless_it_needs_the_records(policy, code):
    _, client = with_topic(record_validation_enable="false", cleanup_policy=policy)

    assert produce(client, "t", bytes(packed_again(HEADER, BODY[:-1], 0))).error_code == code


def test_a_max_timestamp_that_the_records_contradict_is_corrected():
    _, client = with_topic()

    produce(client, "t", bytes(packed_again(HEADER._replace(max_timestamp=TS + 99), BODY, 0)))

    assert parse(fetch(client, "t", 0).records).max_timestamp == HEADER.max_timestamp


@pytest.mark.parametrize(
    ("limits", "data", "code"),
    [
        (Limits(decompressed_bytes_max=1 << 20), batch(bytes(2 << 20), compression=ZSTD), ErrorCode.MESSAGE_TOO_LARGE),
        (
            Limits(zstd_window_log_max=10),
            batch(bytes(1 << 20), compression=ZSTD),
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE,
        ),
        (
            Limits(request_work_floor=-1, request_work_per_byte=0),
            batch(b"v", compression=ZSTD),
            ErrorCode.REQUEST_TIMED_OUT,
        ),
    ],
    ids=["size", "window", "work"],
)
def test_a_batch_beyond_the_bounds_is_refused_unless_checks_are_off_or_kafka_is_emulated(limits, data, code):
    _, strict = with_topic(limits)
    _, lenient = with_topic(limits, record_validation_enable="false")
    kafka, emulated = booted(limits=limits, config={"emulate.kafka": "true"})
    create(emulated, "t")

    assert [produce(client, "t", bytes(data)).error_code for client in (strict, lenient, emulated)] == [code, 0, 0]
    assert kafka.noted(UNCHECKED)


def test_the_fast_path_refuses_a_batch_that_is_too_large_to_check():
    _, client = with_topic(Limits(decompressed_bytes_max=1000))

    codes = [produce(client, "t", data).error_code for data in (VALID, batch(bytes(1000), compression=ZSTD), VALID)]

    assert codes == [0, ErrorCode.MESSAGE_TOO_LARGE, 0]


def test_a_producer_that_repeats_a_whole_request_gets_further_each_time():
    _, client = booted(limits=Limits(request_work_floor=0, request_work_per_byte=0, work_per_turn=100))
    create(client, "t", partitions=3)
    data = batch(*[b"v"] * 2000, compression=ZSTD, producer_id=0, producer_epoch=0, base_sequence=0)
    request = production("t", data)
    request.topic_data[0].partition_data = tuple(PartitionProduceData(index=index, records=data) for index in range(3))

    responses = [client.request(request, 12).responses[0].partition_responses for _ in range(3)]

    assert [sum(not result.error_code for result in results) for results in responses] == [1, 2, 3]


def test_the_number_of_records_is_not_bounded_where_no_setting_needs_them():
    lab, client = with_topic(Limits(walked_records_max=1))

    assert produce(client, "t", batch(b"a", b"b", compression=ZSTD)).error_code == 0
    assert not lab.noted(UNCHECKED)


def test_two_snappy_streams_in_one_batch_are_refused_because_librdkafka_cannot_read_them():
    _, client = with_topic()
    streams = compress.pack(BODY[:50], SNAPPY) + compress.pack(BODY[50:], SNAPPY)

    assert produce(client, "t", bytes(with_packed(HEADER, streams, SNAPPY))).error_code == ErrorCode.INVALID_RECORD
