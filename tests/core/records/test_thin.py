"""The shapes that compaction gives to batches."""

from contextlib import suppress
from random import Random

import pytest

from odradek.core.errors import Refused
from odradek.core.records import thin
from odradek.core.records.batch import GZIP, check_crc, parse
from odradek.core.records.build import Record, build, records
from odradek.core.records.fields import record_keys
from odradek.core.records.read import body_of


def drawn(rng: Random) -> list[Record]:
    def blob() -> bytes | None:
        return rng.choice((None, b"", rng.randbytes(rng.choice((1, 63, 64, 200, 9000)))))

    count = rng.choice((1, 3, 70))
    return [Record(i, rng.getrandbits(rng.choice((3, 41))), blob(), blob(), ((b"h", blob()),)) for i in range(count)]


@pytest.mark.parametrize("codec", range(5))
def test_records_that_stay_are_unchanged_whatever_the_horizon(codec: int) -> None:
    rng = Random(codec)
    for _ in range(20):
        batch = build(drawn(rng), compression=codec, timestamp_type=rng.randrange(2), append_timestamp=77)
        header, before = parse(batch), list(records(batch))
        body = bytes(body_of(batch, header))
        tombstones = [record.offset for record in before if record.key is not None and record.value is None]
        assert record_keys(body, header.count) == ([record.key for record in before], tombstones)
        stays = [rng.randrange(2) for _ in before]
        stays[rng.randrange(len(stays))] = 1
        horizon = rng.choice((None, 5, 1 << 52))

        new = thin.thinned(header, body, stays, horizon)

        kept, after = [record for record in before if stays[record.offset]], parse(new)
        assert check_crc(new)
        assert list(records(new)) == kept
        assert (after.delete_horizon, after.last_offset, after.compression) == (horizon, header.last_offset, codec)
        assert after.max_timestamp == max(record.timestamp for record in kept)
        assert thin.any_thinned(batch + new) == thin.is_thinned(after) == (kept != before)


def test_whatever_keys_accepts_can_be_thinned() -> None:
    rng = Random(1)
    batch = build([Record(i, i << 35, b"key", b"v" * i) for i in range(4)])
    accepted = 0
    for _ in range(5000):
        body = bytearray(batch[61:])
        at = rng.randrange(len(body))
        body[at : at + rng.randrange(3)] = rng.choice((b"\xff" * rng.randrange(12), rng.randbytes(1), b"\x80\0"))
        found = None
        with suppress(Refused):
            found = record_keys(bytes(body), 4)[0]
        if found is not None:
            accepted += 1
            new = thin.thinned(parse(batch), bytes(body), (0, 1, 1, 1), 1 << 50)
            assert record_keys(bytes(new[61:]), 3)[0] == found[1:]
    assert accepted > 100


def test_an_emptied_batch_keeps_its_producer_and_names_no_codec() -> None:
    header = parse(build([Record(0, 9, b"k", b"v")], compression=GZIP, producer_id=3, base_sequence=8))
    empty = parse(thin.emptied(header, False))
    assert (empty.size, empty.compression, empty.last_sequence, empty.max_timestamp) == (61, 0, 8, 9)
    assert not thin.is_filler(empty)


def test_a_batch_is_purged_if_it_has_a_horizon_and_no_tombstone() -> None:
    shapes = [
        thin.filler(0, 2, 0, False),
        thin.filler(0, 2, 0, True),
        build([Record(1, 0, b"k", None)], delete_horizon=5),
        build([Record(1, 0, b"k", b"v")], delete_horizon=5),
    ]
    assert [thin.is_purged(shape, parse(shape), 1 << 20) for shape in shapes] == [False, True, False, True]
