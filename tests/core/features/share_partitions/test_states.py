"""The merge of states, and their records."""

from random import Random

import pytest

from odradek.core.errors import Refused
from odradek.core.features.share_partitions import states
from odradek.core.features.share_partitions.states import SNAPSHOT, UPDATE, ShareKey, StoredShare
from odradek.core.wire.structs import encode_versioned

KEY = ShareKey("gé", bytes(range(16)), 3)
STORED = StoredShare(4, 1000, 10, 2, ((11, 13, states.ACKNOWLEDGED, 1), (13, 14, states.AVAILABLE, 2)), 7, 2000)


def test_each_offset_gets_the_highest_count_and_then_the_highest_state():
    rng = Random(1)
    for _ in range(300):
        firsts = [rng.randrange(20) for _ in range(rng.randrange(6))]
        ranges = [(first, first + rng.randrange(8), rng.choice((0, 2, 3, 4)), rng.randrange(3)) for first in firsts]
        found = states.merged(ranges, 3)
        each = [(at, (count, state)) for first, after, state, count in found for at in range(first, after)]
        covering = {at: [(it[3], it[2]) for it in ranges if it[0] <= at < it[1]] for at in range(3, 30)}
        assert each == [(at, max(those)) for at, those in covering.items() if those]
        assert states.merged([*found, *ranges], 3) == found


def test_a_snapshot_and_an_update_of_kafka_are_read():
    key, value = states.state_record(KEY, STORED)
    assert states.read_state_key(key) == (SNAPSHOT, KEY)
    assert states.state_after(None, SNAPSHOT, value) == STORED
    batches = states.batches_of([(13, 14, states.ARCHIVED, 2)], states.StoredStateBatch)
    update = states.ShareUpdateValue(snapshot_epoch=7, leader_epoch=2, start_offset=12, state_batches=batches)
    after = states.state_after(STORED, UPDATE, encode_versioned(update, 0))
    assert (after.start, after.ranges, after.finished) == (12, ((12, 13, 2, 1), (13, 14, 4, 2)), 2)


def test_a_record_that_is_cut_short_is_refused():
    key, value = states.state_record(KEY, STORED)
    for size in range(2, len(key)):
        with pytest.raises(Refused):
            states.read_state_key(key[:size])
    for size in range(len(value)):
        with pytest.raises(Refused):
            states.state_after(None, SNAPSHOT, value[:size])
