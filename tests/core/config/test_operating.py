"""The address of the HTTP listener."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.config.operating import http_address
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker


def test_the_listener_is_off_by_default_and_on_loopback_unless_a_host_is_named() -> None:
    assert parse_broker({}).http_listener is None
    hosts = {"80": "127.0.0.1", ":80": "127.0.0.1", "0.0.0.0:80": "0.0.0.0", "[::1]:80": "::1", "a-b:80": "a-b"}
    assert [http_address(text) for text in hosts] == [(host, 80) for host in hosts.values()]


@pytest.mark.parametrize("text", ["host", "host:", "65536", "-1", "::1", "[]:80", "http://host:80", "٨٠", "a\0:80"])
def test_an_invalid_address_is_refused_at_the_start(text: str) -> None:
    with pytest.raises(ConfigError, match="is not PORT or HOST:PORT"):
        parse_broker({"http.listener": text})


@given(st.text("019:[].a\n", max_size=9))
def test_any_text_is_an_address_or_an_error_of_one_line(text: str) -> None:
    try:
        host, port = http_address(text)
    except ConfigError as error:
        assert error.message.isprintable()
    else:
        assert host and port == int(text.rpartition(":")[2]) < 65_536
