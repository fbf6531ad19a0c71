"""Each behaviour of groups that `emulate.kafka` changes, with the setting and without it."""

import attrs
import pytest

from odradek.core.controller.state import level
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.context.table import UNUSED_GROUPS_DIVISOR
from odradek.core.features.groups.stored.memory_budget import empty_weight
from odradek.core.limits import Limits
from odradek.core.types import MS
from odradek.core.wire.commits import OffsetDeleteRequest
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.sim.checkers import consumer_protocol
from odradek.sim.clients.contents import codes, filled
from odradek.sim.clients.scripted import requests
from odradek.sim.clients.scripted.members import ScriptedClassicMember
from tests.support import exchanges as x
from tests.support.consumers import ClassicConsumer, Consumer, Scene
from tests.support.streams import StreamsScene, StreamThread, part, topology

CHECK_MS = 1_000
OFTEN = {"offsets_retention_check_interval_ms": CHECK_MS}
DAY_MS = 24 * 3_600_000
PAUSED = -2


@pytest.fixture(params=[False, True], ids=["odradek", "kafka"])
def emulates(request):
    return request.param


def grow(scene, count):
    assert not codes(scene.client.request(requests.topic_growth("t", count)))
    scene.lab.sleep(100)


def offsets(scene, partitions):
    return [x.committed(scene.client, "g", "t", index).committed_offset for index in range(partitions)]


def delete_offset(scene, partition=0, group="g"):
    request = filled(OffsetDeleteRequest, 0, group_id=group, name="t", partition_index=partition)
    assert not codes(scene.client.request(request))


def pass_days(scene, days):
    scene.lab.mono += days * DAY_MS * MS
    scene.lab.wall += days * DAY_MS
    scene.lab.sleep(5 * CHECK_MS)
    scene.client = scene.lab.connect()


def join_static(scene, topic):
    member = ScriptedClassicMember("g", "i", session_timeout_ms=10_000, rebalance_timeout_ms=10_000)
    member.on_joined(scene.client.request(member.join_request({"range": consumer_protocol.subscription([topic])}), 5))
    return member


def test_an_added_partition_has_no_offset(emulates):
    scene = Scene(1, emulate_kafka=emulates)
    x.commit(scene.client, "g", "t", 7)

    grow(scene, 2)

    assert offsets(scene, 2) == [7, -1 if emulates else 0]
    scene.restart()
    assert offsets(scene, 2) == [7, -1 if emulates else 0]


def test_an_assigned_partition_that_the_coordinator_does_not_know_yet_has_no_offset(emulates):
    scene = Scene(1, emulate_kafka=emulates)
    x.commit(scene.client, "g", "t", 7)
    member = join_static(scene, "t")

    scene.client.request(member.sync_request({member.id: consumer_protocol.assignment([("t", 0), ("t", 1)])}), 3)

    assert offsets(scene, 2) == [7, -1 if emulates else 0]


def test_a_partition_counts_as_added_until_the_group_commits_there():
    scene = Scene(2, emulate_kafka=True)
    x.commit(scene.client, "g", "t", 7)
    grow(scene, 4)

    x.commit(scene.client, "g", "t", 1, 2)
    x.commit(scene.client, "g", "t", 8)
    scene.restart()

    assert scene.shard.stored_groups.offsets_of("g")["t", 0].partition_count == 3


def test_a_recreated_topic_has_no_offset_and_causes_no_rebalance(emulates):
    scene = Scene(1, emulate_kafka=emulates)
    x.commit(scene.client, "g", "t", 7)
    member = join_static(scene, "t")
    scene.client.request(member.sync_request({}), 3)

    scene.client.request(x.deletion("t"))
    scene.create("t")
    scene.lab.sleep(100)

    assert offsets(scene, 1) == [-1 if emulates else 0]
    assert bool(scene.client.request(member.heartbeat_request(), 3).error_code) != emulates


@pytest.mark.parametrize(("deletes", "after"), [(False, [7, 5, 0]), (True, [7, -1, -1])])
def test_the_end_of_the_emulation_gives_first_offsets_but_brings_back_no_deleted_one(deletes, after):
    scene = Scene(1, emulate_kafka=True)
    x.commit(scene.client, "g", "t", 7)
    grow(scene, 3)
    x.commit(scene.client, "g", "t", 5, 1)
    if deletes:
        delete_offset(scene, 1)

    scene.options["config"]["emulate.kafka"] = "false"
    scene.restart()

    assert offsets(scene, 3) == after


