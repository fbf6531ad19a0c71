"""The key map against a dictionary."""

from random import Random

import pytest

from odradek.core.maintenance.compaction.keymap import GONE, SLOT_BYTES, TOMBSTONE, VALUE, KeyMap


@pytest.mark.parametrize("slots", [0, 7, 50, 1000])
def test_exactly_the_newest_record_of_each_key_stays_until_the_map_is_full(slots: int) -> None:
    rng = Random(slots)
    found = KeyMap(slots * SLOT_BYTES, 1.0, 10**9, b"salt")
    added: list[bytes | None] = []
    while found.add(keys := [b"%d" % rng.randrange(2 * slots + 2) for _ in range(3)], []):
        added += keys

    newest = {key: number for number, key in enumerate(added)}
    assert list(found.fates) == [VALUE if newest[key] == number else GONE for number, key in enumerate(added)]
    assert 0 < found.used == len(newest) <= max(6, slots)
    assert list(found.fates_of_older([*newest, b"a", b"b"], [len(newest)])) == [GONE] * len(newest) + [TOMBSTONE, VALUE]


def test_an_empty_key_is_a_key_and_a_missing_one_is_not() -> None:
    found = KeyMap(1000, 0.9, 3, b"")
    found.add([b"", None, b""], [2])
    assert list(found.fates) == [GONE, GONE, TOMBSTONE]


def test_records_of_one_key_fill_the_map_too() -> None:
    found = KeyMap(10 * SLOT_BYTES, 0.9, 1000, b"")
    assert sum(found.add([b"k"], []) for _ in range(1000)) == 44
