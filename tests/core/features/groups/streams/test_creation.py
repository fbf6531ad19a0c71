from odradek.core.features.groups.streams.topology import StatusCode
from odradek.core.limits import Limits
from odradek.core.quorum.image import BROKER_RESOURCE
from tests.support.exchanges import alter
from tests.support.streams import StreamsScene, internal, part, topology


def test_internal_topics_are_created_with_their_settings_before_any_task_runs():
    scene = StreamsScene(auto_create_topics_enable="false")
    member = scene.joined("a")
    assert (list(member.statuses), member.owned) == ([StatusCode.MISSING_INTERNAL_TOPICS], set())

    scene.settle(member)

    assert (member.statuses, member.active, scene.partitions("log")) == ({}, [0, 1, 2, 3], 4)
    assert scene.lab.node.broker.metadata.image.settings(2, "log")["cleanup.policy"] == "compact"


def test_many_topics_are_created_in_several_requests():
    scene = StreamsScene(1, Limits(auto_created_topics_per_request=2))
    member = scene.joined("a", topology=topology(part("0", "t", logs=tuple(map(internal, "vwxyz")))))
    assert [scene.partitions(name) for name in "xyz"] == [0, 0, 0]

    scene.settle(member)

    assert member.active == [0]


def test_members_read_why_the_controller_refused():
    scene = StreamsScene()
    member = scene.joined("a", topology=topology(part("0", "t", logs=(internal("log", factor=3),))))

    scene.settle(member)

    assert "Creation failed: log (" in member.statuses[StatusCode.MISSING_INTERNAL_TOPICS]
    assert (member.response.heartbeat_interval_ms, scene.listed()) == (5_000, [("streams", "NotReady")])


def test_the_rules_for_topics_hold_for_a_changelog():
    scene = StreamsScene()
    alter(scene.client, BROKER_RESOURCE, "", topic_policy_name_pattern="t")
    member = scene.joined("a", topology=topology(part("0", "t", logs=(internal("log"),))))

    scene.settle(member)

    assert "topic.policy.name.pattern" in member.statuses[StatusCode.MISSING_INTERNAL_TOPICS]
