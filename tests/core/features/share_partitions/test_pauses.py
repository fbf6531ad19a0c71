"""The pause before a retry."""

import pytest

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.wire import share_offsets
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from tests.support.exchanges import alter, booted
from tests.support.lab import Lab
from tests.support.share_waits import BACKOFF, DELAY, arriving_after, released, waits
from tests.support.sharing import RELEASE, SMALL, Sharer, configure, fill, positions, queue


@pytest.mark.parametrize(
    ("longest", "pauses"), [("0", [1000, 2000, 4000, 8000]), ("3000", [1000, 2000, 3000, 3000]), ("500", [500] * 4)]
)
def test_the_pause_doubles_up_to_its_limit_and_the_last_release_finishes_the_record(longest, pauses):
    _, client, member = released(share_retry_backoff_max_ms=longest)

    for count, pause in enumerate(pauses, 2):
        assert arriving_after(member, pause) == [(0, 0, count)]
        member.ack((0, 0, RELEASE))

    assert positions(client) == {("t", 0): (1, 0)}


@pytest.mark.parametrize(
    ("settings", "pauses_s"),
    [
        ({}, [3, 6, 12]),
        ({"share_delivery_count_limit": "9"}, [3, 6, 12, 24, 48, 60, 60]),
        ({"share_retry_backoff_max_ms": "4000"}, [3, 4, 4]),
    ],
)
def test_by_default_the_first_retry_is_immediate_and_the_others_outlast_an_outage(settings, pauses_s):
    _, client, member = queue(1, **settings)
    member.take()
    assert member.take((0, 0, RELEASE)) == [(0, 0, 2)]
    member.ack((0, 0, RELEASE))

    for count, pause_s in enumerate(pauses_s, 3):
        member.lab.sleep((pause_s - 1) * 1000)
        assert arriving_after(member, 1000) == [(0, 0, count)]
        member.ack((0, 0, RELEASE))

    assert positions(client) == {("t", 0): (1, 0)}


def test_by_default_a_new_leader_does_not_delay_the_first_retry():
    lab, _, member = queue(1)
    member.take()
    member.ack((0, 0, RELEASE))

    assert Sharer(Lab(lab.files, SMALL).boot(), member.topic_id).join().take() == [(0, 0, 2)]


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


@pytest.mark.parametrize("name", [*BACKOFF, *DELAY, "share_retry_backoff_max_ms"])
def test_the_settings_need_a_number_from_zero_on(name):
    _, client = booted()

    assert alter(client, GROUP_RESOURCE, "g", **{name: "-1"}).error_code == ErrorCode.INVALID_CONFIG
