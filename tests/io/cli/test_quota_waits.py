"""A command says which quota it waits for, and does not begin a wait that exceeds its time limit."""

import pytest

from odradek.io.client import link
from odradek.io.main import COMMANDS
from odradek.io.testing import Broker


@pytest.fixture(scope="module")
def broker():
    with Broker() as running:
        yield running


@pytest.fixture
def limited(odradek, broker, monkeypatch, tmp_path, name):
    """`limited(quota)` sets a quota for the commands, and for the shims with the options that it returns."""
    monkeypatch.setitem(COMMANDS, "tool", ("odradek.io.shims.tools", ""))
    monkeypatch.setenv("ODRADEK_BROKERS", broker.bootstrap_servers)
    (tmp_path / "client").write_text(f"client.id={name}\n")

    def limit(quota, client_id=name):
        odradek.ok("quota", "set", "--client", client_id, quota)
        return "--command-config", tmp_path / "client"

    return limit


def test_kafka_topics_fails_at_once_with_kafkas_exception(odradek, limited, name):
    create = ("tool", "kafka-topics", *limited("controller_mutation_rate=0.001"), "--create", "--topic")
    odradek.ok(*create, name, "--partitions", "5")

    refused = odradek(*create, f"{name}-more")

    assert (refused.code, "ThrottlingQuotaExceededException" in refused.out) == (1, True)


def test_a_command_names_the_quota_for_which_it_has_no_time(odradek, limited, name):
    limited("controller_mutation_rate=0.001", "odradek-cli")
    odradek.ok("topic", "create", name, "-p", "5")

    refused = odradek("topic", "create", f"{name}-more")
    limited("controller_mutation_rate=1000000", "odradek-cli")

    assert (refused.code, "a quota is exceeded (controller_mutation_rate)" in refused.err) == (1, True)


def test_a_consumer_says_once_that_it_waits_and_goes_on(odradek, limited, name):
    for _ in range(2):
        odradek.ok("produce", name, stdin=b"x" * 12_500)
    limited("consumer_byte_rate=1000", "odradek-cli")

    done = odradek.ok("consume", name, "-e", "-o", "beginning")

    assert len(done.lines) == 2
    assert done.err.count("a quota is exceeded (consumer_byte_rate). Waiting.") == 1


def test_a_command_within_its_quota_says_nothing(odradek, limited, name):
    limited("producer_byte_rate=1000000", "odradek-cli")
    odradek.ok("topic", "create", name)

    assert odradek.ok("produce", name, stdin=b"x").err == ""


def test_an_admin_shim_waits_no_longer_than_its_api_timeout(odradek, limited, monkeypatch):
    monkeypatch.setattr(link.Link, "throttled_s", 61.0)

    refused = odradek("tool", "kafka-topics", "--list")

    assert (refused.code, "throttles this client for 61.0 s more" in refused.out) == (1, True)
