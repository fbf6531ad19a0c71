"""The syntax of max.connections.per.ip.overrides."""

import pytest

from odradek.core.config.connections import OVERRIDES, limits_by_address
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker


def test_addresses_are_read_as_kafka_reads_a_map():
    assert limits_by_address(" 127.0.0.2 : 5, 0:0:0:0:0:0:0:2:0,") == {"127.0.0.2": 5, "::2": 0}
    assert limits_by_address("localhost:7") == {"127.0.0.1": 7, "::1": 7}
    assert limits_by_address("") == {}


@pytest.mark.parametrize("text", ["127.0.0.1", "127.0.0.1:x", "127.0.0.1:-1", "app.example:5", ":5"])
def test_a_limit_that_would_not_hold_stops_the_start(text):
    with pytest.raises(ConfigError) as caught:
        parse_broker({OVERRIDES.name: text})
    assert caught.value.name == OVERRIDES.name
