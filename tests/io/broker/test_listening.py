"""When the listeners of a node accept connections."""

import socket
import sys
from contextlib import closing

import pytest

from odradek.core.types import MS
from odradek.io.base.binding import bind
from odradek.io.base.system import system
from odradek.io.broker.network.listening import RETRY_MS, Listeners
from tests.support.waiting import BOUND_S


@pytest.fixture
def doors():
    """Listeners with one socket for clients and one for the quorum, and which of them report a connection."""
    poller = system.poller()
    listeners = Listeners(poller)
    sockets = {"clients": bind("127.0.0.1", 0), "quorum": bind("127.0.0.1", 0)}
    listeners.add(sockets["clients"])
    listeners.add(sockets["quorum"], quorum=True)
    names = {sock.fileno(): name for name, sock in sockets.items()}
    visitors = [socket.create_connection(sock.getsockname()) for sock in sockets.values()]

    yield listeners, lambda: sorted(names[fd] for fd, _ in poller.poll(0))
    listeners.close()
    poller.close()
    for visitor in visitors:
        visitor.close()


def test_the_quorum_is_let_in_before_clients_and_for_longer(doors):
    listeners, heard = doors

    assert heard() == []
    listeners.join()
    assert heard() == ["quorum"]
    listeners.serve()
    assert heard() == ["clients", "quorum"]
    listeners.no_more_clients()
    assert heard() == ["quorum"]


def test_nobody_is_let_in_during_a_pause(doors):
    listeners, heard = doors
    listeners.join()
    listeners.rest(5)
    listeners.serve()

    assert heard() == []
    assert listeners.again == 5 + RETRY_MS * MS
    listeners.resume()
    assert heard() == ["clients", "quorum"]


def test_a_node_that_stops_before_it_served_lets_no_client_in(doors):
    listeners, heard = doors
    listeners.no_more_clients()
    listeners.serve()

    assert heard() == []


def test_a_socket_that_queues_nobody_refuses_who_comes_before_it_is_open():
    with closing(system.poller()) as poller:
        listeners = Listeners(poller)
        sock = bind("127.0.0.1", 0, queues=False)
        listeners.add(sock)

        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(sock.getsockname())
        listeners.serve()
        socket.create_connection(sock.getsockname()).close()
        listeners.close()


def test_a_port_that_another_took_meanwhile_is_an_error():
    with closing(system.poller()) as poller, closing(bind("127.0.0.1", 0, queues=False)) as quicker:
        listeners = Listeners(poller)
        listeners.add(bind(*quicker.getsockname(), queues=False))
        quicker.listen()

        with pytest.raises(OSError, match="in use"):
            listeners.serve()
        listeners.close()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lets a socket stop listening")
@pytest.mark.parametrize("is_port_chosen", [False, True])
def test_a_node_that_finds_peers_refuses_clients_until_it_is_ready_and_keeps_its_port(is_port_chosen):
    with closing(system.poller()) as poller, closing(Listeners(poller)) as listeners:
        with bind("127.0.0.1", 0, queues=False) as reservation:
            sock = bind("127.0.0.1", reservation.getsockname()[1] if is_port_chosen else 0)
        address = sock.getsockname()
        listeners.add(sock)

        listeners.refuse_until_ready()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address, timeout=BOUND_S)

        listeners.serve()
        listeners.refuse_until_ready()
        socket.create_connection(address, timeout=BOUND_S).close()
