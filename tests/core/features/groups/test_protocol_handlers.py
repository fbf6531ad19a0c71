from odradek.core.controller.brokers.features import STREAMS_VERSION
from odradek.core.errors import ErrorCode
from tests.support.streams import StreamsScene, StreamThread


def test_the_streams_protocol_is_refused_with_advice_if_the_settings_leave_it_out():
    member = StreamThread(scene := StreamsScene(group_coordinator_rebalance_protocols="classic,consumer"), "a")

    assert member.send_heartbeat() == scene.described().error_code == ErrorCode.UNSUPPORTED_VERSION
    assert "lacks 'streams'" in member.response.error_message


def test_the_streams_protocol_is_refused_with_advice_until_its_feature_is_raised():
    member = StreamThread(scene := StreamsScene(), "a")
    del scene.lab.node.broker.metadata.image.features[STREAMS_VERSION]

    assert member.send_heartbeat() == scene.described().error_code == ErrorCode.UNSUPPORTED_VERSION
    assert "odradek cluster upgrade" in member.response.error_message
