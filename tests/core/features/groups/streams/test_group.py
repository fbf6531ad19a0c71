from odradek.core.wire.groups import DeleteGroupsRequest
from tests.support.streams import StreamsScene


def test_a_restart_restores_the_group_from_its_records():
    scene = StreamsScene(group_streams_num_standby_replicas=1)
    members = scene.settled("a", "b")
    before = scene.described()

    scene.restart()
    scene.settle(*members)

    assert scene.described() == before and before.group_state == "Stable"


def test_a_deleted_group_gives_back_its_memory():
    scene = StreamsScene()
    used = scene.shard.memory_budget.used
    for member in scene.settled("a", "b"):
        member.leave()
    assert (scene.group.holders, scene.group.owners, scene.listed()) == ({}, {}, [("streams", "Empty")])

    scene.client.request(DeleteGroupsRequest(groups_names=("g",)))

    assert (scene.listed(), scene.shard.memory_budget.used) == ([], used)
