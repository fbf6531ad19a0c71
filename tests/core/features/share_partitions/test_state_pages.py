"""A state in pages has the same ranges as one in a single record, also after a replay of its compacted records."""

from random import Random

import pytest

from odradek.core.features.share_partitions import state_pages, states
from odradek.core.features.share_partitions.states import SNAPSHOT, ShareKey, StoredShare

KEY = ShareKey("g", bytes(16), 0)


def replayed(log):
    values = {name: states.state_after(None, SNAPSHOT, value) for name, value in log.items() if value is not None}
    snapshot = values.pop(states.state_record(KEY, None)[0])
    assert all(state_pages.read_page_key(name) == (KEY, content.start) for name, content in values.items())
    return state_pages.with_replayed_pages(snapshot, values.values())


@pytest.mark.parametrize("size", [2, 9])
def test_random_writes_are_merged_stored_and_read_in_parts(size):
    rng, stored, expected, log = Random(size), StoredShare(1, 5, 0), (), {}
    for _ in range(150):
        start = stored.start + rng.choice([0] * 20 + [1, 7, 150])
        firsts = [start + rng.randrange(-3, 200) for _ in range(rng.randrange(8))]
        ranges = [(first, first + rng.choice((1, 1, 2, 30)), rng.choice((0, 2)), rng.randrange(4)) for first in firsts]
        before, stored = stored, state_pages.with_ranges(stored, start, ranges, size)
        log.update(state_pages.records_of_change(KEY, before, stored))
        expected = states.merged([*expected, *ranges], start)

        read, offset = [], 0
        while offset >= 0:
            part, offset = state_pages.ranges_from(stored, offset)
            read += part
        assert (tuple(read), stored.finished) == (expected, states.finished_in(expected))
        assert all(size / 4 <= len(page.ranges) <= size for page in stored.pages[:-1])
        assert replayed(log) == stored

    log.update(state_pages.records_of_change(KEY, stored, None))
    assert not any(log.values())


def test_the_pages_of_an_earlier_state_finish_no_records_of_a_later_one():
    old = state_pages.with_ranges(StoredShare(1, 5), 0, [(at, at + 1, 2, 1) for at in range(1, 20, 2)], 2)
    reset = StoredShare(1, 6, 0)

    assert replayed(dict([*state_pages.records_of_change(KEY, None, old), states.state_record(KEY, reset)])) == reset
