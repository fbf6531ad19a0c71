"""`broker list` and health name an advertised address at which another node, or none, responds."""

import pytest

from odradek.io.client.admin import identity
from odradek.io.testing import held_port
from tests.support.lab_cluster import BROKERS, CONTROLLERS, LabCluster
from tests.support.lab_sockets import connect
from tests.support.proxied import broker_behind
from tests.support.retries import few_retries


@pytest.mark.parametrize("kip_1242", [True, False], ids=["by ApiVersions", "by DescribeConfigs"])
@pytest.mark.parametrize("port", [BROKERS + 2, BROKERS + 1, CONTROLLERS + 1], ids=["own", "broker 1", "controller"])
def test_broker_list_shows_a_disk_only_if_that_very_broker_responds(odradek, monkeypatch, port, kip_1242):
    if not kip_1242:
        monkeypatch.setattr(identity, "NAMES_THE_BROKER", 99)
    connect(
        monkeypatch, LabCluster(2, {2: "broker"}, own={2: {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}"}})
    )

    ran = odradek("broker", "list", "-o", "json")

    is_right = port == BROKERS + 2
    assert [row["bytes"] is not None for row in ran.objects] == [True, is_right]
    assert (ran.code, f"another node answers at 127.0.0.1:{port}" in ran.err) == ((0, False) if is_right else (1, True))


@pytest.mark.parametrize("command", [("broker", "list"), ("cluster", "health")])
def test_a_node_of_another_cluster_with_the_same_id_is_named(odradek, cli_broker, command):
    with broker_behind(cli_broker.bootstrap_servers) as broker:
        ran = odradek(*command, "-b", broker.bootstrap_servers)

    assert ran.code != 0
    assert "another node answers at" in ran.out + ran.err
    assert cli_broker.bootstrap_servers in ran.out + ran.err


@pytest.mark.parametrize("command", [("broker", "list"), ("cluster", "health")])
def test_an_address_without_a_node_is_named(odradek, command):
    with held_port() as held:
        address = f"127.0.0.1:{held.getsockname()[1]}"
        with broker_behind(address) as broker, few_retries():
            ran = odradek(*command, "-b", broker.bootstrap_servers)

    assert ran.code != 0
    assert f"cannot connect to {address}" in ran.out + ran.err
    assert "advertised" in ran.out + ran.err
