"""A node's place in its cluster: roles, listeners, quorum."""

import pytest

from odradek.core.config.node import Listener, QuorumVoter
from odradek.core.config.setting import ConfigError
from odradek.core.config.values import BrokerConfig, parse_broker

VOTERS = "1@a:9093,2@b:9093,3@c:9093"
BOTH = {
    "node.id": "2",
    "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": VOTERS,
}
CONTROLLER = {**BOTH, "process.roles": "controller", "listeners": "CONTROLLER://:9093"}
BROKER = {**BOTH, "process.roles": "broker", "node.id": "4", "listeners": "PLAINTEXT://:9092"}


def refused(settings: dict[str, str]) -> ConfigError:
    with pytest.raises(ConfigError) as caught:
        parse_broker(settings)
    return caught.value


# One node, and several ------------------------------------------------------------------------------------------------


def test_a_node_without_settings_is_a_cluster_of_its_own() -> None:
    node = parse_broker({})
    assert (node.alone, node.process_roles) == (True, ("broker", "controller"))
    assert (node.listeners, node.controller_listeners) == ((Listener("PLAINTEXT", "localhost", 9092),), ())
    assert (node.controller_quorum_voters, node.controller_quorum_bootstrap_servers) == ((), ())
    assert (node.inter_broker_listener_name, node.offsets_topic_replication_factor) == ("PLAINTEXT", 1)


def test_one_of_three_knows_the_others() -> None:
    node = parse_broker(BOTH)
    assert not node.alone
    assert node.controller_quorum_voters == (
        QuorumVoter(1, "a", 9093),
        QuorumVoter(2, "b", 9093),
        QuorumVoter(3, "c", 9093),
    )
    assert node.listeners == (Listener("PLAINTEXT", "", 9092),)
    assert node.controller_listeners == (Listener("CONTROLLER", "", 9093),)
    assert node.offsets_topic_replication_factor == 3


def test_a_broker_and_a_controller_each_have_their_own_listeners() -> None:
    broker, controller = parse_broker(BROKER), parse_broker(CONTROLLER)
    assert (broker.listeners, broker.controller_listeners) == ((Listener("PLAINTEXT", "", 9092),), ())
    assert broker.controller_listener_names == ("CONTROLLER",)
    assert (controller.listeners, controller.controller_listeners) == ((), (Listener("CONTROLLER", "", 9093),))
    assert (broker.inter_broker_listener_name, controller.inter_broker_listener_name) == ("PLAINTEXT", "")


@pytest.mark.parametrize(
    ("quorum", "alone"),
    [
        ({"controller.quorum.voters": "2@elsewhere:9093"}, True),
        ({"controller.quorum.voters": "2@a:1,3@b:1"}, False),
        ({"controller.quorum.bootstrap.servers": "localhost:9093"}, True),
        ({"controller.quorum.bootstrap.servers": "localhost:9094"}, False),
        ({"controller.quorum.bootstrap.servers": "a:9093"}, False),
        (
            {
                "controller.quorum.bootstrap.servers": "a:9093",
                "advertised.listeners": "PLAINTEXT://a:9092,CONTROLLER://a:9093",
            },
            True,
        ),
        ({"controller.quorum.bootstrap.servers": "localhost:9093,a:9093"}, False),
    ],
)
def test_a_node_is_alone_when_the_quorum_names_no_other_node(quorum: dict[str, str], alone: bool) -> None:
    settings = {name: text for name, text in BOTH.items() if name != "controller.quorum.voters"}
    assert parse_broker({**settings, **quorum}).alone is alone


def test_a_broker_is_never_alone() -> None:
    settings = {name: text for name, text in BROKER.items() if name != "controller.quorum.voters"}
    node = parse_broker({**settings, "controller.quorum.bootstrap.servers": "localhost:9093,[::1]:9094"})
    assert not node.alone
    assert node.controller_quorum_bootstrap_servers == (("localhost", 9093), ("::1", 9094))


