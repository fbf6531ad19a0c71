"""The least age of the records that a share group gets."""

import pytest

from tests.support.exchanges import batch, produce
from tests.support.share_waits import DELAY, arriving_after, waits
from tests.support.sharing import configure, queue


def test_each_batch_is_delivered_when_it_is_old_enough():
    lab, client, member = queue(**DELAY)
    for age in (5000, 700, 0):
        produce(client, "t", batch(b"a", b"b", ts=(lab.wall - 9000, lab.wall - age)))

    assert member.take() == [(0, 1, 1)]
    assert (waits(client).next_offset, waits(client).next_until) == (2, lab.wall + 300)
    assert arriving_after(member, 300) == [(2, 3, 1)]
    assert arriving_after(member, 700) == [(4, 5, 1)]


def test_a_timestamp_in_the_future_holds_up_later_records_only_for_the_delay():
    lab, client, member = queue(**DELAY)
    for ahead in (3_000_000, 0):
        produce(client, "t", batch(b"a", ts=lab.wall + ahead))

    assert arriving_after(member, 1000) == [(0, 1, 1)]


@pytest.mark.parametrize("delay", [300, 4000])
def test_a_changed_delay_applies_to_the_records_that_wait(delay):
    lab, client, member = queue(**DELAY)
    produce(client, "t", batch(b"a", ts=lab.wall))
    assert member.take() == []
    configure(client, share_delivery_delay_ms=str(delay))

    assert arriving_after(member, delay) == [(0, 0, 1)]
