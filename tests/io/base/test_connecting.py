"""Connections to a host name that has several addresses."""

import socket
from contextlib import ExitStack

import pytest

from odradek.io.base.connecting import connect
from odradek.io.client import Client
from odradek.io.testing import held_port
from tests.support.patches import patch_for_own_threads


@pytest.fixture
def stack():
    with ExitStack() as opened:
        yield opened


@pytest.fixture
def silent(stack):
    """An address that drops packets, because the queue of its listener is full."""
    address = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0)).getsockname()
    for _ in range(300):
        try:
            stack.enter_context(socket.create_connection(address, 0.1))
        except TimeoutError:
            return address
    pytest.skip("this system does not drop connections beyond the backlog")


@pytest.fixture
def refusing(stack):
    return stack.enter_context(held_port()).getsockname()


@pytest.fixture
def resolve(monkeypatch):
    """`resolve(*addresses)` gives these addresses to the name `kafka`."""
    original = socket.getaddrinfo

    def set_addresses(*addresses):
        def getaddrinfo(host, *arguments, **options):
            entries = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", address) for address in addresses]
            return entries if host == "kafka" else original(host, *arguments, **options)

        patch_for_own_threads(monkeypatch, socket, "getaddrinfo", getaddrinfo)

    return set_addresses


@pytest.mark.parametrize("timeout_s", [0.3, 600])
def test_silent_and_refusing_addresses_leave_time_for_the_last_one(stack, resolve, silent, refusing, timeout_s):
    working = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()
    resolve(silent, refusing, silent, silent, working)

    with connect(("kafka", 9092), timeout_s) as sock:
        assert (sock.getpeername(), sock.gettimeout()) == (working, timeout_s)


def test_a_first_address_that_works_is_the_only_one_that_gets_a_connection(stack, resolve):
    first, second = (stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2))
    resolve(first.getsockname(), second.getsockname())
    second.setblocking(False)

    with connect(("kafka", 9092), 30), pytest.raises(BlockingIOError):
        second.accept()


def test_a_name_without_a_working_address_is_refused_or_times_out(resolve, silent, refusing):
    resolve(refusing, refusing)
    with pytest.raises(ConnectionRefusedError):
        connect(("kafka", 9092), 30)

    resolve(silent, refusing)
    with pytest.raises(TimeoutError):
        connect(("kafka", 9092), 0.2)


def test_the_client_reaches_a_broker_whose_first_address_is_silent(resolve, silent, cli_broker):
    resolve(silent, (cli_broker.host, cli_broker.port))

    with Client("kafka:9092", deadline_s=9) as client:
        assert client.nodes()