def test_a_static_member_that_restarts_with_other_topics_causes_no_rebalance(emulates):
    scene = Scene(emulate_kafka=emulates)
    old = join_static(scene, "t")
    scene.client.request(old.sync_request({}), 3)

    assert join_static(scene, "other").epoch == old.epoch + (0 if emulates else 1)


@pytest.mark.parametrize("limit", [{}, {"offsets_retention_overdue_groups": 1}])
def test_offsets_expire_after_a_week_unless_overdue_groups_are_set(emulates, limit):
    scene = Scene(emulate_kafka=emulates, **OFTEN, **limit)
    x.commit(scene.client, "g", "t", 7)

    pass_days(scene, 7)

    assert offsets(scene, 1) == [-1 if emulates and not limit else 7]


def test_the_retention_in_an_abandoned_classic_group_does_not_count_from_a_later_commit(emulates):
    scene = Scene(emulate_kafka=emulates, offsets_retention_overdue_groups=0, **OFTEN)
    x.commit(scene.client, "g", "t", 1)
    scene.settle(member := ClassicConsumer(scene))
    member.leave()
    pass_days(scene, 6)
    x.commit(scene.client, "g", "t", 7)

    pass_days(scene, 1)

    assert offsets(scene, 1) == [-1 if emulates else 7]


def test_the_retention_in_a_consumer_group_does_not_count_from_its_last_member(emulates):
    scene = Scene(emulate_kafka=emulates, offsets_retention_overdue_groups=0, **OFTEN)
    x.commit(scene.client, "g", "t", 7)
    pass_days(scene, 6)
    scene.joined("a").leave()

    pass_days(scene, 1)

    assert offsets(scene, 1) == [-1 if emulates else 7]


def test_a_group_without_members_and_offsets_stays_until_the_next_check(emulates):
    scene = Scene(emulate_kafka=emulates, **OFTEN)
    x.commit(scene.client, "g", "t", 7)

    delete_offset(scene)

    assert scene.listed() == ([("classic", "Empty")] if emulates else [])
    scene.lab.sleep(2 * CHECK_MS)
    assert (scene.listed(), scene.shard.memory_budget.used) == ([], 0)


def test_a_group_stays_listed_when_its_only_topic_is_deleted(emulates):
    scene = Scene(emulate_kafka=emulates)
    x.commit(scene.client, "g", "t", 7)

    scene.client.request(x.deletion("t"))
    scene.lab.sleep(100)

    assert scene.listed() == ([("classic", "Empty")] if emulates else [])


def test_an_unused_group_can_be_deleted():
    scene = Scene(emulate_kafka=True)
    x.commit(scene.client, "g", "t", 7)
    delete_offset(scene)

    assert not codes(scene.client.request(DeleteGroupsRequest(groups_names=("g",))))
    assert scene.listed() == []


@pytest.mark.parametrize(
    "limit",
    [
        {"groups_per_shard": 2 * UNUSED_GROUPS_DIVISOR},
        {"group_bytes_total": 2 * UNUSED_GROUPS_DIVISOR * empty_weight("g00")},
    ],
)
def test_unused_groups_leave_space_for_new_ones(limit):
    scene = Scene(limits=attrs.evolve(Limits(), **limit), emulate_kafka=True)

    for number in range(3 * UNUSED_GROUPS_DIVISOR):
        assert x.commit(scene.client, f"g{number:02}", "t", 7) == 0
        delete_offset(scene, group=f"g{number:02}")

    assert len(scene.listed()) == 2


def test_a_static_member_inherits_the_pattern_and_the_rack_of_its_predecessor(emulates):
    scene = Scene(emulate_kafka=emulates)
    scene.joined("a", instance_id="i", rack_id="r", subscribed_topic_regex="u.*").leave(PAUSED, instance_id="i")

    scene.joined("b", instance_id="i")

    (member,) = scene.described().members
    assert (member.rack_id, member.subscribed_topic_regex or None) == (("r", "u.*") if emulates else (None, None))


