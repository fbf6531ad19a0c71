from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.features.groups.modern.streams.topology import StatusCode
from tests.support.exchanges import alter
from tests.support.streams import StreamsScene, internal, part, topology


def test_the_rules_for_topics_hold_for_a_changelog():
    scene = StreamsScene()
    alter(scene.client, BROKER_RESOURCE, "", topic_policy_name_pattern="t")
    member = scene.joined("a", topology=topology(part("0", "t", logs=(internal("log"),))))

    scene.settle(member)

    assert "topic.policy.name.pattern" in member.statuses[StatusCode.MISSING_INTERNAL_TOPICS]
