import json

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.history import events
from odradek.core.features.groups.history.events import GroupHistory
from odradek.core.wire.group_history import DescribeGroupHistoryRequest
from odradek.core.wire.groups import DeleteGroupsRequest
from odradek.io.client.admin.group_history import PartitionStandstills
from tests.support.consumers import Scene
from tests.support.streams import StreamsScene


def history_of(scene):
    return scene.client.request(DescribeGroupHistoryRequest(group_id="g"))


def explained(scene):
    explanation = json.loads(bytes(history_of(scene).history))
    return [text for _, text, _ in explanation["events"]], [
        PartitionStandstills(*row) for row in sorted(explanation["partitions"])
    ]


@pytest.mark.parametrize("scene_of", [Scene, StreamsScene])
def test_the_partitions_of_a_silent_member_stand_still_from_its_last_heartbeat(scene_of):
    scene = scene_of(2)
    first, _ = scene.settled("a", "b")
    for _ in range(5):
        scene.lab.sleep(10_000)
        first.poll()

    told, partitions = explained(scene)
    lost = max(partitions, key=lambda one: one.last_ms)
    assert events.TIMED_OUT in told
    assert (lost.cause, lost.previous_owner, lost.owner) == (events.TIMED_OUT, "b", "a")
    assert lost.last_ms == pytest.approx(50_000, abs=100)


def test_a_heartbeat_that_changes_nothing_does_not_touch_the_history(monkeypatch):
    scene = Scene(2)
    members = scene.settled("a", "b")
    monkeypatch.delattr(GroupHistory, "add")

    assert [member.beat() for member in members] == [ErrorCode.NONE] * 2


def test_a_restart_empties_the_history_and_a_deletion_removes_it():
    scene = Scene(2)
    (member,) = scene.settled("a")
    scene.restart()
    assert explained(scene) == ([], [])

    member.leave()
    assert [standstill.cause for standstill in explained(scene)[1]] == [events.LEFT] * 2
    scene.client.request(DeleteGroupsRequest(groups_names=("g",)))
    assert history_of(scene).error_code == ErrorCode.GROUP_ID_NOT_FOUND
