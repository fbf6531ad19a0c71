"""DescribeShareWaits."""

from odradek.core.errors import ErrorCode
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.wait_handlers import RANGES_MAX
from tests.support.share_waits import BACKOFF, DELAY, waits
from tests.support.sharing import ACCEPT, RELEASE, queue


def test_many_paused_ranges_are_described_in_a_bounded_list_that_counts_every_record():
    lab, client, member = queue(200, **BACKOFF)
    member.take()
    member.ack((0, 199, *[RELEASE, ACCEPT] * 100))

    paused = waits(client).paused

    assert (len(paused), sum(entry.records for entry in paused), paused[-1].last_offset) == (RANGES_MAX, 100, 198)
    assert {(entry.delivery_count, entry.until) for entry in paused} == {(1, lab.wall + 1000)}


def test_describing_loads_no_share_partition():
    lab, client, _ = queue(1, **DELAY)

    assert (waits(client).delay_ms, waits(client).next_offset) == (1000, -1)
    assert waits(client, 7).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert not SHARE_PARTITIONS.of(lab.node.broker).partitions
