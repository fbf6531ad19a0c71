"""Silent clients do not make nodes wait for their TLS handshakes, and end early only if their slots are needed."""

import socket
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from odradek.core.limits import Limits
from odradek.core.types import MS
from odradek.io.base.system import system
from odradek.io.broker.network.tls.handshakes import Handshakes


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


@pytest.fixture
def silent_client():
    """Return the handshakes of a node, of which a silent client has begun one at the time 0."""
    with ExitStack() as stack:
        poller = stack.enter_context(closing(system.poller()))
        handshakes = stack.enter_context(closing(Handshakes(poller, Limits(), list, print, {})))
        assert handshakes.make_way("CLIENTS", 0)
        sock, _ = map(stack.enter_context, socket.socketpair())
        conn = SimpleNamespace(id=1, sock=sock, peer=("127.0.0.1", 1))
        handshakes.begin(conn, "CLIENTS", None, lambda result, now: None, 0)
        yield handshakes


def test_a_slow_handshake_ends_like_an_idle_connection(silent_client):
    assert silent_client.deadline == Limits().idle_ms_max * MS
    silent_client.expire(silent_client.deadline - 1)
    assert silent_client.by_fd
    silent_client.expire(silent_client.deadline)
    assert not silent_client.by_fd


def test_only_an_overdue_handshake_gives_up_its_descriptor(silent_client):
    overdue_at = Limits().dial_ms_max * MS
    assert not silent_client.end_overdue(None, overdue_at - 1)
    assert not silent_client.end_overdue("127.0.0.2", overdue_at)
    assert silent_client.end_overdue("127.0.0.1", overdue_at)
    assert not silent_client.by_fd
