"""Batches of any size and shape, read within a budget of memory."""

import tracemalloc
from random import Random

import pytest
import zstandard

from odradek.core.records.batch import GZIP, HEADER_BYTES, LENGTH_MIN, LZ4, NONE, SNAPPY, ZSTD, pack, parse, seal
from odradek.core.records.build import build
from odradek.core.records.read import Record
from odradek.io.client import TopicPartition, fetcher, unpack
from odradek.io.client.columns import read_piece, record_at
from odradek.io.client.errors import ClientError, TimedOut
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.retries import Deadline
from odradek.io.client.unpack import Omitted, unpacked
from tests.io.client.test_fetcher import OneLeader, fetched

HERE = TopicPartition("t", 0)
CODECS = (NONE, GZIP, SNAPPY, LZ4, ZSTD)


def with_body(plain, codec, body):
    batch = bytearray(pack(parse(plain)._replace(length=LENGTH_MIN + len(body), attributes=codec)) + body)
    seal(batch)
    return batch


def some_records(chance):
    offsets = sorted(chance.sample(range(200), chance.randint(1, 40)))
    sizes = [chance.choice([0, 3, 40, 90, 700]) for _ in offsets]
    return [
        Record(offset, chance.randrange(10**6), None, chance.randbytes(size), ((b"h", None),) * chance.choice([0, 9]))
        for offset, size in zip(offsets, sizes, strict=True)
    ]


@pytest.mark.parametrize("codec", CODECS)
def test_the_records_from_any_offset_on_are_read_whatever_the_size_of_pieces(monkeypatch, codec):
    for seed in range(100):
        chance = Random(seed)
        monkeypatch.setattr(unpack, "PIECE_BYTES", chance.choice([32, 64, 100, 1000, 100_000]))
        records, start = some_records(chance), chance.randrange(200)

        found = list(unpacked(HERE, build(records, compression=codec), start))

        assert found == [record for record in records if record.offset >= start], seed


def test_numbers_and_lengths_of_every_width_are_read():
    for seed in range(100):
        chance = Random(seed)

        def blob(chance=chance):
            return chance.choice([None, *(chance.randbytes(size) for size in (0, 1, 63, 64, 8191, 8192))])

        step, spread = chance.choice([1, 1, 60, 9000]), chance.choice([1, 50, 10**4, 10**12])
        records = [
            Record(n * step, 10**12 + chance.randrange(-spread, spread), blob(), blob(), ((b"h", blob()),) * (n % 3))
            for n in range(chance.randint(1, 30))
        ]

        assert list(unpacked(HERE, build(records))) == records, seed


def test_the_short_way_reads_damaged_records_as_the_general_one_does():
    for seed in range(2000):
        chance = Random(seed)
        batch = build(
            [Record(0, 5, chance.choice([None, b"key"]), bytes(chance.choice([0, 70])), ((b"h", b""),) * (seed % 2))]
        )
        header, data = parse(batch), batch[HEADER_BYTES:] + bytes(8)
        data[chance.randrange(12)] = chance.choice([0, 1, 2, 3, 0x7F, 0x80, 0x81, 0xFF])
        try:
            expected = [record_at(data, header, 100)]
        except ValueError, IndexError:
            expected = []

        assert list(read_piece(bytes(data), 1, header)[0]) == expected, seed


@pytest.mark.parametrize("codec", CODECS)
def test_any_damaged_batch_is_read_or_is_a_client_error(monkeypatch, codec):
    monkeypatch.setattr(unpack, "PIECE_BYTES", 64)
    refused = 0
    for seed in range(200):
        chance = Random(seed)
        batch = build(some_records(chance), compression=codec)
        for _ in range(3):
            batch[chance.randrange(HEADER_BYTES - 4, len(batch))] = chance.randrange(256)
        try:
            list(unpacked(HERE, batch))
        except ClientError:
            refused += 1
    assert refused


def test_the_largest_window_of_zstd_is_read():
    records = [Record(0, 1, None, b"value")]
    plain = build(records)
    parameters = zstandard.ZstdCompressionParameters(window_log=27, write_content_size=False)
    stream = zstandard.ZstdCompressor(compression_params=parameters).compressobj()
    body = stream.compress(plain[HEADER_BYTES:]) + stream.flush()
    assert zstandard.get_frame_parameters(body).window_size == 1 << 27

    assert list(unpacked(HERE, with_body(plain, ZSTD, body))) == records


def test_padded_numbers_and_any_negative_length_are_read_as_by_java():
    plain = build([Record(0, 1, None, b"v")])
    record = b"\0" + b"\x80\x00" + b"\0" + b"\x03" + b"\x82\x80\x00v" + b"\0"
    body = bytes([0x80 | 2 * len(record), 0]) + record

    assert list(unpacked(HERE, with_body(plain, NONE, body))) == [Record(0, 1, None, b"v")]


def test_bytes_after_the_compressed_records_are_ignored():
    records = [Record(0, 1, None, b"value")]
    batch = build(records, compression=GZIP)

    assert list(unpacked(HERE, with_body(batch, GZIP, batch[HEADER_BYTES:] + b"junk"))) == records


def test_a_batch_is_never_in_memory_unpacked():
    value = bytes(1 << 20)
    batch = build((Record(n, 1, None, value) for n in range(64)), compression=ZSTD)
    tracemalloc.start()
    try:
        assert sum(record.value == value for record in unpacked(HERE, batch)) == 64
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("large", [{"value": bytes(2 << 20)}, {"headers": ((b"", None),) * 150_000}])
def test_a_record_above_the_budget_is_an_error_or_is_omitted(large):
    records = [Record(n, 10 + n, None, b"small") for n in range(3)]
    batch = build([records[0], records[1]._replace(**large), records[2]], compression=LZ4)

    with pytest.raises(ClientError, match="offset 1 of t-0 takes more than 1 MiB"):
        list(unpacked(HERE, batch, record_bytes_max=1 << 20))
    found = list(unpacked(HERE, batch, record_bytes_max=1 << 20, omit=True))
    assert found == [records[0], (1, 11, None, None, ()), records[2]]
    assert type(found[1]) is Omitted


def test_unpacking_ends_at_the_deadline():
    with pytest.raises(TimedOut):
        list(unpacked(HERE, build([Record(0, 1, None, b"")]), deadline=Deadline(0)))


def test_a_poll_returns_a_bounded_part_of_what_was_fetched(monkeypatch):
    monkeypatch.setattr(fetcher, "POLL_BYTES_MAX", 3000)
    monkeypatch.setattr(unpack, "PIECE_BYTES", 1500)
    client = OneLeader(fetched(build([Record(n, 1, None, bytes(1000)) for n in range(7)], compression=GZIP), end=7))
    reader, polls = Fetcher(client, {HERE: 0}), []
    while not reader.at_end():
        polls += [([record.offset for record in chunk.records], chunk.next_offset) for chunk in reader.poll()]

    assert polls == [([0, 1, 2], 3), ([3, 4, 5], 6), ([6], 7)]
    assert len(client.asked) == 1


def test_timestamps_may_span_all_of_their_range():
    wanted = [Record(n, 0 if n < 9 else 2**63 - 1, None, b"v") for n in range(10)]
    assert list(unpacked(HERE, build(wanted))) == wanted
