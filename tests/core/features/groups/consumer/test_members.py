from odradek.core.errors import ErrorCode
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
