"""The pause before a retry, the delivery delay, and DescribeShareWaits."""

import attrs
import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.share_partitions.feature import SHARE_PARTITIONS
from odradek.core.features.share_partitions.wait_handlers import RANGES_MAX
from odradek.core.limits import Limits
from odradek.core.quorum.image import GROUP_RESOURCE
from odradek.core.wire import share_offsets
from odradek.core.wire import share_waits as wire
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from tests.support.exchanges import alter, batch, booted, produce
from tests.support.lab import Lab
from tests.support.sharing import ACCEPT, RELEASE, SMALL, Sharer, acquired, configure, fill, positions, queue

BACKOFF = {"share_retry_backoff_ms": "1000"}
DELAY = {"share_delivery_delay_ms": "1000"}


def waits(client, index=0):
    topics = (wire.DescribeShareWaitsRequestTopic(name="t", partition_indexes=(index,)),)
    return client.request(wire.DescribeShareWaitsRequest(group_id="g", topics=topics)).topics[0].partitions[0]


def arriving_after(member, ms):
    """Return what a waiting fetch gets after exactly this time."""
    member.client.send(member.fetching(max_wait_ms=ms + 5000), 2)
    member.lab.sleep(ms - 1)
    assert not member.client.responses_waiting()
    member.lab.sleep(1)
    return acquired(member.client.take().responses[0].partitions[0])


def released(*sizes, **settings):
    """A queue whose first record was delivered once, and has just been released."""
    lab, client, member = queue(*sizes or (1,), **BACKOFF, **settings)
    member.take()
    assert member.ack((0, 0, RELEASE)) == 0
    return lab, client, member


@pytest.mark.parametrize(
    ("longest", "pauses"), [("0", [1000, 2000, 4000, 8000]), ("3000", [1000, 2000, 3000, 3000]), ("500", [500] * 4)]
)
def test_the_pause_doubles_up_to_its_limit_and_the_last_release_finishes_the_record(longest, pauses):
    _, client, member = released(share_retry_backoff_max_ms=longest)

    for count, pause in enumerate(pauses, 2):
        assert arriving_after(member, pause) == [(0, 0, count)]
        member.ack((0, 0, RELEASE))

    assert positions(client) == {("t", 0): (1, 0)}


def test_other_records_are_delivered_during_a_pause_even_from_the_same_batch():
    lab, client, member = released(3)
    member.ack((2, 2, RELEASE))
    lab.sleep(600)
    fill(client, 2)

    assert member.take((1, 1, RELEASE)) == [(3, 4, 1)]
    assert arriving_after(member, 400) == [(0, 0, 2), (2, 2, 2)]
    assert arriving_after(member, 600) == [(1, 1, 2)]


def test_an_expired_lock_begins_a_pause():
    lab, _, member = queue(1, **BACKOFF)
    member.take()
    lab.sleep(30_000)

    assert arriving_after(member, 1000) == [(0, 0, 2)]


def test_a_pause_goes_on_while_no_member_is_connected():
    lab, _, member = queue(1, **BACKOFF)
    member.take()
    member.client.close()
    lab.sleep(300)

    assert arriving_after(Sharer(lab, member.topic_id, "b"), 700) == [(0, 0, 2)]


def test_a_pause_that_has_ended_without_members_frees_the_memory_and_is_not_repeated():
    lab, _, member = released()
    member.leave()
    lab.sleep(1000)

    assert not SHARE_PARTITIONS.of(lab.node.broker).partitions
    assert Sharer(lab, member.topic_id, "b").take() == [(0, 0, 2)]


def test_after_a_crash_the_pause_begins_again_with_the_stored_count():
    lab, _, member = released()
    arriving_after(member, 1000)
    member.ack((0, 0, RELEASE))

    restarted = Lab(lab.files, SMALL).boot()

    assert arriving_after(Sharer(restarted, member.topic_id).join(), 2000) == [(0, 0, 3)]


def test_removing_the_setting_ends_the_pauses():
    _, client, member = released()
    configure(client, share_retry_backoff_ms=None)

    assert member.take() == [(0, 0, 2)]


def test_a_paused_record_that_is_deleted_no_longer_waits():
    _, client, member = released()
    topic = DeleteRecordsTopic(name="t", partitions=(DeleteRecordsPartition(partition_index=0, offset=1),))
    client.request(DeleteRecordsRequest(topics=(topic,), timeout_ms=1000))
    fill(client, 1)

    assert member.take() == [(1, 1, 1)]
    assert waits(client).paused == ()


def test_a_reset_of_the_offsets_ends_the_pauses():
    lab, client, member = released()
    member.leave()
    assert len(waits(client).paused) == 1
    partitions = (share_offsets.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=0),)
    topic = share_offsets.AlterShareGroupOffsetsRequestTopic(topic_name="t", partitions=partitions)
    client.request(share_offsets.AlterShareGroupOffsetsRequest(group_id="g", topics=(topic,)))

    assert waits(client).paused == ()
    assert Sharer(lab, member.topic_id, "b").take() == [(0, 0, 1)]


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


@pytest.mark.parametrize("name", [*BACKOFF, *DELAY, "share_retry_backoff_max_ms"])
def test_the_settings_need_level_4_and_a_number_from_zero_on(name):
    _, old = booted(limits=attrs.evolve(Limits(), level_max=3))
    _, new = booted()

    assert alter(old, GROUP_RESOURCE, "g", **{name: "5"}).error_code == ErrorCode.UNSUPPORTED_VERSION
    assert alter(new, GROUP_RESOURCE, "g", **{name: "-1"}).error_code == ErrorCode.INVALID_CONFIG
