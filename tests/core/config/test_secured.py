"""Settings with which a node would be less safe than they say, or could not work, stop its start."""

import pytest

from odradek.core.config.authentication import EXPECTED, KEYS_URL, UNSIGNED
from odradek.core.config.node import first_beside_secured
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker

ONE = {"listeners": "SASL_SSL://:9092"}
OF_THREE = {
    "listeners": "SASL_SSL://:9092,C://:9093",
    "controller.listener.names": "C",
    "controller.quorum.voters": "0@a:9093,1@b:9093",
    "listener.security.protocol.map": "SASL_SSL:SASL_SSL,C:SSL",
}


@pytest.mark.parametrize("more", [{}, {KEYS_URL: ""}, {KEYS_URL: "file:/k", UNSIGNED: "true"}])
def test_tokens_need_keys(more):
    with pytest.raises(ConfigError, match="needs the keys"):
        parse_broker(ONE | {"sasl.enabled.mechanisms": "OAUTHBEARER"} | more)


def test_the_option_listen_keeps_the_name_of_a_listener_with_security():
    assert first_beside_secured(OF_THREE) == "SASL_SSL"
    assert first_beside_secured({"listeners": "a://:1", "listener.security.protocol.map": "A:ssl"}) == "A"
    assert first_beside_secured({"listeners": "A://:1", "listener.security.protocol.map": "A:PLAINTEXT,SSL:SSL"}) == ""


@pytest.mark.parametrize("claim", ["issuer", "audience"])
def test_a_node_needs_an_expected_issuer_and_audience_unless_that_is_waived(claim):
    (other,) = {"issuer", "audience"} - {claim}
    bearer = ONE | {"sasl.enabled.mechanisms": "OAUTHBEARER", KEYS_URL: "file:/k", EXPECTED + other: "x"}
    allowed, expected = f"sasl.oauthbearer.allow.unverified.{claim}", f"sasl.oauthbearer.expected.{claim}"
    for more in ({allowed: "true"}, {expected: "x"}, {f"listener.name.sasl_ssl.{expected}": "x"}):
        assert parse_broker(bearer | more).secured
    for more in ({}, {expected: ""}, {allowed: "true", f"listener.name.sasl_ssl.{allowed}": "false"}):
        with pytest.raises(ConfigError, match=f"or {allowed}=true") as refused:
            parse_broker(bearer | more)
        assert refused.value.name == expected
