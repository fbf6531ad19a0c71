"""The settings of the nodes of a machine."""

from itertools import count

import pytest

from odradek.core.config.setting import ConfigError
from odradek.io.broker.supervisor.layout import layout

ONE_OF_THREE = {
    "node.id": "2",
    "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "advertised.listeners": "PLAINTEXT://[::1]:19092",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": "1@127.0.0.1:9093,2@127.0.0.2:9093,3@127.0.0.3:9093",
    "broker.rack": "east",
    "http.listener": "9404",
}
WITH_SASL = {"listeners": "SASL_PLAINTEXT://:9092", "sasl.enabled.mechanisms": "SCRAM-SHA-256"}


def laid_out(given, step=10):
    return layout(given, 3, step, count(40_000).__next__)


def test_without_settings_the_first_node_is_the_controller_of_the_others():
    first, second, third = (node.config for node in laid_out({}))

    assert first.alone
    assert third.controller_quorum_bootstrap_servers == (first.controller_listeners[0][1:],) == (("127.0.0.1", 9093),)
    assert (second.node_id, second.listeners[0].port, second.log_dirs) == (1000, 9102, ("odradek-data/nodes/1000",))
    assert (second.offsets_topic_replication_factor, second.broker_rack) == (1, "machine-0")


def test_a_machine_of_a_cluster_has_one_voter_and_is_one_failure_domain():
    nodes = laid_out(ONE_OF_THREE)

    assert [node.address for node in nodes] == ["[::1]:19092", "[::1]:19102", "[::1]:19112"]
    assert ["controller" in node.config.process_roles for node in nodes] == [True, False, False]
    assert {(node.config.broker_machine, node.config.broker_rack) for node in nodes} == {(2, "east")}
    assert nodes[2].config.http_listener == "127.0.0.1:9424"
    assert nodes[2].config.offsets_topic_replication_factor == 3


@pytest.mark.parametrize(
    ("given", "step", "words"),
    [
        ({}, 1, "nodes 0 and 1000 would both use port 9093"),
        (WITH_SASL, 10, "choose how the nodes reach their controller"),
        ({"broker.id": "1000"}, 10, "1000 is too large"),
        ({"listeners": "PLAINTEXT://:65520"}, 10, "above 65535"),
        (ONE_OF_THREE | {"controller.quorum.voters": "2@127.0.0.2:1,1002@127.0.0.2:2"}, 10, "cannot vote"),
    ],
)
def test_settings_that_cannot_work_are_refused(given, step, words):
    with pytest.raises(ConfigError) as raised:
        laid_out(given, step)
    assert words in raised.value.message
