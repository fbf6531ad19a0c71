"""The addresses that a node advertises."""

import socket

import pytest

from odradek.core.configs import Listener, parse_broker
from odradek.core.raft.voters import Endpoint
from odradek.io.broker.addresses import controller_endpoints, introduction, placed

SEVERAL = {
    "node.id": "1",
    "listeners": "PLAINTEXT://:0,B://127.0.0.1:0,CONTROLLER://:0",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,B:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": "1@a:1,2@b:1",
    "advertised.listeners": "B://outside:9",
}


@pytest.fixture
def sockets():
    found = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    yield found
    for sock in found:
        sock.close()


def test_one_of_several_tells_of_itself_what_the_others_do(sockets):
    config = placed(parse_broker(SEVERAL), sockets[:2], sockets[2:])
    here = socket.gethostname()
    ports = [sock.getsockname()[1] for sock in sockets]

    assert config.listeners == (Listener("PLAINTEXT", here, ports[0]), Listener("B", "127.0.0.1", ports[1]))
    assert config.advertised_listeners == (Listener("PLAINTEXT", here, ports[0]), Listener("B", "outside", 9))
    assert controller_endpoints(config) == (Endpoint("CONTROLLER", here, ports[2]),)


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
    assert config.advertised_listeners[1] == ("B", socket.gethostname(), sockets[1].getsockname()[1])
    assert config.advertised_controller_listeners == (("CONTROLLER", socket.gethostname(), 7),)


@pytest.mark.parametrize(("host", "told"), [("localhost", ["localhost"]), ("127.0.0.1", []), ("[::1]", [])])
def test_a_single_node_advertises_the_host_name_of_its_listener(sockets, host, told):
    config = placed(parse_broker({"listeners": f"PLAINTEXT://{host}:0"}), sockets[:1], [])
    assert [one.host for one in config.advertised_listeners] == told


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
