"""The cache and the platter."""

from collections import Counter

from odradek.sim.world.disk import Disk
from odradek.sim.world.randomness import stream

NOTHING, EVERYTHING, TORN = 1, 0, 5


def disk(seed: str = "1", sector: int = 512) -> Disk:
    return Disk(stream(seed), sector)


def test_what_was_synced_survives_every_power_cut():
    for seed in range(30):
        one = disk(str(seed))
        one.append("f", b"kept" * 300)
        one.sync("f")
        one.append("f", b"lost" * 300)

        one.power(TORN)

        assert one.read("f", 0, 1200) == b"kept" * 300


def test_a_power_cut_that_keeps_nothing_takes_all_that_was_not_synced():
    one = disk()
    one.append("f", b"a")
    one.sync("f")
    one.append("f", b"b")
    one.append("new", b"c")

    assert one.power(NOTHING) == 3

    assert one.listing() == (("f", 1),)


def test_a_power_cut_that_keeps_everything_loses_nothing():
    one = disk()
    one.append("f", b"ab")
    one.truncate("f", 1)
    one.append("g", b"c")

    one.power(EVERYTHING)

    assert one.listing() == (("f", 1), ("g", 1))


def test_sectors_are_kept_dropped_and_torn_each_by_itself():
    seen = Counter()
    for seed in range(200):
        one = disk(str(seed))
        one.append("f", b"s")
        one.sync("f")
        one.append("f", b"x" * 511 + b"y" * 512)
        one.power(TORN)
        data = one.read("f", 1, 5000)
        assert data is not None
        first, second = data[:511], data[511:]
        whole = (first == b"x" * 511, second == b"y" * 512)
        seen[whole] += 1

    assert set(seen) == {(True, True), (True, False), (False, True), (False, False)}


def test_an_extension_without_its_data_shows_zeros_garbage_or_what_was_cut_off_here_before():
    shown = set()
    for seed in range(200):
        one = disk(str(seed))
        one.append("f", b"s" * 512 + b"old" * 100)
        one.sync("f")
        one.truncate("f", 512)
        one.sync("f")
        one.append("f", b"new" * 100)
        one.power(TORN)
        data = one.read("f", 512, 300) or b""
        shown.add({b"new" * 100: "new", b"old" * 100: "old", bytes(300): "zeros", b"": "nothing"}.get(data, "torn"))

    assert shown == {"new", "old", "zeros", "nothing", "torn"}


def test_create_truncate_and_unlink_are_kept_or_dropped_by_themselves():
    sizes, unlinked = set(), set()
    for seed in range(100):
        one = disk(str(seed))
        one.append("cut", b"abcdef")
        one.append("gone", b"x")
        one.sync("cut")
        one.sync("gone")
        one.truncate("cut", 2)
        one.remove("gone")
        one.power(TORN)
        sizes.add(len(one.read("cut", 0, 10) or b""))
        unlinked.add(one.read("gone", 0, 10) == b"")

    assert sizes == {2, 6}
    assert unlinked == {True, False}


def test_after_a_failed_sync_the_pages_are_clean_and_the_next_sync_saves_nothing():
    kept = set()
    for seed in range(60):
        one = disk(str(seed))
        one.append("f", b"a")
        one.sync("f")
        one.append("f", b"b")
        one.lose_sync("f")
        one.sync("f")
        assert one.read("f", 0, 9) == b"ab"
        one.power(EVERYTHING)
        kept.add(one.read("f", 0, 9))

    assert kept == {b"a", b"ab"}


def test_a_full_disk_refuses_an_append_and_leaves_the_file_as_it_was():
    one = disk()
    one.append("f", b"abc")
    one.capacity = 5

    assert not one.append("f", b"def")
    assert one.append("f", b"de")
    assert one.read("f", 0, 9) == b"abcde"


def test_a_spoilt_range_cannot_be_read_until_it_is_written_anew():
    one = disk()
    one.append("f", b"abcdef")
    one.make_unreadable("f", 3, 1)

    assert one.read("f", 0, 3) == b"abc"
    assert one.read("f", 2, 2) is None
    one.replace("f", b"anew")
    assert one.read("f", 0, 9) == b"anew"


def test_rot_at_rest_is_on_the_platter_and_in_the_cache():
    one = disk()
    one.append("f", b"\x00\x00")
    one.sync("f")
    one.append("f", b"\x00")

    one.flip("f", 1, 0)
    one.flip("f", 2, 3)

    assert one.read("f", 0, 9) == b"\x00\x01\x08"
    one.power(EVERYTHING)
    assert one.read("f", 0, 9) == b"\x00\x01\x08"


def test_the_kernel_writes_some_pages_behind_everyones_back():
    one = disk()
    for number in range(20):
        one.append(str(number), b"x")

    assert 0 < one.write_back() < 40
    one.power(NOTHING)
    assert 0 < len(one.listing()) < 20


def test_the_disk_knows_which_bytes_are_wrong_and_since_when():
    one = disk()
    one.append("f", b"abcd")
    one.flip("f", 1, 0, now=5)
    one.overwrite("f", 2, b"cX", now=9)

    assert one.first_corrupt_byte("f", 0, 4, before=5) is None
    assert one.first_corrupt_byte("f", 0, 4, before=6) == 1
    assert one.first_corrupt_byte("f", 2, 2, before=10) == 3, "the byte at 2 is what it was"
    one.flip("f", 1, 0, now=12)
    assert one.first_corrupt_byte("f", 0, 2, before=99) is None


def test_what_is_written_where_rot_was_cut_off_is_right():
    one = disk()
    one.append("f", b"abcd")
    one.flip("f", 3, 0, now=1)
    one.truncate("f", 3)
    one.append("f", b"x")

    assert one.first_corrupt_byte("f", 0, 4, before=99) is None
