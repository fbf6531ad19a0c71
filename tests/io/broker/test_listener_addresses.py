"""The addresses on which a listener accepts clients, and the listener to which such a client belongs."""

import io
import socket

from odradek.core import events
from odradek.core.config.node import Listener
from odradek.io.broker import serve
from odradek.io.broker.logs.notes import Notes
from tests.support.lab import Lab


def test_a_listener_without_a_host_also_gets_a_socket_for_ipv6(monkeypatch):
    """The sockets are not bound, because a test must not listen on all addresses."""
    monkeypatch.setattr(serve, "bind", lambda host, port, queues, ipv6_only: (host, ipv6_only))
    listeners = [Listener("ALL", "", 1), Listener("LOCAL", "localhost", 2), Listener("V4", "0.0.0.0", 3)]

    with socket.socket() as ipv4:
        named = serve._with_ipv6(listeners, [ipv4] * 3, True, Notes(io.StringIO(), "warning"))

    del named[ipv4]
    assert named == {("::", True): "ALL", ("::1", True): "LOCAL"}


def test_two_listeners_on_one_port_each_advertise_their_own_address():
    listeners = "INNER://127.0.0.1:9092,OUTER://127.0.0.2:9092"
    settings = {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "INNER:PLAINTEXT,OUTER:PLAINTEXT",
        "inter.broker.listener.name": "INNER",
    }
    lab = Lab(config=settings).boot()

    lab.feed(events.Opened(7, ("127.0.0.1", 40_000), ("127.0.0.2", 9092), listener="OUTER"))

    assert lab.node.broker.address_for(lab.node.broker.sessions[7]) == ("127.0.0.2", 9092)
