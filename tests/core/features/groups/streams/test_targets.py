from odradek.core.errors import ErrorCode
from odradek.core.features.groups.streams import targets
from odradek.core.features.groups.streams.topology import StatusCode
from odradek.core.wire.groups import DeleteGroupsRequest
from tests.support.exchanges import alter, commit
from tests.support.streams import StreamsScene, part, topology

STATELESS = topology(part("0", "t"))


def test_the_first_target_waits_for_the_initial_delay():
    scene = StreamsScene(group_streams_initial_rebalance_delay_ms=3_000)
    members = [scene.joined(name, topology=STATELESS) for name in "ab"]
    assert [(list(it.statuses), it.epoch, it.active) for it in members] == [
        ([StatusCode.ASSIGNMENT_DELAYED], 1, [])
    ] * 2

    scene.lab.sleep(3_000)
    scene.settle(*members, rounds=1)

    assert [it.active for it in members] == [[0, 2], [1, 3]]


def test_tasks_begin_when_a_missing_source_topic_appears():
    scene = StreamsScene()
    member = scene.joined("a", topology=topology(part("0", "t"), part("1", "late")))
    assert (list(member.statuses), member.response.heartbeat_interval_ms) == ([StatusCode.MISSING_SOURCE_TOPICS], 5_000)

    scene.create("late")
    member.beat()

    assert (member.statuses, len(member.active)) == ({}, 5)


def test_the_number_of_standbys_is_a_bounded_setting_of_the_group():
    scene = StreamsScene()
    first, second = scene.settled("a", "b")

    assert alter(scene.client, 32, "g", streams_num_standby_replicas="3").error_code == ErrorCode.INVALID_CONFIG
    alter(scene.client, 32, "g", streams_num_standby_replicas="2")
    scene.settle(first, second)

    assert (first.standby, second.standby) == (second.active, first.active)


def test_the_target_waits_while_the_node_has_no_memory_for_its_tasks():
    scene = StreamsScene(100)
    commit(scene.client, "g", "t", 0)
    room = scene.shard.memory_budget
    room.bytes_max = room.used + 50_000
    member = scene.joined("a", topology=STATELESS)
    assert "memory" in member.statuses[StatusCode.ASSIGNMENT_DELAYED]

    room.bytes_max += 50_000
    member.beat()

    assert len(member.active) == 100


def large_group(*names, **said):
    """Its members wait for a target of 3,000 tasks."""
    scene = StreamsScene(100)
    for number in range(30):
        scene.create(f"t{number}", 100)
    wide = topology(*[part(str(number), f"t{number}") for number in range(30)])
    return scene, [scene.joined(name, topology=wide, **said) for name in names]


def test_a_large_target_is_computed_in_slices_between_requests(monkeypatch):
    slices, compute = [], targets.compute
    monkeypatch.setattr(targets, "compute", lambda *arguments: slices.append(compute(*arguments)) or slices[-1])
    scene, (member,) = large_group("a")
    assert "being computed" in member.statuses[StatusCode.ASSIGNMENT_DELAYED]
    assert member.response.heartbeat_interval_ms == 500

    scene.lab.sleep(100)
    member.beat()

    assert (len(member.active), member.statuses) == (3_000, {})
    assert slices.count(False) >= 2 and slices.count(True) == 1


def test_a_computation_begins_again_when_the_members_change():
    scene, (first, second, third) = large_group("a", "b", "c")
    third.leave()

    for _ in range(3):
        scene.lab.sleep(100)
        scene.settle(first, second, rounds=1)

    assert [len(it.active) for it in (first, second)] == [1_500, 1_500]
    assert scene.described().group_state == "Stable"


def test_a_computation_is_not_written_for_a_static_member_that_was_replaced():
    scene, (old,) = large_group("a", instance_id="one")
    old.leave(-2)
    new = scene.joined("b", **old.join_fields)

    scene.lab.sleep(100)
    new.beat()

    assert ([it.member_id for it in scene.described().members], len(new.active)) == (["b"], 3_000)


def test_a_group_may_be_deleted_while_its_target_is_computed():
    scene, (member,) = large_group("a")
    member.leave()

    assert scene.client.request(DeleteGroupsRequest(groups_names=("g",)), 2).results[0].error_code == ErrorCode.NONE
    scene.lab.sleep(100)

    assert scene.lab.halted is None and "g" not in scene.shard.groups
