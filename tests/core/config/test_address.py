"""HOST:PORT in the forms that people write."""

from random import Random

import pytest

from odradek.core.config.address import Address, parse_address, without_protocol
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("kafka_1.example:9092", "kafka_1.example", 9092),
        (":9092", "", 9092),
        ("h:0", "h", 0),
        ("h:065535", "h", 65_535),
        ("[::1]:9092", "::1", 9092),
        ("[fe80::1%eth0]:1", "fe80::1%eth0", 1),
        ("::1:9092", "::1", 9092),
        (":::9092", "::", 9092),
        ("1:2:3:4:5:6:7:8:9092", "1:2:3:4:5:6:7:8", 9092),
    ],
)
def test_an_address_has_a_host_and_a_port(text, host, port):
    assert parse_address(text) == parse_address(text, default_port=1) == (host, port)


@pytest.mark.parametrize(
    "text", ["", "h:", "h:x", "h:-1", "h:65536", "h:٩٠", "[::1:1", "[::1]x:1", "a b:1", "a://h:1", "a:b:1x/", "h:1\n"]
)
def test_other_text_is_no_address(text):
    assert parse_address(text) is None
    assert parse_address(text, default_port=1) is None


@pytest.mark.parametrize("host", ["h", "9092", "::1", "[::1]", "fe80::1:2", "1:2:3:4:5:6:7:9092", "2001:db8::9092"])
def test_a_host_alone_gets_the_default_port(host):
    assert parse_address(host, default_port=7) == (host.strip("[]"), 7)


def test_without_a_default_port_a_host_alone_is_no_address():
    assert [parse_address(text) for text in ("h", "9092", "::1", "[::1]")] == [None] * 4


def test_the_protocol_before_an_address_is_dropped():
    assert without_protocol("SASL_SSL://h:1") == without_protocol("h:1") == "h:1"


def test_any_text_is_refused_or_read_back_from_its_own_spelling():
    rng = Random(1)
    texts = ["".join(rng.choices([*"::[]a. /%", "1", "9092", "9" * 5000], k=rng.randrange(8))) for _ in range(5000)]
    found = [one for text in texts for port in (None, 1) if (one := parse_address(text, port))]
    assert len(found) > 300
    assert all(isinstance(address, Address) and parse_address(str(address)) == address for address in found)


@pytest.mark.parametrize("host", ["${HOST_IP}", "$(POD_IP)", "<your-host>", "{{host}}", "*", '"kafka"', "käfka"])
@pytest.mark.parametrize(
    ("setting", "form"),
    [
        ("listeners", "PLAINTEXT://{}:9092"),
        ("advertised.listeners", "PLAINTEXT://{}:9092"),
        ("controller.quorum.voters", "0@{}:9093"),
        ("controller.quorum.bootstrap.servers", "{}:9093"),
        ("http.listener", "{}:9404"),
    ],
)
def test_a_setting_refuses_what_cannot_be_a_host(setting, form, host):
    with pytest.raises(ConfigError, match="cannot be a host") as refusal:
        parse_broker({setting: form.format(host)})

    assert refusal.value.name == setting


@pytest.mark.parametrize("host", ["", "kafka_1.Example-2.com.", "10.0.0.1", "[::1]", "[fe80::1%eth0]"])
def test_a_setting_accepts_the_hosts_that_kafka_accepts(host):
    (listener,) = parse_broker({"advertised.listeners": f"PLAINTEXT://{host}:9092"}).advertised_listeners

    assert listener.host == host.strip("[]")


def test_an_address_that_an_earlier_release_has_stored_can_still_be_read():
    assert parse_address("${HOST_IP}:9093") == ("${HOST_IP}", 9093)
