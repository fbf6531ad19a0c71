from odradek.core.coordinator.out import ProducerIdAndEpoch, ShardAppend, ShardOut
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.history import events
from odradek.core.types import Now
from tests.support.exchanges import commit, committing
from tests.support.streams import StreamsScene


def commit_as(member, partition, epoch=None, topic="t"):
    return commit(member.scene.client, "g", topic, 7, partition, generation=epoch or member.epoch, member=member.id)


def test_an_old_epoch_commits_only_tasks_that_the_member_has_run_since():
    scene = StreamsScene(2, group_streams_num_standby_replicas=1)
    (first,) = scene.settled("a")
    old = first.epoch
    scene.settle(first, scene.joined("b"))

    assert (commit_as(first, 0), commit_as(first, 0, old)) == (ErrorCode.NONE, ErrorCode.NONE)
    assert commit_as(first, 1, old) == commit_as(first, 0, old, "log") == ErrorCode.STALE_MEMBER_EPOCH
    assert commit_as(first, 0, first.epoch + 1) == ErrorCode.STALE_MEMBER_EPOCH


def test_a_silent_member_loses_its_tasks_and_its_right_to_commit_also_after_a_restart():
    scene = StreamsScene()
    first, second = scene.settled("a", "b")
    scene.restart()

    for _ in range(2):
        scene.lab.sleep(23_000)
        second.beat()

    assert (second.active, commit_as(first, 0)) == ([0, 1, 2, 3], ErrorCode.UNKNOWN_MEMBER_ID)
    assert events.TIMED_OUT in scene.history_texts()


def test_a_member_that_does_not_revoke_in_time_is_removed():
    scene = StreamsScene()
    (first,) = scene.settled("a")
    second = scene.joined("b")

    for _ in range(2):
        first.send_heartbeat()
        scene.lab.sleep(5_001)
    second.beat()

    assert second.active == [0, 1, 2, 3] and events.NEVER_REVOKED in scene.history_texts()


def test_a_transaction_cannot_commit_for_a_task_that_has_moved():
    scene = StreamsScene(2)
    (first,) = scene.settled("a")
    old, codes = first.epoch, []
    scene.settle(first, scene.joined("b"))

    for partition, member in ((0, "a"), (1, "a"), (0, "gone")):
        request, out = committing("g", "t", 1, partition, generation=old, member=member), ShardOut()
        scene.shard.commit(request, 5, 0, Now(scene.lab.mono, scene.lab.wall), out, ProducerIdAndEpoch(7, 0))
        (act,) = out.actions
        body = act.replies[0][1] if isinstance(act, ShardAppend) else act.body
        codes.append(body.topics[0].partitions[0].error_code)

    assert codes == [ErrorCode.NONE, ErrorCode.ILLEGAL_GENERATION, ErrorCode.UNKNOWN_MEMBER_ID]
