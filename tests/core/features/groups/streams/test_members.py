from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestTaskOffset
from tests.support.streams import StreamsScene, StreamThread

OFFSETS = (StreamsGroupHeartbeatRequestTaskOffset(subtopology_id="0", partition=1, offset=9),)


def test_a_member_that_does_not_fit_leaves_no_trace():
    scene = StreamsScene(limits=Limits(group_bytes_max=100_000), message_max_bytes=2_000, group_streams_max_size=2)
    scene.settled("a")
    before = (scene.described(), scene.shard.memory_budget.used, len(scene.shard.timers))

    for size, code in ((9_000, ErrorCode.GROUP_MAX_SIZE_REACHED), (2_000, ErrorCode.UNKNOWN_SERVER_ERROR)):
        assert StreamThread(scene, "b", process_id="p" * size, task_offsets=OFFSETS).send_heartbeat() == code
        assert (scene.described(), scene.shard.memory_budget.used, len(scene.shard.timers)) == before
    scene.joined("b")
    assert StreamThread(scene, "c").send_heartbeat() == ErrorCode.GROUP_MAX_SIZE_REACHED


def test_the_history_shows_no_reader_of_tasks_that_a_static_successor_does_not_get():
    scene = StreamsScene()
    scene.settle(first := scene.joined("a1", instance_id="i", process_id="old"))
    first.leave(-2)
    scene.joined("b")

    successor = scene.joined("a2", instance_id="i", process_id="new")

    standstills = scene.group.history.standstills.partitions
    assert sorted({index for (_, index), entry in standstills.items() if entry.since is None}) == successor.active
