"""A change that is rejected leaves no event, in the history or in the log, whatever the type of the group."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.history import events
from tests.support.consumers import Consumer, Scene

TOO_LARGE = tuple([f"{number:0240}" for number in range(20)])


def test_a_rejected_join_is_not_reported_as_a_join():
    scene = Scene(message_max_bytes=4_000)
    scene.joined("a")
    before = scene.history_texts()

    assert Consumer(scene, "b", subscribed_topic_names=TOO_LARGE).send_heartbeat() == ErrorCode.UNKNOWN_SERVER_ERROR
    assert scene.history_texts() == [*before, "assignment too large to store"]


@pytest.mark.parametrize("member_id", ["a", "b"])
def test_a_static_member_that_is_rejected_has_neither_resumed_nor_replaced_another(member_id):
    scene = Scene(message_max_bytes=4_000)
    scene.joined("a", instance_id="i").leave(-2)
    returning = Consumer(scene, member_id, instance_id="i", subscribed_topic_names=TOO_LARGE)

    assert returning.send_heartbeat() == ErrorCode.UNKNOWN_SERVER_ERROR
    assert scene.history_texts()[-2:] == [events.PAUSED, "assignment too large to store"]
