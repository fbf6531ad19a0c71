"""From the subject of a certificate to a user."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.config.authentication import ListenerSettings
from odradek.core.config.principal_rules import RULES, rules_of, user_of
from odradek.core.config.setting import ConfigError

SUBJECT = "CN=Billing,OU=Apps,O=A/B"


def user(rules):
    return user_of(rules_of(ListenerSettings({RULES: rules})), SUBJECT)


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ("DEFAULT", SUBJECT),
        ("RULE:^CN=([^,]+),OU=Apps,.*$/$1/L", "billing"),
        ("RULE:^CN=([^,]+),OU=([^,]+),.*$/$2-$1/U, DEFAULT", "APPS-BILLING"),
        ("RULE:^CN=([^,]+)$/$1/,DEFAULT", SUBJECT),
        (r"RULE:CN=(?<n>\w+).*A\/B/${n}\/x/", "Billing/x"),
        ("RULE:CN=Billing/admin/", None),
    ],
)
def test_the_first_rule_that_covers_the_subject_decides(rules, expected):
    assert user(rules) == expected


@pytest.mark.parametrize("rules", ["default", "RULE:a/b", "RULE:(/b/", "RULE:(a)/$2/", "RULE:a/b/X"])
def test_an_invalid_rule_is_refused(rules):
    with pytest.raises(ConfigError):
        user(rules)


@given(st.lists(st.sampled_from(["(.*)", "(x)?", "/", "$1", "$2", "${a}", "\\", "(", "L", ",DEFAULT"])))
def test_rules_that_are_accepted_can_be_applied(parts):
    with suppress(ConfigError):
        assert isinstance(user(f"RULE:{''.join(parts)}/,DEFAULT"), str)
