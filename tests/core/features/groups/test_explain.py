import json

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.history import events
from odradek.core.features.groups.history.events import GroupHistory
from odradek.core.types import HISTORY_QUERY
from odradek.core.wire.group_history import DescribeGroupHistoryRequest
from odradek.core.wire.groups import DeleteGroupsRequest, DescribeGroupsRequest
from odradek.io.client.admin.group_history import PartitionStandstills
from tests.support.consumers import Scene
from tests.support.streams import StreamsScene


def asked(scene, *names):
    scene.client.send(DescribeGroupsRequest(groups=names), client_id=HISTORY_QUERY)
    return scene.client.take().groups[0]


def explained(scene):
    explanation = json.loads(bytes(asked(scene, "g").members[0].member_metadata))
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
    assert asked(scene, "g").error_code == ErrorCode.GROUP_ID_NOT_FOUND


def test_the_api_and_the_form_of_release_0_3_give_the_same_history():
    scene = Scene(2)
    scene.settled("a")
    response = scene.client.request(DescribeGroupHistoryRequest(group_id="g"))

    assert (response.group_state, response.history) == ("Stable", asked(scene, "g").members[0].member_metadata)
    assert scene.client.request(DescribeGroupHistoryRequest(group_id="h")).error_code == ErrorCode.GROUP_ID_NOT_FOUND
