from odradek.core.features.groups.streams.topology import StatusCode
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestEndpoint
from tests.support.streams import StreamsScene


def endpoints(member):
    member.beat()
    told = member.response.partitions_by_user_endpoint
    return told and {it.user_endpoint.host: [one.partitions for one in it.active_partitions] for it in told}


def test_members_learn_where_partitions_are_when_that_changes_and_after_a_restart():
    scene = StreamsScene(3)
    members = [
        scene.joined(name, user_endpoint=StreamsGroupHeartbeatRequestEndpoint(host=name[0], port=80))
        for name in ("a1", "a2", "b1")
    ]
    scene.settle(*members)
    assert endpoints(members[0]) is None

    scene.restart()
    assert endpoints(members[0]) == {"a": [tuple(sorted(members[0].active + members[1].active))], "b": [(2,)]}
    members[2].leave()

    assert list(endpoints(members[0])) == ["a"]


def test_a_request_to_shut_down_reaches_every_member_until_the_group_is_empty():
    scene = StreamsScene()
    first, second = scene.settled("a", "b")

    first.leave(shutdown_application=True)
    second.beat()
    assert list(second.statuses) == [StatusCode.SHUTDOWN_APPLICATION]
    second.leave(shutdown_application=True)

    assert scene.joined("c").statuses == {}


def test_static_members_start_again_after_a_shutdown():
    scene = StreamsScene()
    for member in [scene.joined(name, instance_id=name) for name in "ab"]:
        member.leave(-2, shutdown_application=True)

    assert StatusCode.SHUTDOWN_APPLICATION not in scene.joined("a2", instance_id="a").statuses
