"""The wait for the result of a reassignment, against brokers that lag, hang or are down."""

import socket
from contextlib import contextmanager
from select import select

import pytest

from odradek.core.wire.metadata import (
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from odradek.io.client import Client, TopicPartition, retries
from odradek.io.client.admin import partitions
from odradek.io.client.link import Address
from odradek.io.testing import held_port
from tests.io.client.test_link import answer, peer, ranges
from tests.support.patches import patch_for_own_threads

TARGET = (1, 2)


def metadata(addresses, topics=()):
    brokers = tuple(
        MetadataResponseBroker(node_id=node, host=address.host, port=address.port)
        for node, address in enumerate(addresses, 1)
    )
    return answer(3, 5, MetadataResponse(brokers=brokers, topics=topics))


def state(replicas, isr, live_brokers=3):
    """Return a Metadata response with partition t-0.  The addresses in it are not used."""
    partition = MetadataResponsePartition(partition_index=0, leader_id=1, replica_nodes=replicas, isr_nodes=isr)
    return metadata(
        [Address("127.0.0.1", 0)] * live_brokers, (MetadataResponseTopic(name="t", partitions=(partition,)),)
    )


@contextmanager
def broker(*responses):
    """Yield the address of a broker that sends these Metadata responses, and check that all were requested."""
    with peer(answer(18, 4, ranges((3, 0, 5))), *responses) as (address, requests):
        yield address
    assert len([request for request in requests[1:] if request]) == len(responses)


def await_target(*addresses):
    with broker(metadata(addresses)) as bootstrap, Client(str(bootstrap)) as client:
        partitions.await_replicas(client, {TopicPartition("t", 0): TARGET})


@pytest.mark.parametrize(("replicas", "isr"), [((1, 2, 3), (1, 2, 3)), ((2, 1), TARGET), (TARGET, (1,))])
def test_each_broker_is_polled_until_it_reports_the_target_in_sync(replicas, isr):
    stale = state(replicas, isr)
    complete = state(TARGET, TARGET)

    with broker(complete) as first, broker(stale, stale, complete) as second:
        await_target(first, second)


def test_a_replica_on_a_fenced_broker_is_not_awaited(monkeypatch):
    patch_for_own_threads(monkeypatch, retries, "sleep", lambda _: pytest.fail("the client waits"))

    with broker(state(TARGET, (1,), live_brokers=1)) as first:
        await_target(first)


def test_a_broker_that_is_down_is_passed_over():
    with held_port() as closed, broker(state(TARGET, TARGET)) as second:
        await_target(Address(*closed.getsockname()), second)


def test_a_broker_that_hangs_ends_the_wait_without_an_error(monkeypatch):
    monkeypatch.setattr(partitions, "PROPAGATION_S", 1.0)

    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = Address(*silent.getsockname())
        with Client(str(address)) as client:
            monkeypatch.setattr(client, "nodes", lambda: {1: address, 2: address})
            partitions.await_replicas(client, {TopicPartition("t", 0): TARGET})

        assert select([silent], [], [], 10)[0], "the client has not tried this broker"
