"""What stays in a pass."""

from random import Random

import pytest

from odradek.core.log.producers.producer_txns import TxnMarker, marker_batch, read_marker
from odradek.core.log.producers.producers import Producers
from odradek.core.records import thin
from odradek.core.records.batch import GZIP, scan
from tests.support.compacting import Passes, keyed, records_text
from tests.support.exchanges import TS
from tests.support.unreadable_batches import at_zstd_level_22

LATER = TS + 1000


def in_txn(text: str, producer: int = 1) -> bytearray:
    return keyed(text, producer_id=producer, producer_epoch=0, base_sequence=0, transactional=True)


def marker(commit: bool, producer: int = 1, epoch: int = 0) -> bytearray:
    return marker_batch(TxnMarker(producer, epoch, commit, 0), TS)


def markers(log: Passes) -> list[int]:
    return [header.base_offset for at, header in scan(log.data) if header.is_control and read_marker(log.data[at:])]


def replayed(log: Passes) -> Producers:
    producers = Producers(10)
    for at, header in scan(log.data):
        if header.has_producer:
            producers.replay(header, batch=log.data[at:])
    return producers


def test_a_batch_with_nothing_to_drop_is_copied_byte_for_byte() -> None:
    log = Passes([keyed("a=1 b=1", compression=GZIP, level=1)])
    before = log.data
    log.run()
    log.run()
    assert log.data == before


def test_a_tombstone_stays_until_the_horizon_of_its_first_pass() -> None:
    log = Passes([keyed("a=1"), keyed("a b=1")])
    assert log.run(now=LATER).horizon == LATER
    assert log.run(now=LATER - 1, horizon=LATER + 5).horizon == LATER
    log.run(now=LATER, purge_end=2)
    assert records_text(log.records) == "1:a 2:b=1"
    assert log.run(now=LATER).horizon == -1
    log.run()
    assert records_text(log.records) == "2:b=1"
    assert [thin.is_purged(log.data[at:], header, 1 << 20) for at, header in scan(log.data)] == [False, True]


def test_a_tombstone_that_expired_at_the_leader_outlives_the_value_by_a_pass() -> None:
    log = Passes([keyed("a=1"), keyed("a", delete_horizon=5)])
    log.run()
    assert records_text(log.records) == "1:a"


def test_a_replaced_tombstone_does_not_count_as_purged() -> None:
    log = Passes([keyed("a b=1", delete_horizon=5), keyed("a=2")])
    log.run()
    assert [header.has_delete_horizon for header in log.headers] == [False, False]


def test_a_live_producer_keeps_the_headers_that_recognise_its_retries() -> None:
    log = Passes([keyed("a=1", producer_id=7, producer_epoch=0, base_sequence=n) for n in range(8)], [keyed("a=2")])
    before = replayed(log)
    log.run(producers=before.table.encode(0))
    assert [header.count for header in log.headers] == [0] * 6 + [1]
    assert replayed(log).by_id == before.by_id
    log.run()
    assert len(log.headers) == 2


def test_a_record_with_the_key_of_a_marker_replaces_none() -> None:
    log = Passes([keyed("\0\0\0\1=1"), in_txn("a=1"), marker(True), in_txn("b=1"), marker(True)])
    log.run()
    assert (len(log.records), markers(log)) == (3, [2, 4])


def test_a_small_map_needs_several_passes_for_the_same_result() -> None:
    rng = Random(2)
    words = [[" ".join(f"k{rng.randrange(30)}=1" for _ in range(3)) for _ in range(7)] for _ in range(5)]
    large, small = (Passes(*([keyed(text) for text in segment] for segment in words)) for _ in range(2))
    large.run()
    ends = [small.run(map_bytes=240).clean_end for _ in range(20)]
    assert ends[0] < 21
    assert small.records == large.records


def test_a_batch_of_zstd_level_22_is_compacted() -> None:
    log = Passes([at_zstd_level_22(keyed("a=1 b=1")), keyed("a=2")])
    assert log.run().unreadable == 0
    assert records_text(log.records) == "1:b=1 2:a=2"


def with_values_that_were_unreadable() -> Passes:
    log = Passes([at_zstd_level_22(keyed("a=1 b=1 c=1")), keyed("a"), keyed("c"), keyed("d=1")])
    assert log.run(unpacked_bytes_max=20).unreadable == 1
    return log


@pytest.mark.parametrize("now", [TS, LATER], ids=["before the horizon", "after it"])
def test_a_value_that_has_become_readable_goes_before_the_tombstone_that_deletes_it(now) -> None:
    log = with_values_that_were_unreadable()

    log.run(now=now)
    assert records_text(log.records) == "1:b=1 3:a 4:c 5:d=1"
    log.run(now=LATER)
    assert records_text(log.records) == "1:b=1 5:d=1"


def test_no_tombstone_expires_while_too_many_would_have_to_be_looked_up() -> None:
    log = with_values_that_were_unreadable()
    before = log.data

    assert log.run(now=LATER, map_bytes=100).unreadable == 1
    assert log.data == before


def test_a_batch_of_zstd_level_22_that_was_read_needs_no_such_look_up() -> None:
    log = Passes([at_zstd_level_22(keyed("b=1")), keyed("a"), keyed("c"), keyed("d=1")])
    log.run()

    assert log.run(now=LATER, map_bytes=100).unreadable == 0
    assert records_text(log.records) == "0:b=1 3:d=1"


def test_a_tombstone_that_has_become_readable_stays_with_the_value_that_it_deletes() -> None:
    log = Passes([keyed("a=1"), at_zstd_level_22(keyed("a b=1 c=1"))])
    assert log.run(unpacked_bytes_max=20).unreadable == 1

    for _ in range(3):
        assert log.run(now=LATER).horizon == -1
    assert records_text(log.records) == "0:a=1 1:a 2:b=1 3:c=1"


def test_a_value_that_has_become_readable_outlives_an_older_tombstone() -> None:
    log = Passes([at_zstd_level_22(keyed("x=1 y=1 w=1")), keyed("a"), at_zstd_level_22(keyed("a=2 b=1 c=1"))])
    assert log.run(unpacked_bytes_max=20).unreadable == 2

    log.run(now=LATER)
    assert records_text(log.records) == "0:x=1 1:y=1 2:w=1 4:a=2 5:b=1 6:c=1"
