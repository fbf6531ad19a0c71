import pytest

from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from tests.support.streams import StreamsScene, StreamThread


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ({"limits": Limits(level_max=2)}, "odradek cluster upgrade"),
        ({"group_coordinator_rebalance_protocols": "classic,consumer"}, "lacks 'streams'"),
    ],
)
def test_the_streams_protocol_is_refused_with_advice_until_it_is_enabled(options, advice):
    member = StreamThread(scene := StreamsScene(**options), "a")

    assert member.send_heartbeat() == scene.described().error_code == ErrorCode.UNSUPPORTED_VERSION
    assert advice in member.response.error_message
