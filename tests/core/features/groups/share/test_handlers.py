"""ShareGroupHeartbeat and ShareGroupDescribe, and share groups among the others."""

import pytest

from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.wire.commits import OffsetDeleteRequest
from odradek.core.wire.groups import DeleteGroupsRequest, ListGroupsRequest
from odradek.core.wire.share import ShareGroupDescribeRequest
from tests.support.exchanges import alter, booted, commit, find, joining
from tests.support.lab import Lab
from tests.support.secured import as_user, grant, revoking, secured
from tests.support.sharing import ACCEPT, SMALL, Sharer, configure, fill, positions, queue
from tests.support.trash import erase_topic


def described(client, group="g"):
    return client.request(ShareGroupDescribeRequest(group_ids=(group,)), 1).groups[0]


def deleted(client):
    return client.request(DeleteGroupsRequest(groups_names=("g",)), 2).results[0].error_code


def test_more_members_than_partitions_share_them():
    lab, client, a = queue()
    b = Sharer(lab, a.topic_id, "b").join()

    group = described(client)

    assert a.assigned == b.assigned == {a.topic_id: (0,)}
    assert (group.group_state, group.assignor_name, [it.member_id for it in group.members]) == (
        "Stable",
        "simple",
        ["a", "b"],
    )
    (listed,) = client.request(ListGroupsRequest(types_filter=("share",)), 5).groups
    assert (listed.group_id, listed.protocol_type) == ("g", "share")


@pytest.mark.parametrize(
    ("name", "group", "topics", "epoch", "code"),
    [
        ("", "g", ("t",), 0, ErrorCode.INVALID_REQUEST),
        ("x" * 37, "g", ("t",), 0, ErrorCode.INVALID_REQUEST),
        ("b", " ", ("t",), 0, ErrorCode.INVALID_REQUEST),
        ("b", "g", (), 0, ErrorCode.INVALID_REQUEST),
        ("a", "g", (), -2, ErrorCode.INVALID_REQUEST),
        ("b", "g", (), 3, ErrorCode.UNKNOWN_MEMBER_ID),
        ("a", "g", (), 99, ErrorCode.FENCED_MEMBER_EPOCH),
        ("a", "h", (), 3, ErrorCode.GROUP_ID_NOT_FOUND),
        ("b", "g", ("t",), 0, ErrorCode.GROUP_MAX_SIZE_REACHED),
    ],
)
def test_a_heartbeat_is_refused(name, group, topics, epoch, code):
    lab, client, a = queue(config={"group.share.max.size": "1"})
    before = described(client)
    assert Sharer(lab, a.topic_id, name, group).beat(*topics, epoch=epoch).error_code == code
    assert described(client) == before


def test_a_silent_member_is_removed_and_the_group_never_expires():
    lab, client, _ = queue()
    lab.sleep(45_000)
    assert described(client).group_state == "Empty"
    lab.sleep(700_000)
    assert positions(lab.connect()) == {("t", 0): (-1, -1)}
    history = [event.text for event in GROUPS.of(lab.node.broker).host_of("g").shard.history("g")]
    assert history[0] == "member joined"
    assert "session expired" in history


def test_groups_of_other_types_and_share_groups_never_change_into_each_other():
    lab, client, a = queue()
    a.leave()
    assert client.request(joining("g"), 5).error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert commit(client, "g", "t", 1) == ErrorCode.GROUP_ID_NOT_FOUND
    assert client.request(OffsetDeleteRequest(group_id="g"), 0).error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert commit(client, "plain", "t", 1) == 0
    assert Sharer(lab, a.topic_id, group="plain").beat("t").error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert described(client, "plain").error_code == ErrorCode.GROUP_ID_NOT_FOUND


def test_a_deleted_group_begins_anew_even_beside_an_old_session():
    lab, client, a = queue(2)
    a.take()
    a.ack((0, 1, ACCEPT))
    assert deleted(client) == ErrorCode.NON_EMPTY_GROUP
    a.beat(epoch=-1)

    assert deleted(client) == 0

    assert described(client).error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert SHARE_PARTITIONS.of(lab.node.broker).coordinator_memory.used == 0
    assert Sharer(lab, a.topic_id, "b").join().take() == [(0, 1, 1)]


def test_the_state_of_a_deleted_topic_is_deleted():
    lab, client, a = queue()
    erase_topic(client, "t")
    a.beat()
    lab.sleep(300_000)
    assert (a.assigned, SHARE_PARTITIONS.of(lab.node.broker).coordinator_memory.used) == ({}, 0)


@pytest.mark.parametrize(
    "setting",
    [
        {"share_auto_offset_reset": "none"},
        {"share_auto_offset_reset": "by_duration:P"},
        {"share_auto_offset_reset": "by_duration:-PT1H"},
        {"share_isolation_level": "dirty"},
        {"share_delivery_count_limit": "11"},
        {"share_record_lock_duration_ms": "14999"},
        {"errors_deadletterqueue_topic_name": "__mine"},
        {"errors_deadletterqueue_topic_name": "a b"},
    ],
)
def test_a_bad_setting_is_refused(setting):
    _, client = booted()
    assert alter(client, GROUP_RESOURCE, "g", **setting).error_code == ErrorCode.INVALID_CONFIG


def test_a_member_needs_rights_on_its_topic_for_as_long_as_it_reads():
    lab, root, _ = secured("t")
    find(root, "g")
    configure(root, share_auto_offset_reset="earliest")
    fill(root, 1)
    a = Sharer(lab, lab.node.broker.topics["t"].id)
    as_user(a.client)
    grant(root, "READ GROUP g")
    assert a.beat("t").error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    grant(root, "READ TOPIC t")
    assert a.join().take() == [(0, 0, 1)]

    root.request(revoking())
    grant(root, "READ GROUP g")

    assert a.ack((0, 0, ACCEPT)) == a.fetch().error_code == described(a.client).error_code == 29
    assert positions(a.client) == {}


def test_a_member_whose_removal_no_longer_fits_a_batch_does_not_halt_the_node():
    lab, _, a = queue()
    name = "g" * 2_000
    Sharer(lab, a.topic_id, group=name).join()
    lab = Lab(lab.stop(), config=SMALL | {"message.max.bytes": "1000"}).boot()

    lab.sleep(100_000)

    assert described(lab.connect(), name).group_state == "Stable"


def test_a_fetch_with_a_partition_that_has_a_lasting_error_waits_for_the_others():
    lab, client, member = queue()
    member.indexes = (0, 9)
    member.client.send(member.fetching(max_wait_ms=500), 2)
    lab.sleep(400)
    assert not member.client.responses_waiting()

    fill(client, 1)

    partitions = member.client.take().responses[0].partitions
    assert [(entry.error_code, len(entry.acquired_records)) for entry in partitions] == [
        (ErrorCode.NONE, 1),
        (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, 0),
    ]
