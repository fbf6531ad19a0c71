"""Kafka's own decoder reads the records of consumer groups and of streams groups."""

from odradek.core.features.groups.key import GROUPS
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestEndpoint
from tests.support.apache_kafka import run_tool
from tests.support.consumers import ClassicConsumer, Scene
from tests.support.streams import StreamsScene


def decoded(scene, tmp_path):
    """The log of the group's shard as Kafka shows it, which must be with every record."""
    log = GROUPS.of(scene.lab.node.broker).host_of("g").leader.log
    (data,) = [data for name, data in scene.lab.files.items() if log.name in name and name.endswith(".log")]
    segment = tmp_path / f"{0:020}.log"
    segment.write_bytes(data)

    shown = run_tool("org.apache.kafka.tools.DumpLogSegments", "--offsets-decoder", "--files", str(segment)).stdout

    assert shown.count("payload: {") == log.end
    return shown


def test_kafka_decodes_every_kind_of_row(tmp_path):
    scene = Scene()
    member = scene.joined("a", instance_id="i", rack_id="r", subscribed_topic_regex="t.*", server_assignor="range")
    scene.settle(member, ClassicConsumer(scene))

    shown = decoded(scene, tmp_path)

    for part in (
        '"instanceId":"i","rackId":"r"',
        '"serverAssignor":"range"',
        '"classicMemberMetadata":{"sessionTimeoutMs":45000,"supportedProtocols":[{"name":"sticky"',
        '"partitions":[0,1],"assignmentEpochs":[2,2]',
        '"metadataHash":',
        '"assignmentTimestamp":',
        '"topics":["t"]',
    ):
        assert part in shown, shown


def test_kafka_decodes_every_kind_of_row_of_a_streams_group(tmp_path):
    scene = StreamsScene(2, group_streams_num_standby_replicas=1)
    member = scene.joined("a", user_endpoint=StreamsGroupHeartbeatRequestEndpoint(host="h", port=50_000))
    scene.settle(member)
    scene.settle(member, scene.joined("b"))

    shown = decoded(scene, tmp_path)

    for part in (
        '"processId":"a","userEndpoint":{"host":"h","port":50000}',
        '"validatedTopologyEpoch":0,"lastAssignmentConfigs":[{"key":"num.standby.replicas","value":"1"}]',
        '"activeTasksPendingRevocation":[{"subtopologyId":"0","partitions":[1],"assignmentEpochs":[3]}]',
        '"standbyTasks":[{"subtopologyId":"0","partitions":[0]}]',
        '"topicConfigs":[{"key":"cleanup.policy","value":"compact"}]',
        '"assignmentTimestamp":',
    ):
        assert part in shown, shown
