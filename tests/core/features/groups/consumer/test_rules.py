from odradek.core.coordinator.out import ProducerIdAndEpoch, ShardAppend, ShardOut
from odradek.core.errors import ErrorCode
from odradek.core.types import Now
from tests.support.consumers import Scene
from tests.support.exchanges import commit, committed, committing


def commit_as(member, partition, epoch=None):
    epoch = member.epoch if epoch is None else epoch
    return commit(member.scene.client, "g", "t", 7, partition, generation=epoch, member=member.id)


def stay(scene, member, seconds, **fields):
    for _ in range(seconds // 5):
        scene.lab.sleep(5_000)
        member.beat(**fields)


def test_an_old_epoch_commits_only_partitions_that_the_member_has_held_since():
    scene = Scene(2)
    first, second = scene.settled("a", "b")
    assert [commit_as(first, 0), commit_as(first, 0, 2)] == [0, 0]
    assert commit_as(first, 1, 2) == commit_as(first, 0, 4) == commit_as(first, 0, -1) == ErrorCode.STALE_MEMBER_EPOCH

    second.leave()
    first.beat()
    scene.restart()

    assert [commit_as(first, 0, 2), commit_as(first, 1, 3)] == [0, ErrorCode.STALE_MEMBER_EPOCH]


def test_a_transaction_is_fenced_by_the_member_epoch_unless_it_names_no_member():
    scene = Scene()
    scene.joined("a")
    codes = []
    for member, epoch, version in (("a", 2, 5), ("", -1, 5), ("a", 1, 5), ("a", 1, 9), ("b", 2, 5)):
        request, out = committing("g", "t", 1, generation=epoch, member=member), ShardOut()
        scene.shard.commit(request, version, 0, Now(scene.lab.mono, scene.lab.wall), out, ProducerIdAndEpoch(7, 0))
        (act,) = out.actions
        body = act.replies[0][1] if isinstance(act, ShardAppend) else act.body
        codes.append(body.topics[0].partitions[0].error_code)

    assert codes == [0, 0, ErrorCode.ILLEGAL_GENERATION, ErrorCode.STALE_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID]


def test_retention_counts_from_the_time_at_which_the_group_became_empty():
    scene = Scene(offsets_retention_minutes=1, offsets_retention_check_interval_ms=5_000)
    commit_as(member := scene.joined("a"), 0)
    stay(scene, member, 90)
    member.leave()

    scene.restart()
    scene.lab.sleep(50_000)
    assert committed(scene.client, "g", "t").committed_offset == 7
    scene.lab.sleep(20_000)

    assert (committed(scene.client, "g", "t").committed_offset, scene.listed()) == (-1, [])
