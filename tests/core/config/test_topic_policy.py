"""A node does not start with an unusable rule for topics."""

import pytest

from odradek.core.config.setting import ConfigError
from odradek.core.config.topic_policy import MIN_FACTOR_RULE, NAME_RULE
from odradek.core.config.values import parse_broker


@pytest.mark.parametrize(
    ("rule", "text"), [(NAME_RULE, "("), (NAME_RULE, "(?!x).*"), (NAME_RULE, "[a-z._]{1,999}"), (MIN_FACTOR_RULE, "0")]
)
def test_an_unusable_rule_is_rejected_with_its_name(rule, text):
    with pytest.raises(ConfigError, match=rule):
        parse_broker({rule: text})


def test_a_policy_class_of_kafka_is_rejected_with_its_replacement():
    with pytest.raises(ConfigError, match=r"use the settings topic\.policy"):
        parse_broker({"create.topic.policy.class.name": "com.example.Policy"})
