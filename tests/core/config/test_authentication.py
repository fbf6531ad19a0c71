"""The settings of TLS and SASL: which one counts, and that secrets stay hidden."""

import pytest

from odradek.core.config.authentication import AUTHENTICATION, ListenerSettings
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import check_broker_settings, parse_broker
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support.logins import guarded, log_in

NAME = "connections.max.reauth.ms"


def test_the_longest_prefix_wins_in_any_case():
    texts = {NAME: "1", f"listener.name.OUT.{NAME}": "2", f"listener.name.out.plain.{NAME}": "3"}
    places = [("IN", "PLAIN"), ("OUT", "OAUTHBEARER"), ("OUT", "PLAIN")]
    assert [ListenerSettings(texts, *place)[NAME] for place in places] == [1, 2, 3]


def test_of_alternatives_the_one_of_the_listener_is_chosen_and_two_are_refused():
    names = ("ssl.keystore.location", "ssl.keystore.key")
    assert ListenerSettings({names[0]: "a", f"listener.name.x.{names[1]}": "b"}, "X").chosen(*names) == names[1]
    with pytest.raises(ConfigError, match="remove one"):
        ListenerSettings(dict.fromkeys(names, "a")).chosen(*names)


def test_an_empty_value_is_no_value():
    assert parse_broker(dict.fromkeys(AUTHENTICATION, "")).secured == {}


def test_no_client_can_change_any_of_them():
    for name in AUTHENTICATION:
        for prefix in ("", "listener.name.x.", "listener.name.x.plain."):
            with pytest.raises(ConfigError, match=r"read-only|not supported"):
                check_broker_settings({prefix + name: "1"})


def test_described_settings_have_no_secret():
    names = [name for name in AUTHENTICATION if name.endswith(("password", "secret", ".key", "jaas.config"))]
    texts = {prefix + name: "canary" for name in names for prefix in ("", "listener.name.other.")}
    del texts["listener.name.other.delegation.token.secret.key"]
    lab = guarded(texts | {"sasl.jaas.config": "PlainLoginModule required password=canary;"})
    wanted = DescribeConfigsResource(resource_type=4, resource_name="0", configuration_keys=None)

    answer = log_in(lab.connect()).request(DescribeConfigsRequest(resources=(wanted,), include_synonyms=True))

    assert {config.name for config in answer.results[0].configs if config.is_sensitive} >= texts.keys()
    assert "canary" not in repr(answer)
    assert "alice-secret" not in repr(answer)
