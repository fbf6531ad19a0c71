"""Connections that the node dials."""

import socket
import threading
from contextlib import closing, contextmanager, suppress

import pytest

from odradek.core import events as ev
from odradek.io.base.binding import bind
from odradek.io.broker.network import dialling
from tests.support.waiting import BOUND_S

MIB = 1 << 20
KINDS = (ev.Opened, ev.Closed, ev.Received)


class Dialled:
    """A hub whose node was told to dial, and what became of it."""

    def __init__(self, serve, host="127.0.0.1", port=0, **limits):
        self.hub = serve(**limits)
        self.client = self.hub.client()
        self.client.send(f"dial    {host} {port}".encode())

    def seen(self, *kinds):
        """Events of connections that the node dialled."""
        events = self.hub.inside(lambda: list(self.hub.node.seen))
        return [event for event in events if isinstance(event, kinds or KINDS) and event.conn < 0]

    def wait(self, *kinds):
        """The first event of these kinds, once it is there."""
        for _ in range(100_000):
            assert self.client.request("echo") is not None
            found = self.seen(*kinds)
            if found:
                return found[0]
        raise AssertionError("it never came")


@contextmanager
def listening(host="127.0.0.1"):
    with closing(bind(host, 0)) as sock:
        sock.setblocking(True)
        sock.settimeout(BOUND_S)
        yield sock, sock.getsockname()[1]


@contextmanager
def deaf():
    """A port that does not answer: its accept queue is full, so the kernel drops new connection attempts."""
    with closing(socket.socket()) as sock:
        sock.bind(("127.0.0.1", 0))
        sock.listen(0)
        knocking = []
        for _ in range(3):
            knocker = socket.socket()
            knocker.setblocking(False)
            knocker.connect_ex(sock.getsockname())
            knocking.append(knocker)
        yield sock.getsockname()[1]
        for knocker in knocking:
            knocker.close()


def refusing():
    """A port without a listener."""
    with listening() as (_, port):
        return port


def exactly(sock, size):
    data = bytearray()
    while len(data) < size:
        more = sock.recv(min(size - len(data), MIB))
        assert more
        data += more
    return bytes(data)


def has_ipv6():
    with suppress(OSError), closing(bind("::1", 0)):
        return True
    return False


@pytest.mark.parametrize(
    ("host", "at"),
    [
        ("127.0.0.1", "127.0.0.1"),
        ("localhost", "127.0.0.1"),
        pytest.param("::1", "::1", marks=pytest.mark.skipif(not has_ipv6(), reason="no IPv6 here")),
    ],
)
def test_a_node_is_reached_by_address_and_by_name_and_both_ends_are_told(serve, host, at):
    with listening(at) as (listener, port):
        dialled = Dialled(serve, host, port)
        sock, peer = listener.accept()
        with sock:
            assert dialled.wait(ev.Opened) == ev.Opened(-1, (at, port), peer[:2])


def test_frames_go_both_ways_and_the_end_is_told_once(serve):
    with listening() as (listener, port):
        dialled = Dialled(serve, port=port)
        sock, _ = listener.accept()
        dialled.wait(ev.Opened)
        dialled.client.send(b"say     hello")
        assert exactly(sock, 9) == b"\0\0\0\5hello"
        sock.sendall(b"\0\0\0\4four" + b"\0\0\0\7welcome")
        dialled.wait(ev.Received)
        sock.close()
        dialled.wait(ev.Closed)
    assert [bytes(event.frame) for event in dialled.seen(ev.Received)] == [b"four", b"welcome"]
    assert len(dialled.seen(ev.Closed)) == 1


def test_a_refused_dial_is_closed_without_having_been_open(serve):
    dialled = Dialled(serve, port=refusing())
    dialled.wait(ev.Closed)
    assert dialled.seen() == [ev.Closed(-1, was_refused=True)]


@pytest.mark.parametrize(("host", "port"), [("127.0.0.1", 0), ("127.0.0.1", 70_000), ("127.0.0.1", -1), ("a" * 70, 1)])
def test_an_address_that_is_invalid_fails_without_a_refusal(serve, host, port):
    dialled = Dialled(serve, host, port)
    dialled.wait(ev.Closed)
    assert dialled.seen() == [ev.Closed(-1)]


def test_a_node_that_does_not_answer_is_given_up_in_time(serve):
    with deaf() as port:
        dialled = Dialled(serve, port=port, dial_ms_max=200)
        dialled.wait(ev.Closed)
    assert dialled.seen() == [ev.Closed(-1)]
    assert any(fields.get("why") == "no answer in time" for _, fields in dialled.hub.notes)


@pytest.fixture
def names(monkeypatch):
    """Let `names(function)` say what a host name stands for."""
    known = socket.getaddrinfo

    def install(look_up):
        def asked(host, port, type=0, flags=0):
            return known(host, port, type=type, flags=flags) if flags else look_up(host, port)

        monkeypatch.setattr(dialling.socket, "getaddrinfo", asked)

    return install


def test_every_address_of_a_name_is_tried_and_none_may_take_all_the_time(serve, names):
    with listening() as (listener, port), deaf() as silent:
        ports = (silent, refusing(), port)
        names(lambda host, _: [(socket.AF_INET, 0, 0, "", ("127.0.0.1", listening_port)) for listening_port in ports])
        dialled = Dialled(serve, "somewhere", 1, dial_ms_max=900)
        assert dialled.wait(ev.Opened, ev.Closed).peer == ("127.0.0.1", port)
        listener.accept()[0].close()


