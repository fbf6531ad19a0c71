import pytest

from odradek.core.errors import ErrorCode
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support.consumers import Scene
from tests.support.exchanges import alter

GROUP = 32


def described(scene):
    resource = DescribeConfigsResource(resource_type=GROUP, resource_name="g", configuration_keys=None)
    result = scene.client.request(DescribeConfigsRequest(resources=(resource,))).results[0]
    return {config.name: (config.value, config.config_source) for config in result.configs}


@pytest.mark.parametrize(
    "settings",
    [
        {"consumer_session_timeout_ms": "60001"},
        {"consumer_heartbeat_interval_ms": "4999"},
        {"consumer_heartbeat_interval_ms": "soon"},
        {"consumer_session_timeout_ms": "5000"},
        {"retention_ms": "1"},
    ],
)
def test_a_value_outside_the_brokers_bounds_is_refused(settings):
    scene = Scene(group_consumer_min_session_timeout_ms=1_000)

    assert alter(scene.client, GROUP, "g", **settings).error_code == ErrorCode.INVALID_CONFIG


@pytest.mark.parametrize(
    ("name", "default", "good", "bad"),
    [
        ("streams.num.warmup.replicas", "2", ("0", "20"), ("-1", "21")),
        ("streams.acceptable.recovery.lag", "10000", ("0", str(2**63 - 1)), ("-1", str(2**63))),
        ("streams.rack.aware.assignment.tags", "", ("", "zone,rack"), ("zone, zone", "zone,,rack")),
        ("streams.assignor.name", None, ("sticky",), ("range", "")),
        ("consumer.assignor.offload.enable", "true", ("false",), ("no",)),
        ("streams.assignor.offload.enable", "true", ("false",), ("no",)),
    ],
)
def test_a_setting_without_effect_is_stored_within_kafkas_range(name, default, good, bad):
    scene, key = Scene(), name.replace(".", "_")
    assert described(scene)[name] == (default, 5)

    for text in good:
        assert not alter(scene.client, GROUP, "g", **{key: text}).error_code
        assert described(scene)[name] == (text, 8)
    for text in bad:
        assert alter(scene.client, GROUP, "g", **{key: text}).error_code == ErrorCode.INVALID_CONFIG
    assert described(scene)[name] == (good[-1], 8)
