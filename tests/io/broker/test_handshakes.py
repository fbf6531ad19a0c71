"""Silent clients do not make nodes wait for their TLS handshakes."""

import socket
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from odradek.core.limits import Limits
from odradek.io.base.system import system
from odradek.io.broker.tls.handshakes import Handshakes


@pytest.mark.parametrize(("listener", "accepted", "kept"), [("SHARED", 10, [6, 7, 8, 9]), ("CLIENTS", 2, [0, 1])])
def test_silent_clients_displace_each_other_only_where_nodes_connect(listener, accepted, kept):
    with ExitStack() as stack:
        poller = stack.enter_context(closing(system.poller()))
        limits = Limits(handshakes_max=2, reserved_connections=4)
        handshakes = stack.enter_context(closing(Handshakes(poller, limits, list, print, {})))
        handshakes.expect_nodes(["SHARED"])
        count = 0
        while count < 10 and handshakes.make_way(listener, 0):
            sock, _ = map(stack.enter_context, socket.socketpair())
            conn = SimpleNamespace(id=count, sock=sock, peer=("127.0.0.1", 1))
            handshakes.begin(conn, listener, None, lambda result, now: None, 0)
            count += 1

        assert count == accepted
        assert [handshake.conn for handshake in handshakes.by_fd.values()] == kept
