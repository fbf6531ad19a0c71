from odradek.core.errors import ErrorCode
from odradek.core.features.groups.modern.streams import targets
from odradek.core.features.groups.modern.streams.topology import StatusCode
from odradek.core.wire.groups import DeleteGroupsRequest
from tests.support.exchanges import alter
from tests.support.streams import StreamsScene, part, topology


def test_the_number_of_standbys_is_a_bounded_setting_of_the_group():
    scene = StreamsScene()
    first, second = scene.settled("a", "b")

    assert alter(scene.client, 32, "g", streams_num_standby_replicas="3").error_code == ErrorCode.INVALID_CONFIG
    alter(scene.client, 32, "g", streams_num_standby_replicas="2")
    scene.settle(first, second)

    assert (first.standby, second.standby) == (second.active, first.active)


def large_group(*names, **fields):
    """Its members wait for a target of 3,000 tasks."""
    scene = StreamsScene(100)
    for number in range(30):
        scene.create(f"t{number}", 100)
    wide = topology(*[part(str(number), f"t{number}") for number in range(30)])
    return scene, [scene.joined(name, topology=wide, **fields) for name in names]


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


def test_a_group_may_be_deleted_while_its_target_is_computed():
    scene, (member,) = large_group("a")
    member.leave()

    assert scene.client.request(DeleteGroupsRequest(groups_names=("g",)), 2).results[0].error_code == ErrorCode.NONE
    scene.lab.sleep(100)

    assert scene.lab.halted is None and "g" not in scene.shard.groups
