"""Ranges of records in flight, against a model that has an entry for each record."""

from random import Random
from types import SimpleNamespace

import pytest

from odradek.core.features.share_partitions.in_flight import ACCEPT, RELEASE, RENEW, InFlightRecords
from odradek.core.features.share_partitions.settings import ShareSettings
from odradek.core.features.share_partitions.state_pages import with_ranges
from odradek.core.features.share_partitions.states import (
    ACKNOWLEDGED,
    ACQUIRED,
    AVAILABLE,
    FINISHED,
    StoredShare,
)

SETTINGS = ShareSettings(delivery_limit=4)
END = 120
DONE = (ACKNOWLEDGED, 0, "")


def ended(count, kind):
    if kind == RELEASE and count < SETTINGS.delivery_limit:
        return AVAILABLE, count, ""
    return DONE


def by_record(ranges):
    return {
        at: DONE if state in FINISHED else (state, n, "")
        for first, after, state, n in ranges
        for at in range(first, after)
    }


@pytest.mark.parametrize("seed", range(10))
def test_every_record_has_the_state_of_the_model_and_is_finished_in_the_end(seed):
    rng, flight, model = Random(seed), InFlightRecords(0), [(AVAILABLE, 0, "")] * END
    stored = StoredShare(1, 0, 0)
    for _ in range(5000):
        member, draw = rng.choice("abc"), rng.random()
        held = [at for at, it in enumerate(model) if it[2] == member]
        if draw < 0.4 and (
            pick := flight.next_acquirable(most := rng.randint(1, 20), 15, END, SETTINGS.delivery_limit)
        ):
            taken = [(at, n) for first, after, n in flight.acquire(*pick[:2], member, 9) for at in range(first, after)]
            assert 0 < len(taken) <= most
            for at, count in taken:
                assert model[at] == (AVAILABLE, count - 1, "")
                model[at] = (ACQUIRED, count, member)
        elif draw < 0.9:
            kinds = {at: rng.choice((0, 1, 2, 2, 2, 3, 4)) for at in held if rng.random() < 0.5}
            batches = [SimpleNamespace(first_offset=at, last_offset=at, acknowledge_types=(kinds[at],)) for at in kinds]
            flight.acknowledge(flight.check(member, batches), SETTINGS, 9, now=0)
            for at, kind in kinds.items():
                model[at] = model[at] if kind == RENEW else ended(model[at][1], kind)
        else:
            assert flight.release(member, 0, SETTINGS, now=0) == len(held)
            for at in held:
                model[at] = ended(model[at][1], RELEASE)

        assert flight.start == next((at for at, it in enumerate(model) if it[0] not in FINISHED), END)
        each = [(it.state, it.delivery_count, it.member) for it in flight.spans for _ in range(it.first, it.after)]
        each = [DONE if record[0] in FINISHED else record for record in each]
        assert each == model[flight.start : flight.end]
        assert flight.unfinished == sum(it[0] not in FINISHED for it in each)
        assert len(flight.spans) <= 2 * flight.unfinished

        fails = rng.random() < 0.3
        for part in flight.take_unsaved(4, 2):
            if not fails or rng.random() < 0.5:
                stored = with_ranges(stored, flight.start, part, 4)
            if fails:
                flight.mark_unsaved(part)
        if not fails:
            ranges = [*stored.ranges, *(entry for page in stored.pages for entry in page.ranges)]
            unlocked = [(AVAILABLE, n - 1, "") if state == ACQUIRED else (state, n, "") for state, n, _ in each]
            assert by_record(ranges) == {at: record for at, record in enumerate(unlocked, flight.start) if any(record)}
            assert len(ranges) <= len(flight.spans)
        if flight.start == END:
            return
    raise AssertionError(model)


def test_a_million_records_take_a_few_spans():
    flight = InFlightRecords(0)
    flight.acquire(0, 1, "slow", 9)
    for first in range(1, 1_000_001, 500):
        flight.acquire(first, first + 500, "a", first)
        flight.acknowledge([(first, first + 500, ACCEPT)], SETTINGS, 0, now=0)
    assert len(flight.spans) == 2


def portions_of_redelivery(flight, end, settings, accepted_count):
    """Release every record until it has this delivery count.  Returns the sizes of the portions with that count."""
    sizes = []
    while pick := flight.next_acquirable(500, 500, end, settings.delivery_limit):
        for first, after, count in flight.acquire(pick.first, pick.after, "a", 9):
            flight.acknowledge([(first, after, ACCEPT if count == accepted_count else RELEASE)], settings, 0, now=0)
            if count == accepted_count:
                sizes.append(after - first)
    return sizes


@pytest.mark.parametrize(("count", "sizes"), [(5, [64]), (6, [32] * 2), (7, [16] * 4), (9, [4] * 16), (10, [1] * 64)])
def test_each_delivery_after_half_of_the_limit_halves_the_portions_of_a_batch(count, sizes):
    assert portions_of_redelivery(InFlightRecords(0), 64, ShareSettings(delivery_limit=10), count) == sizes


def test_neighbouring_batches_are_divided_each_by_its_own_size():
    flight, settings = InFlightRecords(0), ShareSettings()
    flight.acquire(0, 5, "a", 9)
    flight.acquire(5, 21, "a", 9)
    flight.release("a", 0, settings, now=0)

    assert portions_of_redelivery(flight, 21, settings, 4) == [2, 2, 1, 8, 8]