@pytest.mark.parametrize(
    ("base", "change", "name"),
    [
        (BOTH, {"process.roles": ""}, "process.roles"),
        (BOTH, {"process.roles": "leader"}, "process.roles"),
        (BOTH, {"node.id": "4"}, "controller.quorum.voters"),
        (BOTH, {"controller.listener.names": "OTHER"}, "listener.security.protocol.map"),
        (BOTH, {"controller.listener.names": "CONTROLLER,OTHER"}, "controller.listener.names"),
        (BOTH, {"controller.listener.names": "", "listeners": "PLAINTEXT://:9092"}, "controller.listener.names"),
        (BOTH, {"listeners": "CONTROLLER://:9093"}, "listeners"),
        (CONTROLLER, {"listeners": "PLAINTEXT://:9092,CONTROLLER://:9093"}, "listeners"),
        (CONTROLLER, {"controller.quorum.voters": ""}, "process.roles"),
        (BROKER, {"controller.quorum.voters": ""}, "process.roles"),
        (BROKER, {"node.id": "3"}, "controller.quorum.voters"),
        (BROKER, {"controller.listener.names": ""}, "controller.listener.names"),
        (BROKER, {"listeners": "PLAINTEXT://:9092,CONTROLLER://:9093"}, "controller.listener.names"),
        (BROKER, {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT"}, "listener.security.protocol.map"),
    ],
)
def test_what_cannot_be_is_refused_by_name(base: dict[str, str], change: dict[str, str], name: str) -> None:
    assert isinstance(parse_broker(base), BrokerConfig)
    assert refused({**base, **change}).name == name


@pytest.mark.parametrize("servers", ["a", "a:0", "a:99999"])
def test_bootstrap_servers_without_a_usable_address_are_refused(servers: str) -> None:
    error = refused({**BOTH, "controller.quorum.bootstrap.servers": servers})
    assert error.name == "controller.quorum.bootstrap.servers"


def test_brokers_must_know_which_listener_is_theirs() -> None:
    mapped = {**BOTH, "listener.security.protocol.map": "A:PLAINTEXT,B:PLAINTEXT,CONTROLLER:PLAINTEXT"}
    one = {**mapped, "listeners": "A://:9092,CONTROLLER://:9093"}
    two = {**mapped, "listeners": "A://:9092,B://:9094,CONTROLLER://:9093"}
    assert parse_broker(one).inter_broker_listener_name == "A"
    assert refused(two).name == "inter.broker.listener.name"
    assert parse_broker({**two, "inter.broker.listener.name": "b"}).inter_broker_listener_name == "B"
    assert refused({**two, "inter.broker.listener.name": "CONTROLLER"}).name == "inter.broker.listener.name"


# Listeners ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "listeners",
    [
        "",
        "localhost:9092",
        "PLAINTEXT://localhost",
        "PLAINTEXT://localhost:65536",
        "PLAINTEXT://localhost:-1",
        "PLAINTEXT://a:1,PLAINTEXT://b:2",
    ],
)
def test_listeners_that_cannot_be_opened_are_refused(listeners: str) -> None:
    assert refused({"listeners": listeners}).name == "listeners"


def test_an_ipv6_listener_is_read() -> None:
    assert parse_broker({"listeners": "PLAINTEXT://[::1]:9092"}).listeners == (Listener("PLAINTEXT", "::1", 9092),)


def test_a_listener_with_a_name_of_its_own_needs_a_protocol() -> None:
    assert refused({"listeners": "INSIDE://:9092"}).name == "listener.security.protocol.map"
    mapped = {"listeners": "INSIDE://:9092", "listener.security.protocol.map": "INSIDE:PLAINTEXT"}
    assert parse_broker(mapped).listeners == (Listener("INSIDE", "", 9092),)
    secure = {"listeners": "INSIDE://:9092", "listener.security.protocol.map": "INSIDE:SASL_SSL"}
    assert parse_broker(secure).secured == {"INSIDE": "SASL_SSL"}


@pytest.mark.parametrize(
    "text", ["C:PLAINTEXT, A:SSL", "a:ssl,C:PLAINTEXT,A:SSL", "C:PLAINTEXT,A:SSL,", "C : PLAINTEXT,A: SSL"]
)
def test_the_map_of_protocols_is_read_as_kafka_reads_it(text: str) -> None:
    given = {"listeners": "A://:1,C://:2,A://:1", "controller.listener.names": "C,C"}
    assert parse_broker(given | {"listener.security.protocol.map": text}).secured == {"A": "SSL"}


def test_a_voter_without_a_host_is_on_this_machine() -> None:
    given = {"listeners": "PLAINTEXT://:1,C://:2", "controller.listener.names": "C", "controller.quorum.voters": "0@:2"}
    assert parse_broker(given).controller_quorum_voters == ((0, "localhost", 2),)


@pytest.mark.parametrize(("role", "node", "own"), [("broker", "1", "PLAINTEXT"), ("controller", "0", "C")])
def test_a_node_with_one_role_ignores_the_advertised_listener_of_the_other(role: str, node: str, own: str) -> None:
    shared = {
        "advertised.listeners": "PLAINTEXT://h:1,C://h:2",
        "controller.listener.names": "C",
        "controller.quorum.voters": "0@h:2",
    }
    config = parse_broker(shared | {"process.roles": role, "node.id": node, "listeners": f"{own}://:3"})
    assert [listener.name for listener in (*config.advertised_listeners, *config.advertised_controller_listeners)] == [
        own
    ]
