from odradek.core.errors import ErrorCode
from odradek.core.features.groups.metrics import TABLES
from odradek.core.features.groups.modern.streams.topology import StatusCode
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestKeyValue
from tests.support.readings import readings
from tests.support.secured import SETTINGS, as_user, grant
from tests.support.streams import StreamsScene, StreamThread


def test_a_member_needs_its_group_every_topic_and_the_right_to_create_internal_ones():
    scene = StreamsScene(**SETTINGS)
    member, root = StreamThread(scene, "a"), scene.client
    scene.client = as_user(scene.lab.connect())
    assert member.beat() == ErrorCode.GROUP_AUTHORIZATION_FAILED
    grant(root, "READ GROUP g")
    grant(root, "DESCRIBE TOPIC t")
    assert member.beat() == ErrorCode.TOPIC_AUTHORIZATION_FAILED

    grant(root, "DESCRIBE TOPIC log")
    scene.settle(member)
    assert "Unauthorized to CREATE on topics log" in member.statuses[StatusCode.MISSING_INTERNAL_TOPICS]
    assert scene.partitions("log") == 0

    grant(root, "CREATE TOPIC log")
    scene.settle(member)
    assert member.active == [0, 1, 2, 3]


def test_the_metrics_count_streams_groups_by_state():
    scene = StreamsScene()
    scene.joined("a")

    found = readings(scene.lab, TABLES)

    assert found["kafka_server_group_coordinator_metrics_group_count{protocol=streams}"] == 1
    assert found["kafka_server_group_coordinator_metrics_streams_group_count{state=not_ready}"] == 1
    assert found["kafka_server_group_coordinator_metrics_streams_group_rebalance_count"] == 1
    assert found["kafka_server_group_coordinator_metrics_consumer_group_rebalance_count"] == 0


def test_a_member_without_the_right_to_create_does_not_delay_one_that_has_it():
    scene = StreamsScene(**SETTINGS)
    root = scene.client
    grant(root, "READ GROUP g", "DESCRIBE TOPIC t", "DESCRIBE TOPIC log")
    scene.client = as_user(scene.lab.connect())
    assert "Unauthorized" in scene.joined("a").statuses[StatusCode.MISSING_INTERNAL_TOPICS]

    scene.client = root
    allowed = scene.joined("b")

    assert "Unauthorized" not in allowed.statuses[StatusCode.MISSING_INTERNAL_TOPICS]
    assert scene.partitions("log") == 4


def test_only_version_1_reports_missing_client_tags_and_the_acceptable_lag():
    scene = StreamsScene(group_streams_rack_aware_assignment_tags="zone", group_streams_acceptable_recovery_lag=7)
    (member,) = scene.settled("a")
    assert (list(member.statuses), member.response.acceptable_recovery_lag) == ([StatusCode.MISSING_CLIENT_TAGS], 7)

    member.version = 0
    member.beat()
    assert (member.statuses, member.response.acceptable_recovery_lag) == ({}, -1)

    member.version = 1
    member.beat(client_tags=(StreamsGroupHeartbeatRequestKeyValue(key="zone", value="a"),))
    assert member.statuses == {}
