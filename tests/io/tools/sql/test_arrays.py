"""Many batches that are read at once give what the client's general reader gives."""

from random import Random

import pytest

from odradek.core.records.batch import HEADER_BYTES, LOG_APPEND_BIT, NONE, ZSTD, pack, parse
from odradek.core.records.build import build
from odradek.core.records.read import Record
from odradek.io.client.errors import ClientError
from odradek.io.client.unpack import unpacked
from odradek.io.tools.sql import arrays
from odradek.io.tools.sql.arrays import read_batches
from tests.io.client.test_unpack import CODECS, HERE, with_body

ALL = range(2**62)


def drawn(chance, codecs=CODECS, sizes=(0, 1, 63, 64, 8191, 8192)):
    blobs = [None, *map(chance.randbytes, sizes)]
    keys, values = (chance.sample(blobs, chance.randint(1, 3)) for _ in range(2))
    headers = chance.sample([(), (), (), ((b"h", None),), ((b"", b"\0"), (b"h", bytes(70)))], 2)
    step, spread = chance.choice([1, 1, 60, 9000]), chance.choice([1, 50, 10**4, 10**12])
    batches, offset = [], chance.choice([0, 2**40])
    for _ in range(chance.randint(1, 4)):
        times = [10**12 + chance.randrange(-spread, spread) for _ in range(chance.randint(1, 9))]
        records = [Record(n * step, time, *map(chance.choice, (keys, values, headers))) for n, time in enumerate(times)]
        batch = build(records, compression=chance.choice(codecs))
        header = parse(batch)
        attributes = header.attributes | chance.choice([0, 0, LOG_APPEND_BIT])
        batches.append(pack(header._replace(base_offset=offset, attributes=attributes)) + batch[HEADER_BYTES:])
        offset += step * len(times)
    return batches


def one_by_one(batches):
    return (record for batch in batches for record in unpacked(HERE, batch))


def at_once(batches, span=ALL):
    for found in read_batches(HERE, batches, span):
        columns = found.as_columns()
        assert found.size
        assert found.keys.as_arrow().to_pylist() == columns.keys
        assert found.values.as_arrow().to_pylist() == columns.values
        yield from columns


def outcome(records):
    found = []
    try:
        for record in records:
            found.append(record)
    except ClientError as error:
        return found, str(error)
    return found, None


def test_ordinary_batches_do_not_need_the_general_reader(monkeypatch):
    monkeypatch.delattr(arrays, "in_pieces")
    for seed in range(200):
        batches = drawn(Random(seed))

        assert list(at_once(batches)) == list(one_by_one(batches)), seed


def test_any_span_is_read_whatever_the_bound_of_memory(monkeypatch):
    for seed in range(200):
        chance = Random(seed)
        monkeypatch.setattr(arrays, "RUN_BYTES_MAX", chance.choice([100, 1000, 20_000, 10**6]))
        batches = drawn(chance)
        records = list(one_by_one(batches))
        span = range(*sorted(chance.choice(records).offset + chance.randint(0, 1) for _ in range(2)))

        assert list(at_once(batches, span)) == [record for record in records if record.offset in span], seed


def test_damaged_batches_give_the_same_records_and_the_same_error():
    for seed in range(1000):
        chance = Random(seed)
        batches = drawn(chance, [NONE], (0, 1, 3))
        number = chance.randrange(len(batches))
        body = batches[number][HEADER_BYTES:]
        at = chance.randrange(len(body))
        flaw = chance.choice([b"", b"\x80", b"\xff" * 9, b"\0\0", *(chance.randbytes(1) for _ in range(8))])
        batches[number] = with_body(batches[number], NONE, body[:at] + flaw + body[at + 1 :])

        expected = outcome(one_by_one(batches))

        offsets = [record.offset for record in expected[0]]
        if offsets == sorted(offsets) and all(offset in ALL for offset in offsets):
            assert outcome(at_once(batches)) == expected, seed


@pytest.mark.parametrize(
    "record", [Record(0, 0, None, bytes(100_000)), Record(0, 0, None, None, ((b"", None),) * 1000)]
)
def test_a_small_batch_that_unpacks_to_much_is_read_in_parts(monkeypatch, record):
    monkeypatch.setattr(arrays, "RUN_BYTES_MAX", 1_000_000)
    batches = [build([record._replace(offset=10 * n + m) for m in range(10)], compression=ZSTD) for n in range(5)]

    sizes = [found.size for found in read_batches(HERE, batches, ALL)]

    assert sum(sizes) == 50
    assert max(sizes) < 20
