"""A restatement in slices, with changes in between."""

from random import Random

import pytest

from odradek.core.coordinator.out import Budget
from odradek.core.features.groups.stored.live_records import GroupRestatement
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey, offset_record
from odradek.core.types import NO_PRODUCER
from tests.support.stored_groups import stored_groups_with


@pytest.mark.parametrize("seed", range(40))
def test_what_is_written_from_its_beginning_on_gives_the_whole_state(seed: int) -> None:
    rng, live, replayed = Random(seed), stored_groups_with({}), stored_groups_with({})

    def change(number: int, *states) -> None:
        name, chance, producer = OffsetKey(rng.choice("abc"), "t", rng.randrange(4)), rng.random(), rng.randrange(2)
        record = offset_record(name, None if chance < 0.1 else OffsetCommitValue(offset=number))
        for stored_groups in states:
            if chance > 0.75:
                stored_groups.end_txn(producer, chance > 0.85)
            else:
                stored_groups.apply(*record, producer if chance > 0.45 else NO_PRODUCER)

    for number in range(30):
        change(number, live)
    restatement = GroupRestatement(live)
    for number in range(30, 1_000):
        records = restatement.take(Budget(2))
        assert len(records) <= 2
        for record in records:
            replayed.apply(*record)
        change(number, live, replayed)
        if restatement.complete:
            break
    assert restatement.complete
    assert (replayed.offsets, replayed.pending, replayed.by_topic) == (live.offsets, live.pending, live.by_topic)
