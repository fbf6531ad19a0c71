"""A broker on a port that Odradek picks advertises that port, and its listeners keep their configured names.

The address 127.0.0.1:1 stands for the developer's other broker, or for a proxy. Nothing connects to it.
"""

import argparse
import json
import subprocess

import pytest

from odradek.io.broker.startup.client_listener import apply_address_options
from odradek.io.cli.start.local_brokers import add_options, new_brokers, nodes_of
from odradek.io.testing import SERVE, Broker, BrokerFailed, Cluster, held_port
from tests.support.proxied import advertised_at

ADVERTISED = "advertised.listeners"
ELSEWHERE = "PLAINTEXT://127.0.0.1:1"
NAMES = {
    "listener.security.protocol.map": "OUT:PLAINTEXT,IN:PLAINTEXT,C:PLAINTEXT",
    "controller.listener.names": "C",
    "inter.broker.listener.name": "IN",
}
WITH_PLAINTEXT = NAMES | {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,IN:PLAINTEXT,C:PLAINTEXT"}


@pytest.mark.parametrize(
    ("settings", "before", "after"),
    [
        (NAMES, "C://:3,IN://:2,out://:1", "OUT://h:7,C://:3,IN://:2"),
        (NAMES, "IN://:2,C://:3", "IN://h:7,C://:3"),
        (NAMES, "", "IN://h:7"),
        (WITH_PLAINTEXT, "IN://:0,C://:3", "IN://h:7,C://:3"),
        (WITH_PLAINTEXT, "IN://:2,C://:3", "PLAINTEXT://h:7,IN://:2,C://:3"),
        ({}, "PLAINTEXT://:1,SSL://:2", "PLAINTEXT://h:7,SSL://:2"),
        ({}, "", "PLAINTEXT://h:7"),
    ],
)
def test_listen_changes_only_the_address_of_the_client_listener(settings, before, after):
    properties = settings | {"listeners": before}

    assert apply_address_options(properties, "h:7", None) == []
    assert properties["listeners"] == after


def test_a_listener_that_is_not_opened_is_named_and_not_advertised():
    properties = {"listeners": "PLAINTEXT://:1,OTHER://:2", ADVERTISED: "OTHER://localhost:2"}

    (warning,) = apply_address_options(properties, "h:7", None)

    assert "OTHER://:2 is not opened" in warning
    assert properties == {"listeners": "PLAINTEXT://h:7"}


@pytest.mark.parametrize(
    ("listen", "advertise", "configured", "expected", "warning"),
    [
        ("localhost:0", None, "localhost:9092", None, "instead of PLAINTEXT://localhost:9092"),
        ("localhost:0", None, "kafka:0", "kafka:0", ""),
        ("localhost:0", "proxy:5", "localhost:9092", "proxy:5", "sends its clients to PLAINTEXT://proxy:5"),
        ("localhost:7", None, "localhost:9092", "localhost:9092", "sends its clients to PLAINTEXT://localhost:9092"),
        ("localhost:7", None, "kafka:7", "kafka:7", "sends its clients to PLAINTEXT://kafka:7"),
        ("localhost:7", None, "127.0.0.1:7", "127.0.0.1:7", ""),
        ("0.0.0.0:7", "kafka:7", "localhost:9092", "kafka:7", ""),
        (None, None, "localhost:19092", "localhost:19092", ""),
    ],
)
def test_what_serve_advertises(listen, advertise, configured, expected, warning):
    properties = {"listeners": "PLAINTEXT://:9092", ADVERTISED: f"PLAINTEXT://{configured}"}

    warnings = apply_address_options(properties, listen, advertise)

    assert properties.get(ADVERTISED) == (expected and f"PLAINTEXT://{expected}")
    assert [warning in text for text in warnings] == [True] * bool(warning)


def test_serve_on_a_free_port_advertises_it_and_logs_that():
    options = ["--ephemeral", "--listen=127.0.0.1:0", "--ready-json", f"--override={ADVERTISED}={ELSEWHERE}"]
    with subprocess.Popen([*SERVE, *options], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            address = json.loads(process.stdout.readline())["bootstrap_servers"]
            assert advertised_at(address) == address
        finally:
            process.terminate()
        assert f"instead of {ELSEWHERE}" in process.stderr.read()


def test_a_broker_advertises_its_free_port_also_after_a_restart_until_the_user_sets_another_address():
    with pytest.warns(UserWarning, match=f"instead of {ELSEWHERE}"), Broker(config={ADVERTISED: ELSEWHERE}) as broker:
        broker.restart()
        assert advertised_at(broker.bootstrap_servers) == broker.bootstrap_servers

        broker.config[ADVERTISED] = ELSEWHERE
        broker.restart()
        assert advertised_at(broker.bootstrap_servers) == "127.0.0.1:1"


def test_a_user_who_chooses_the_port_keeps_the_address_and_gets_a_warning():
    with held_port() as held:
        broker = Broker(config={ADVERTISED: ELSEWHERE})
        broker.port = held.getsockname()[1]
        with pytest.warns(UserWarning, match=f"sends its clients to {ELSEWHERE}"), broker:
            assert advertised_at(broker.bootstrap_servers) == "127.0.0.1:1"


def test_each_node_of_a_cluster_advertises_its_own_ports():
    config = {"listeners": "PLAINTEXT://127.0.0.1:0", ADVERTISED: f"{ELSEWHERE},CONTROLLER://127.0.0.1:2"}

    with pytest.warns(UserWarning, match=ADVERTISED), Cluster(2, config=config) as cluster:
        assert advertised_at(cluster.bootstrap_servers) == cluster.bootstrap_servers
        assert [node.config.get(ADVERTISED) for node in cluster.nodes] == [None, None]


@pytest.mark.parametrize("nodes", [1, 2])
@pytest.mark.parametrize(("options", "expected"), [([], None), (["--port=0"], None), (["--port=7"], ELSEWHERE)])
def test_the_default_port_of_a_command_is_no_choice_of_the_user(monkeypatch, nodes, options, expected):
    monkeypatch.setattr("odradek.io.cli.start.local_brokers._check_ports", lambda ports: None)  # No node starts.
    parser = argparse.ArgumentParser()
    add_options(parser, nodes=nodes, port=7)
    brokers = new_brokers(parser.parse_args([*options, "-c", f"{ADVERTISED}={ELSEWHERE}"]), {})

    for node in nodes_of(brokers):
        assert len(node._settle_addresses()) == 1
        assert node.config.get(ADVERTISED) == expected
    brokers.close()


@pytest.mark.parametrize(("options", "port", "advertised"), [([], 7, ELSEWHERE), (["--port=0"], 0, None)])
def test_the_option_for_a_free_port_wins_over_the_port_in_the_settings(options, port, advertised):
    parser = argparse.ArgumentParser()
    add_options(parser, nodes=1, port=0)
    settings = ["-c", "listeners=PLAINTEXT://:7", "-c", f"{ADVERTISED}={ELSEWHERE}"]
    broker = new_brokers(parser.parse_args([*options, *settings]), {})

    broker._settle_addresses()

    assert broker.port == port
    assert broker.config.get(ADVERTISED) == advertised


def test_run_says_that_it_has_replaced_the_address_of_a_file(tmp_path):
    (tmp_path / "server.properties").write_text(f"{ADVERTISED}={ELSEWHERE}\n")
    command = [*SERVE[:-1], "run", "-c", tmp_path / "server.properties", "--", "true"]

    assert f"instead of {ELSEWHERE}" in subprocess.check_output(
        command, stderr=subprocess.STDOUT, text=True, timeout=150
    )


def test_a_placeholder_is_refused_also_on_a_free_port():
    with pytest.raises(BrokerFailed, match="cannot be a host"), Broker(config={ADVERTISED: "PLAINTEXT://${IP}:9092"}):
        pass
