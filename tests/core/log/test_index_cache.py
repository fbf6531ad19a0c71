"""Hot indexes stay in memory; the bound holds."""

from odradek.core.log.segments.index import ENTRY_BYTES
from odradek.core.log.segments.index_cache import IndexCache
from odradek.core.log.segments.segment import Segment


def stored(base: int, entries: int = 4) -> Segment:
    segment = Segment("t", base, 0)
    for i in range(1, entries):
        segment.index.add(base + i, 100 * i, i)
    segment.index_stored = True
    return segment


def room_for(entries: int) -> IndexCache:
    return IndexCache(entries * ENTRY_BYTES)


def test_an_index_that_was_read_gets_a_second_chance_and_no_third() -> None:
    cache = room_for(8)
    first, second = stored(0), stored(10)
    cache.add("t", first)
    cache.add("t", second)
    first.index_used = True
    cache.add("t", stored(20))
    assert (first.index_loaded, second.index_loaded) == (True, False)
    cache.add("t", stored(30))
    cache.add("t", stored(40))
    assert not first.index_loaded


def test_what_is_all_in_use_still_ends_within_the_bound() -> None:
    cache = room_for(8)
    segments = [stored(base) for base in range(0, 100, 10)]
    for segment in segments:
        cache.add("t", segment)
        segment.index_used = True
    assert cache.size <= cache.size_max


def test_an_index_without_a_file_is_not_forgotten() -> None:
    cache = room_for(4)
    only = stored(0)
    cache.add("t", only)
    only.index_stored = False
    cache.add("t", stored(10))
    assert (only.index_loaded, len(only.index)) == (True, 4)
    assert ("t", 0) not in cache


def test_forgotten_segments_free_what_they_were_counted_for() -> None:
    cache = room_for(20)
    one, two = stored(0), stored(10)
    cache.add("t", one)
    cache.add("t", two)
    one.index.learn(1, 50, 1, 1)
    cache.forget("t", [one])
    assert (cache.size, len(cache)) == (4 * ENTRY_BYTES, 1)
    cache.forget("t", [one, two])
    assert (cache.size, len(cache)) == (0, 0)


def test_taking_an_index_twice_counts_once() -> None:
    cache = room_for(20)
    segment = stored(0)
    cache.add("t", segment)
    cache.add("t", segment)
    assert cache.size == 4 * ENTRY_BYTES


def test_an_index_larger_than_the_bound_stays_until_the_next_one_comes() -> None:
    cache = room_for(4)
    large = stored(0, entries=9)
    cache.add("t", large)
    assert (large.index_loaded, len(large.index), cache.size) == (True, 9, 9 * ENTRY_BYTES)
    following = stored(10, entries=6)
    cache.add("t", following)
    assert (large.index_loaded, following.index_loaded, cache.size) == (False, True, 6 * ENTRY_BYTES)


def test_the_newest_index_is_never_the_one_that_makes_room() -> None:
    cache = room_for(8)
    for base in range(0, 400, 10):
        newest = stored(base, entries=2 + base % 7)
        cache.add("t", newest)
        newest.index_used = base % 20 == 0
        assert newest.index_loaded
        assert ("t", base) in cache