@pytest.mark.parametrize("instance", ["i", None])
@pytest.mark.parametrize(("new_scene", "new_member"), [(Scene, Consumer), (StreamsScene, StreamThread)])
def test_only_a_static_member_cannot_repeat_its_first_heartbeat(emulates, instance, new_scene, new_member):
    member = new_member(new_scene(emulate_kafka=emulates), "a", instance_id=instance)
    assert member.send_heartbeat() == ErrorCode.NONE

    assert member.send_heartbeat() == (ErrorCode.UNRELEASED_INSTANCE_ID if emulates and instance else ErrorCode.NONE)


def test_the_range_assignor_takes_partitions_from_their_owners(emulates):
    scene = Scene(emulate_kafka=emulates)
    members = [scene.joined(name, server_assignor="range") for name in "ba"]

    scene.settle(*members)

    assert [member.numbers for member in members] == ([[2, 3], [0, 1]] if emulates else [[0, 1], [2, 3]])


def test_the_assignors_ignore_racks(emulates):
    scene = Scene(emulate_kafka=emulates, broker_rack="near")
    topics = {"subscribed_topic_names": ("later",)}
    members = [scene.joined("a", rack_id="far", **topics), scene.joined("b", rack_id="near", **topics)]

    scene.create("later", 2)
    scene.settle(*members)

    assert [member.numbers for member in members] == ([[0], [1]] if emulates else [[1], [0]])


def test_a_change_of_rack_begins_no_epoch(emulates):
    scene = Scene(1, emulate_kafka=emulates, broker_rack="near")
    members = [scene.joined("a", rack_id="far"), scene.joined("b", rack_id="near")]
    scene.settle(*members)
    epoch = scene.group.epoch

    members[0].beat(rack_id="farther")

    assert scene.group.epoch == epoch + (0 if emulates else 1)


def test_a_member_does_not_find_a_group_of_another_type(emulates):
    scene = Scene(emulate_kafka=emulates)
    x.commit(scene.client, "g", "t", 7)

    code = Consumer(scene, "a").send_heartbeat(member_epoch=1)

    assert code == (ErrorCode.GROUP_ID_NOT_FOUND if emulates else ErrorCode.UNKNOWN_MEMBER_ID)


@pytest.mark.parametrize("user_data", [b"", b"t"])
def test_user_data_that_repeats_the_subscription_prevents_an_upgrade(emulates, user_data):
    scene = Scene(emulate_kafka=emulates)
    scene.settle(ClassicConsumer(scene, user_data=user_data))

    code = Consumer(scene, "a").send_heartbeat()

    assert code == (ErrorCode.GROUP_ID_NOT_FOUND if emulates and user_data else ErrorCode.NONE)


def test_sync_group_needs_the_protocol_from_version_5_on(emulates):
    scene = Scene(emulate_kafka=emulates)
    request = join_static(scene, "t").sync_request({})

    errors = [scene.client.request(request, version).error_code for version in (5, 4)]

    assert errors == [ErrorCode.INCONSISTENT_GROUP_PROTOCOL if emulates else ErrorCode.NONE, ErrorCode.NONE]


def test_an_empty_streams_group_keeps_its_topology(emulates):
    scene = StreamsScene(emulate_kafka=emulates)
    scene.joined("a").leave()
    scene.joined("b").leave()

    code = StreamThread(scene, "c", topology=topology(part("0", "t"))).send_heartbeat()

    assert code == (ErrorCode.INVALID_REQUEST if emulates else ErrorCode.NONE)


def test_a_task_that_has_disappeared_is_invalid(emulates):
    """At a higher level, Odradek removes the member before this heartbeat (see `test_rewinding.py`)."""
    scene = StreamsScene(limits=Limits(level_max=level.RECREATED_TOPICS - 1), emulate_kafka=emulates)
    scene.settle(member := scene.joined("a", topology=topology(part("0", "t"))))
    scene.client.request(x.deletion("t"))
    scene.create("t", 2)

    assert member.send_heartbeat() == (ErrorCode.INVALID_REQUEST if emulates else ErrorCode.NONE)
