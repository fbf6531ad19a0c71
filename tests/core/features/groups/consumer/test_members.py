from odradek.core.errors import ErrorCode
from tests.support.consumers import Scene


def test_a_member_without_a_subscription_leaves_epoch_0():
    """KAFKA-18095."""
    scene = Scene()
    member = scene.joined("a", subscribed_topic_names=())

    assert (member.epoch, member.beat(), scene.listed()) == (1, ErrorCode.NONE, [("consumer", "Stable")])
