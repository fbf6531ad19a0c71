"""Fixtures of the compatibility scenarios: a fresh broker process per test, and workers that never outlive it.

A test that takes `client` runs once per client, one that takes `codec` too once per codec that client has;
`needs_verbs` keeps a test to the clients that offer those calls.  A client that is absent here skips with the reason;
under CI=true it fails.
"""

from contextlib import closing

import pytest

from odradek.io.testing import Broker
from tests.compat.harness import ALL_CLIENTS, REFERENCE, Client, Worker, Workers, why_absent
from tests.support.peers import unavailable

PYTHON_LIBRARIES = ("confluent_kafka", "kafka", "aiokafka")


def pytest_generate_tests(metafunc):
    wanted = metafunc.fixturenames
    needed = getattr(metafunc.function, "needs_verbs", ())
    able = [client for client in ALL_CLIENTS if not client.cannot_do & set(needed)]
    able = [client for client in able if client.name not in getattr(metafunc.function, "not_with", ())]
    if "client" in wanted and "codec" in wanted:
        cases = [case_of(client, codec) for client in able for codec in client.codecs]
        metafunc.parametrize(("client", "codec"), cases)
    elif "client" in wanted:
        metafunc.parametrize("client", [case_of(client) for client in able])


def case_of(client: Client, *more: str):
    """The parameters of a test with this client.  It is an extended test unless the client is a Python library."""
    marks = () if client.needs in PYTHON_LIBRARIES else pytest.mark.extended
    return pytest.param(client, *more, id="-".join((client.name, *more)), marks=marks)


def present(client: Client) -> None:
    if reason := why_absent(client):
        unavailable(reason)


@pytest.fixture(scope="session")
def workers():
    with closing(Workers()) as made:
        yield made


@pytest.fixture
def broker():
    with Broker(log_level="info") as running:
        yield running
        print(running.log())  # shown when the test fails


@pytest.fixture
def start_worker(workers):
    """`start_worker(client, servers)` gives a worker that ends with the test."""
    started = []

    def start(client: Client, servers: str) -> Worker:
        present(client)
        started.append(workers.start(client, servers))
        return started[-1]

    yield start

    for one in started:
        workers.end(one)


@pytest.fixture
def worker(broker, start_worker):
    """`worker(client)` starts that client against this test's broker."""
    return lambda client: start_worker(client, broker.bootstrap_servers)


@pytest.fixture
def helper(worker):
    """The client that does what the scenario needs done around the one under test."""
    return worker(REFERENCE)
