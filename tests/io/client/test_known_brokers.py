"""A program keeps working after every broker that its user has named is gone."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from math import inf
from types import SimpleNamespace

import pytest

from odradek.io.cli.records.produce import source_of
from odradek.io.client import Client, TopicPartition, known_brokers
from odradek.io.client.errors import NoBroker, Unreachable
from odradek.io.client.known_brokers import KnownBrokers, sharing_known_brokers
from odradek.io.client.link import addresses
from odradek.io.client.producer import Producer
from odradek.io.testing import Broker, Cluster, held_port
from tests.support.patches import count_calls
from tests.support.waiting import BOUND_S, wait_until

FIRST, SECOND, THIRD, FORWARDED = addresses("first:1,second:1,third:1,forwarded:1")


def move(node):
    """Restart a node with another port. For clients that is the same as its replacement. Returns the new address."""
    node.stop()
    with held_port() as sock:
        old_port, node.port = node.port, sock.getsockname()[1]
    node.config["listeners"] = node.config["listeners"].replace(f":{old_port}", f":{node.port}")
    node.start()
    return addresses(node.bootstrap_servers)[0]


@pytest.fixture(scope="module")
def replaced():
    """Clients that were made before all brokers got new addresses. Only `busy` was used meanwhile."""
    with Cluster() as cluster, ExitStack() as stack:
        first_servers = cluster.bootstrap_servers
        connect = sharing_known_brokers(lambda: stack.enter_context(Client(first_servers)))
        busy, unused, used_once = connect(), connect(), connect()
        used_once.nodes()
        twin = stack.enter_context(busy.twin(inf, busy.patience_s))
        twin_of_one = stack.enter_context(busy.twin(inf, 0, busy.addresses[0]))
        for node in cluster.nodes:
            address = move(node)
            wait_until(lambda address=address: address in busy.nodes().values(), "the new address in the metadata")
        wait_until(lambda: len(busy.nodes()) == len(cluster.nodes), "all brokers in the metadata")
        yield SimpleNamespace(busy=busy, unused=unused, used_once=used_once, twin=twin, twin_of_one=twin_of_one)


def test_a_client_that_was_never_used_reaches_the_new_brokers(replaced):
    assert replaced.unused.nodes()


def test_a_twin_reaches_the_new_brokers(replaced):
    assert replaced.twin.nodes()


def test_a_client_does_not_try_the_former_address_of_a_broker_that_another_has_seen_move(replaced):
    address = replaced.busy.nodes()[1]
    assert replaced.used_once.retry(lambda: replaced.used_once.node(1)).address == address


def test_a_twin_for_one_address_tries_no_other_broker(replaced):
    with pytest.raises(NoBroker):
        replaced.twin_of_one.nodes()


def test_a_wrong_address_is_tried_only_once_also_by_clients_that_share():
    with held_port() as sock:
        connect = sharing_known_brokers(lambda: Client(f"127.0.0.1:{sock.getsockname()[1]}"))
        for client in (connect(), connect()):
            with pytest.raises(NoBroker) as raised:
                client.any()
            assert not raised.value.retriable


def test_the_first_connection_of_a_client_is_retried_if_another_has_reached_the_cluster():
    with Broker() as broker, Client(broker.bootstrap_servers) as first:
        first.nodes()
        broker.stop()
        with pytest.raises(Unreachable) as raised:
            first.twin(inf, 0).any()
    assert raised.value.retriable


def test_live_brokers_are_tried_before_bootstrap_servers_that_are_gone():
    known = KnownBrokers()
    known.update([THIRD, SECOND], responder=THIRD)
    assert known.in_connection_order([FIRST, SECOND, THIRD]) == [SECOND, THIRD, FIRST]


def test_a_forwarded_port_is_tried_before_advertised_addresses_that_never_worked():
    known = KnownBrokers()
    known.update([FIRST], responder=FORWARDED)
    assert known.in_connection_order([FORWARDED, FIRST]) == [FORWARDED, FIRST]


def test_a_response_without_brokers_keeps_the_list():
    known = KnownBrokers()
    known.update([FIRST], responder=FIRST)
    known.update([], responder=FIRST)
    assert known.addresses == (FIRST,)


@pytest.fixture
def client():
    with Broker() as broker, Client(broker.bootstrap_servers) as client:
        client.create_topics(["events"], configs={}).checked()
        yield client


@pytest.mark.parametrize(
    "use",
    [lambda client: client.leaders([TopicPartition("events", 0)]).checked(), lambda client: client.coordinator("g")],
    ids=["leader", "coordinator"],
)
def test_a_client_whose_broker_stays_requests_the_list_again_only_when_it_is_old(client, monkeypatch, use):
    client.retry(lambda: use(client))
    requests = count_calls(monkeypatch, client.known_brokers, "update")
    monkeypatch.setattr(known_brokers, "MAX_AGE_S", inf)
    use(client)
    assert not requests

    monkeypatch.setattr(known_brokers, "MAX_AGE_S", 0)
    use(client)
    assert len(requests) == 1


def test_produce_requests_the_list_again_while_its_input_is_silent(client, monkeypatch):
    monkeypatch.setattr(known_brokers, "MAX_AGE_S", 0)
    requests = count_calls(monkeypatch, client.known_brokers, "update")
    reading, writing = os.pipe()
    with open(reading, "rb") as pipe, ThreadPoolExecutor(1) as pool:
        source = source_of(pipe, client, Producer(client, told=print), bytes)
        lines = pool.submit(lambda: list(source.line_runs()))
        with open(writing, "wb") as late_input:
            wait_until(lambda: requests, "a request for the list of brokers")
            late_input.write(b"late\n")
        assert lines.result(BOUND_S) == [[b"late"]]
