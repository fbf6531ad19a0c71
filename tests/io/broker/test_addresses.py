"""The addresses that a node advertises."""

import socket

import pytest

from odradek.core.config.node import Listener
from odradek.core.config.values import parse_broker
from odradek.core.raft.voters import Endpoint
from odradek.io.broker.startup.addresses import canonical_name, controller_endpoints, introduction, placed
from odradek.io.broker.supervisor.layout import layout
from tests.support.patches import patch_for_own_threads

SEVERAL = {
    "node.id": "1",
    "listeners": "PLAINTEXT://:0,B://127.0.0.1:0,CONTROLLER://:0",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,B:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": "1@a:1,2@b:1",
    "advertised.listeners": "B://outside:9",
}


FULL_NAME = "kafka-1.kafka.example"


class Resolver:
    """The resolver of a machine with the host name `kafka-1`. It records the names that are looked up."""

    def __init__(self):
        self.addresses = {"kafka-1": ["fd00::1", "127.0.1.1"], FULL_NAME: ["127.0.1.1"]}
        self.names = {"127.0.1.1": FULL_NAME}
        self.looked_up = []

    def getaddrinfo(self, name, port, **options):
        self.looked_up.append(name)
        if name not in self.addresses:
            raise socket.gaierror
        return [(0, 0, 0, "", (address, port)) for address in self.addresses[name]]

    def getnameinfo(self, address, flags):
        if address[0] not in self.names:
            raise socket.gaierror
        return self.names[address[0]], "0"


@pytest.fixture(autouse=True)
def resolver(monkeypatch):
    canonical_name.cache_clear()
    resolver = Resolver()
    patch_for_own_threads(monkeypatch, socket, "gethostname", lambda: "kafka-1")
    patch_for_own_threads(monkeypatch, socket, "getaddrinfo", resolver.getaddrinfo)
    patch_for_own_threads(monkeypatch, socket, "getnameinfo", resolver.getnameinfo)
    yield resolver
    canonical_name.cache_clear()


@pytest.fixture
def sockets():
    found = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    yield found
    for sock in found:
        sock.close()


def test_one_of_several_tells_of_itself_what_the_others_do(sockets):
    config = placed(parse_broker(SEVERAL), sockets[:2], sockets[2:])
    here = FULL_NAME
    ports = [sock.getsockname()[1] for sock in sockets]

    assert config.listeners == (Listener("PLAINTEXT", here, ports[0]), Listener("B", "127.0.0.1", ports[1]))
    assert config.advertised_listeners == (Listener("PLAINTEXT", here, ports[0]), Listener("B", "outside", 9))
    assert controller_endpoints(config) == (Endpoint("CONTROLLER", "a", 1),)


def test_a_node_of_its_own_leaves_open_what_clients_dial(sockets):
    config = placed(parse_broker({"listeners": "PLAINTEXT://:0"}), sockets[:1], [])

    assert config.advertised_listeners == ()
    assert introduction(config, sockets[:1], []) == f"127.0.0.1:{sockets[0].getsockname()[1]}"


def test_a_controller_says_that_it_is_one(sockets):
    settings = {
        **SEVERAL,
        "process.roles": "controller",
        "listeners": "CONTROLLER://:0",
        "controller.quorum.voters": "1@a:1",
        "advertised.listeners": "CONTROLLER://a:1",
    }
    config = placed(parse_broker(settings), [], sockets[:1])

    assert introduction(config, [], sockets[:1]) == f"127.0.0.1:{sockets[0].getsockname()[1]}, node 1: controller"
    assert controller_endpoints(config) == (Endpoint("CONTROLLER", "a", 1),)


def test_an_advertised_listener_gets_the_name_of_the_machine_and_the_port_of_its_socket(sockets):
    config = placed(
        parse_broker(SEVERAL | {"advertised.listeners": "B://:0,CONTROLLER://:7"}), sockets[:2], sockets[2:]
    )
    assert config.advertised_listeners[1] == ("B", FULL_NAME, sockets[1].getsockname()[1])
    assert config.advertised_controller_listeners == (("CONTROLLER", FULL_NAME, 7),)


