"""Reading and writing the files of a pass."""

from odradek.core.log import index
from odradek.core.records.batch import check_all
from tests.support.compacting import Passes, keyed


def test_damage_in_any_byte_is_found_and_not_copied() -> None:
    for at in range(2 * len(keyed("a=1 b=1"))):
        log = Passes([keyed("a=1 b=1"), keyed("a=2 c=1")])
        log.files[log.segments[0].file][at] ^= 4
        assert log.run(epochs=((0, 0),)).damage, at


def test_the_epoch_of_a_batch_that_contains_the_log_start_is_checked() -> None:
    assert not Passes([keyed("a=1 b=1")]).run(start=1, epochs=((0, 1),)).damage
    assert Passes([keyed("a=1 b=1")]).run(start=1, epochs=((3, 1),)).damage


def test_a_batch_before_the_log_start_may_have_an_earlier_epoch() -> None:
    assert not Passes([keyed("a=1"), keyed("b=1", leader_epoch=3)]).run(start=1, epochs=((3, 1),)).damage


def test_a_missing_or_short_input_is_damage() -> None:
    for size in (0, 30, len(keyed("a=1"))):
        log = Passes([keyed("a=1"), keyed("b=1")])
        del log.files[log.segments[0].file][size:]
        assert f"ends at byte {size}" in log.run().damage


def test_fillers_keep_every_offset_and_the_start_of_every_epoch() -> None:
    log = Passes(*([keyed("a=1", leader_epoch=epoch)] for epoch in (0, 0, 0, 2, 2, 5)))
    before = check_all(log.data)
    log.run()
    assert check_all(log.data) == before
    assert [(one.base_offset, one.count) for one in log.headers] == [(0, 0), (3, 0), (5, 1)]


def test_segments_are_merged_up_to_their_size_and_get_an_index() -> None:
    log = Passes(*([keyed(f"{key}=1")] for key in "abcde"))
    log.run(segment_bytes=2 * len(keyed("a=1")))
    assert [one.base for one in log.segments] == [0, 2, 4]
    for one in log.segments:
        assert index.decode(bytes(log.files[one.index_file]))[0] == one.summary


def test_old_records_are_not_merged_with_much_newer_ones() -> None:
    log = Passes(*([keyed(f"k{ts}=1", ts)] for ts in (10, 20, 110, 120)))
    log.run(merge_ms=100)
    assert [one.max_time for one in log.segments] == [20, 120]
