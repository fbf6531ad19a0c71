"""The syntax of `sasl.jaas.config`."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.config.authentication import ListenerSettings
from odradek.core.config.jaas import options, parse

HEAD = "org.apache.kafka.common.security.plain.PlainLoginModule required "


def test_values_have_either_quotes_or_none():
    assert parse(HEAD + "a=\"x; y\"\n b = 'z'c=w ; ") == (("PLAIN",), {"a": "x; y", "b": "z", "c": "w"})


@given(st.text())
def test_any_password_can_be_written(password):
    escaped = password.replace("\\", "\\\\").replace('"', '\\"')
    assert parse(f'{HEAD}password="{escaped}";')[1] == {"password": password}


@given(st.text("a=\"'\\; "))
def test_any_text_is_read_or_refused(text):
    with suppress(ValueError):
        assert parse(HEAD + text)[0] == ("PLAIN",)


@pytest.mark.parametrize(
    "text",
    [
        "canary",
        HEAD + 'password="canary"',
        HEAD + 'password="canary;',
        HEAD + "; canary",
        "com.sun.security.auth.module.JndiLoginModule required user.provider.url=canary;",
    ],
)
def test_other_text_and_other_modules_are_refused_without_being_repeated(text):
    with pytest.raises(ValueError, match=r"^(?!.*canary)"):
        parse(text)


def test_a_plain_setting_replaces_an_option_unless_the_module_is_that_of_the_listener():
    texts = {"sasl.username": "b", "sasl.jaas.config": HEAD + "username=a;"}
    texts["listener.name.x.sasl.jaas.config"] = HEAD + "username=c;"
    assert [options(ListenerSettings(texts, name))["username"] for name in "WX"] == ["b", "c"]