@pytest.mark.parametrize(("host", "told"), [("localhost", ["localhost"]), ("127.0.0.1", []), ("[::1]", [])])
def test_a_single_node_advertises_the_host_name_of_its_listener(sockets, host, told):
    config = placed(parse_broker({"listeners": f"PLAINTEXT://{host}:0"}), sockets[:1], [])
    assert [listener.host for listener in config.advertised_listeners] == told


@pytest.mark.parametrize(("host", "advertised"), [("", ("node1", 19093)), ("127.0.0.1", None)])
def test_a_fixed_voter_without_a_host_advertises_its_entry_among_the_voters(host, advertised):
    settings = {
        "node.id": "1",
        "process.roles": "controller",
        "listeners": f"CONTROLLER://{host}:9093",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": "1@node1:19093,2@node2:19093,3@node3:19093",
    }

    with socket.create_server(("127.0.0.1", 0)) as sock:
        config = placed(parse_broker(settings), [], [sock])
        bound = sock.getsockname()

    assert controller_endpoints(config) == (Endpoint("CONTROLLER", *(advertised or bound)),)


@pytest.mark.parametrize(
    ("addresses", "names", "advertised"),
    [
        ({}, {}, "kafka-1"),
        ({"kafka-1": ["192.0.2.1"]}, {}, "192.0.2.1"),
        ({"kafka-1": ["192.0.2.1"], "other": ["192.0.2.2"]}, {"192.0.2.1": "other"}, "192.0.2.1"),
        ({"kafka-1": ["127.0.1.1"]}, {}, "kafka-1"),
        ({"kafka-1": ["127.0.0.1"], "localhost": ["127.0.0.1"]}, {"127.0.0.1": "localhost"}, "kafka-1"),
    ],
    ids=["no address", "no name", "the name of another machine", "only loopback", "an alias of localhost"],
)
def test_a_machine_without_a_usable_canonical_name_advertises(resolver, addresses, names, advertised):
    resolver.addresses = addresses
    resolver.names = names

    assert canonical_name("kafka-1") == advertised


def test_a_single_node_advertises_its_plain_host_name_without_a_look_up(sockets, resolver):
    config = placed(parse_broker({"advertised.listeners": "PLAINTEXT://:0"}), sockets[:1], [])

    assert (config.advertised_listeners[0].host, resolver.looked_up) == ("kafka-1", [])


@pytest.mark.parametrize(("voter", "registered"), [(FULL_NAME, FULL_NAME), ("localhost", "kafka-1")])
def test_a_sole_voter_registers_with_the_full_name_that_its_settings_have(sockets, resolver, voter, registered):
    settings = SEVERAL | {"controller.quorum.voters": f"1@{voter}:9093"}
    config = placed(parse_broker(settings), sockets[:2], sockets[2:])

    assert (config.listeners[0].host, resolver.looked_up) == (registered, [])
    assert [listener.name for listener in config.advertised_listeners] == ["B"]


@pytest.mark.parametrize(("voter", "advertised"), [("controller", "controller"), ("localhost", "kafka-1")])
def test_a_sole_voter_advertises_its_entry_if_other_machines_can_use_it(sockets, resolver, voter, advertised):
    settings = SEVERAL | {"controller.quorum.voters": f"1@{voter}:9093"}
    config = placed(parse_broker(settings), sockets[:2], sockets[2:])

    assert (controller_endpoints(config)[0].host, resolver.looked_up) == (advertised, [])


def test_a_node_of_a_cluster_that_advertises_all_its_hosts_needs_no_look_up(sockets, resolver):
    advertised = {"advertised.listeners": "PLAINTEXT://a:1,CONTROLLER://a:2"}
    config = placed(parse_broker(SEVERAL | advertised), sockets[:2], sockets[2:])

    assert (controller_endpoints(config)[0].host, resolver.looked_up) == ("a", [])


@pytest.mark.parametrize(("settings", "host"), [(SEVERAL, FULL_NAME), ({"listeners": "PLAINTEXT://:0"}, "kafka-1")])
def test_the_nodes_of_one_machine_advertise_its_canonical_name_only_among_several_machines(settings, host):
    nodes = layout(settings, 2, 10, iter(range(9000, 9100)).__next__)

    assert [node.config.advertised_listeners[0].host for node in nodes] == [host, host]