def test_while_a_name_is_looked_up_others_are_served_and_in_the_end_it_is_given_up(serve, names):
    found = threading.Event()
    names(lambda host, port: found.wait(60) and [])
    try:
        dialled = Dialled(serve, "somewhere", 1, dial_ms_max=300)
        dialled.wait(ev.Closed)
        assert dialled.seen() == [ev.Closed(-1)]
    finally:
        found.set()


def test_an_unknown_name_fails_without_a_refusal(serve, names):
    def unknown(host, port):
        raise socket.gaierror(socket.EAI_NONAME, "unknown")

    names(unknown)
    dialled = Dialled(serve, "somewhere", 1)
    dialled.wait(ev.Closed)
    assert dialled.seen() == [ev.Closed(-1)]


def test_a_dial_that_the_node_gives_up_ends_once(serve):
    with deaf() as port:
        dialled = Dialled(serve, port=port)
        dialled.client.send(b"hang up ")
        dialled.wait(ev.Closed)
        dialler = dialled.hub.hub.net.dialler
        assert dialled.hub.inside(lambda: (dict(dialler.by_fd), dialler.deadline)) == ({}, None)
    assert dialled.seen() == [ev.Closed(-1)]


def test_a_hub_that_ends_while_it_dials_leaves_nothing_behind(serve, names):
    found = threading.Event()
    names(lambda host, port: found.wait(60) and [])
    with deaf() as port:
        dialled = Dialled(serve, port=port)
        dialled.client.send(b"dial    somewhere 1")
        dialled.client.request("echo")
        assert dialled.hub.stop() == ""
        assert not dialled.hub.hub.net.dialler.attempts
    found.set()


def test_connections_that_the_node_dialled_are_not_counted_and_may_be_silent(serve):
    with listening() as (listener, port):
        dialled = Dialled(serve, port=port, connections_max=2, partial_grace_ms=100)
        sock, _ = listener.accept()
        dialled.wait(ev.Opened)
        sock.sendall(b"\0\0")
        slow = dialled.hub.client()
        slow.sock.sendall(b"\0\0")
        assert slow.answer() is None
        assert dialled.hub.client().request("echo") is not None
        assert dialled.seen(ev.Closed) == []
        sock.close()


def test_an_answer_may_be_larger_than_a_request_but_not_without_bound(serve):
    with listening() as (listener, port):
        dialled = Dialled(serve, port=port, frame_bytes_max=1000, answer_bytes_max=MIB)
        sock, _ = listener.accept()
        sock.sendall(MIB.to_bytes(4, "big") + bytes(MIB))
        assert len(dialled.wait(ev.Received).frame) == MIB
        sock.sendall((MIB + MIB // 8 + 1).to_bytes(4, "big"))
        dialled.wait(ev.Closed)


def test_a_node_that_has_much_to_say_listens_meanwhile(serve):
    """Two nodes that each wait until the other has read would wait for ever."""
    with listening() as (listener, port):
        dialled = Dialled(serve, port=port)
        sock, _ = listener.accept()
        dialled.wait(ev.Opened)
        dialled.client.send(b"say     " + bytes(20 * MIB))
        sock.sendall((10 * MIB).to_bytes(4, "big") + bytes(10 * MIB))
        assert len(dialled.wait(ev.Received).frame) == 10 * MIB
        assert exactly(sock, 20 * MIB + 4)[:4] == (20 * MIB).to_bytes(4, "big")


def test_a_socket_that_met_itself_is_not_connected():
    with closing(socket.socket()) as sock:
        sock.bind(("127.0.0.1", 0))
        sock.connect(sock.getsockname())
        with pytest.raises(ConnectionRefusedError, match="connected to itself"):
            dialling._peer(sock)


def test_the_last_address_is_used_while_the_resolver_fails_but_its_refusal_proves_nothing(serve, names):
    def fail(host, port):
        raise socket.gaierror(socket.EAI_AGAIN, "the resolver fails")

    def dial_again(port):
        dialled.hub.inside(dialled.hub.node.seen.clear)
        dialled.client.send(f"dial    somewhere {port}".encode())
        return dialled.wait(ev.Opened, ev.Closed)

    names(lambda host, port: [(socket.AF_INET, 0, 0, "", ("127.0.0.1", port))])
    dialled = Dialled(serve, "somewhere", refusing())
    assert dialled.wait(ev.Closed).was_refused

    names(fail)
    assert dial_again(refusing()) == ev.Closed(-2, was_refused=False)
    with listening() as (_, port):
        assert dial_again(port).peer == ("127.0.0.1", port)
    assert sum("DNS" in text for text, _ in dialled.hub.notes) == 1


def test_a_refusal_proves_nothing_if_another_address_of_the_name_is_silent(serve, names):
    with deaf() as silent:
        ports = (silent, refusing())
        names(lambda host, _: [(socket.AF_INET, 0, 0, "", ("127.0.0.1", port)) for port in ports])

        assert not Dialled(serve, "somewhere", 1, dial_ms_max=400).wait(ev.Closed).was_refused


def test_accepted_and_dialled_sockets_have_tcp_keepalive(serve):
    with listening() as (_, port):
        dialled = Dialled(serve, port=port)
        dialled.wait(ev.Opened)
        sockets = [conn.sock for conn in dialled.hub.hub.net.by_id.values()]

        assert [bool(sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)) for sock in sockets] == [True, True]
