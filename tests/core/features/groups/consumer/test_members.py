from odradek.core.errors import ErrorCode
from odradek.core.features.groups.consumer import members
from odradek.core.limits import Limits
from tests.support.consumers import Consumer, Scene


def test_a_member_without_a_subscription_leaves_epoch_0():
    """KAFKA-18095."""
    scene = Scene()
    member = scene.joined("a", subscribed_topic_names=())

    assert (member.epoch, member.beat(), scene.listed()) == (1, ErrorCode.NONE, [("consumer", "Stable")])


def test_a_full_group_takes_back_only_what_it_knows():
    scene = Scene(group_consumer_max_size=1)
    scene.joined("a", instance_id="i").leave(-2)

    assert Consumer(scene, "b").send_heartbeat() == ErrorCode.GROUP_MAX_SIZE_REACHED
    assert Consumer(scene, "b", instance_id="i").send_heartbeat() == ErrorCode.NONE


def test_a_member_that_does_not_fit_in_memory_or_in_a_record_leaves_no_trace():
    scene = Scene(limits=Limits(group_bytes_max=50_000), message_max_bytes=4_000)
    scene.joined("a")
    before = (scene.described(), scene.shard.memory_budget.used, len(scene.shard.timers))

    for count, code in ((100, ErrorCode.GROUP_MAX_SIZE_REACHED), (20, ErrorCode.UNKNOWN_SERVER_ERROR)):
        names = tuple([f"{number:0240}" for number in range(count)])
        assert Consumer(scene, "b", subscribed_topic_names=names).send_heartbeat() == code
        assert (scene.described(), scene.shard.memory_budget.used, len(scene.shard.timers)) == before


def test_the_topics_of_a_group_and_the_lists_of_a_heartbeat_are_bounded(monkeypatch):
    monkeypatch.setattr(members, "NAMES_MAX", 2)
    monkeypatch.setattr(members, "REGEXES_MAX", 1)
    scene = Scene()
    first, other = scene.joined("a", subscribed_topic_regex="t"), Consumer(scene, "b")
    owned = first.heartbeat_request().topic_partitions
    owned[0].partitions *= Limits().partitions_max // 4 + 1

    assert other.send_heartbeat(subscribed_topic_names=("u", "v")) == ErrorCode.GROUP_MAX_SIZE_REACHED
    assert other.send_heartbeat(subscribed_topic_regex="u") == ErrorCode.GROUP_MAX_SIZE_REACHED
    assert (
        other.send_heartbeat(subscribed_topic_names=("t",) * 3)
        == first.send_heartbeat(topic_partitions=owned)
        == ErrorCode.INVALID_REQUEST
    )
    assert list(scene.group.members) == ["a"]
