from odradek.core.coordinator.out import ShardAppend, ShardOut
from odradek.core.errors import ErrorCode
from odradek.core.features.groups import events
from odradek.core.types import Now
from odradek.core.wire.commits import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
    OffsetFetchRequest,
)
from odradek.core.wire.groups import DeleteGroupsRequest
from tests.support.consumers import Scene
from tests.support.exchanges import commit, committed, committing, offset_fetching


def commit_as(member, partition, epoch=None):
    epoch = member.epoch if epoch is None else epoch
    return commit(member.scene.client, "g", "t", 7, partition, generation=epoch, member=member.id)


def stay(scene, member, seconds, **fields):
    for _ in range(seconds // 5):
        scene.lab.sleep(5_000)
        member.beat(**fields)


def test_a_silent_member_is_removed_after_the_session_timeout_also_after_a_restart():
    scene = Scene()
    _, second = scene.settled("a", "b")
    scene.restart()

    stay(scene, second, 40)
    assert len(second.owned) == 2
    stay(scene, second, 5)

    assert len(second.owned) == 4 and events.TIMED_OUT in scene.history_texts()


def test_a_member_that_does_not_revoke_in_time_is_removed_whatever_it_sends():
    scene = Scene()
    first, second = scene.joined("a"), scene.joined("b")
    everything = first.heartbeat_request().topic_partitions
    first.beat()

    stay(scene, first, 10, topic_partitions=everything)
    second.beat()

    assert first.response.error_code == commit_as(first, 0) == ErrorCode.UNKNOWN_MEMBER_ID
    assert len(second.owned) == 4 and events.NEVER_REVOKED in scene.history_texts()


def test_an_old_epoch_commits_only_partitions_that_the_member_has_held_since():
    scene = Scene(2)
    first, second = scene.settled("a", "b")
    assert [commit_as(first, 0), commit_as(first, 0, 2)] == [0, 0]
    assert commit_as(first, 1, 2) == commit_as(first, 0, 4) == commit_as(first, 0, -1) == ErrorCode.STALE_MEMBER_EPOCH

    second.leave()
    first.beat()
    scene.restart()

    assert [commit_as(first, 0, 2), commit_as(first, 1, 3)] == [0, ErrorCode.STALE_MEMBER_EPOCH]


def test_a_commit_without_a_member_needs_an_empty_group_and_one_of_a_member_version_9():
    scene = Scene()
    member = scene.joined("a")
    old = scene.client.request(committing("g", "t", 1, generation=member.epoch, member="a"), 8)
    assert old.topics[0].partitions[0].error_code == ErrorCode.UNSUPPORTED_VERSION
    assert commit(scene.client, "g", "t", 1) == ErrorCode.UNKNOWN_MEMBER_ID

    member.leave()

    assert commit(scene.client, "g", "t", 1) == ErrorCode.NONE


def test_a_transaction_is_fenced_by_the_member_epoch_unless_it_names_no_member():
    scene = Scene()
    scene.joined("a")
    codes = []
    for member, epoch, version in (("a", 2, 5), ("", -1, 5), ("a", 1, 5), ("a", 1, 9), ("b", 2, 5)):
        request, out = committing("g", "t", 1, generation=epoch, member=member), ShardOut()
        scene.shard.commit(request, version, 0, Now(scene.lab.mono, scene.lab.wall), out, (7, 0))
        (act,) = out.acts
        body = act.replies[0][1] if isinstance(act, ShardAppend) else act.body
        codes.append(body.topics[0].partitions[0].error_code)

    assert codes == [0, 0, ErrorCode.ILLEGAL_GENERATION, ErrorCode.STALE_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID]


def test_a_fetch_that_names_a_member_needs_its_epoch():
    scene = Scene()
    scene.joined("a")
    codes = []
    for sender in ((None, -1), ("a", 2), ("a", 1), ("b", 2)):
        request = offset_fetching("g", "t")
        request.groups[0].member_id, request.groups[0].member_epoch = sender
        codes.append(scene.client.request(request, 9).groups[0].error_code)

    assert codes == [0, 0, ErrorCode.STALE_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID]
    assert not scene.client.request(OffsetFetchRequest(group_id="g", topics=None), 7).error_code


def test_neither_a_group_with_members_nor_the_offsets_of_its_topics_can_be_deleted():
    scene = Scene()
    used = scene.shard.memory_budget.used
    commit_as(member := scene.joined("a"), 0)
    topics = (OffsetDeleteRequestTopic(name="t", partitions=(OffsetDeleteRequestPartition(),)),)
    answer = scene.client.request(OffsetDeleteRequest(group_id="g", topics=topics))
    assert answer.topics[0].partitions[0].error_code == ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC
    assert (
        scene.client.request(DeleteGroupsRequest(groups_names=("g",))).results[0].error_code
        == ErrorCode.NON_EMPTY_GROUP
    )

    member.leave()
    assert not scene.client.request(DeleteGroupsRequest(groups_names=("g",))).results[0].error_code

    assert scene.shard.memory_budget.used == used
    scene.restart()
    assert scene.listed() == []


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
