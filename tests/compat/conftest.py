"""Fixtures of the compatibility scenarios: a fresh broker process per test, and workers that never outlive it.

A test that takes `client` runs once per client; `needs_verbs` keeps a test to the clients that offer those calls.
A client that is absent here skips with the reason; under CI=true it fails.
"""

from collections.abc import Iterable
from contextlib import closing

import pytest

from odradek.io.testing import Broker
from tests.compat.harness import ALL_CLIENTS, REFERENCE, Client, Worker, Workers, why_absent
from tests.support.peers import unavailable


def pytest_generate_tests(metafunc):
    run_with_each(ALL_CLIENTS, metafunc)


def run_with_each(clients: Iterable[Client], metafunc: pytest.Metafunc) -> None:
    """Run a test that takes `client` once for each of these clients that offers the calls which it needs."""
    if "client" in metafunc.fixturenames:
        needed = set(getattr(metafunc.function, "needs_verbs", ()))
        excluded = getattr(metafunc.function, "not_with", ())
        able = [client for client in clients if not client.cannot_do & needed and client.name not in excluded]
        metafunc.parametrize("client", able, ids=lambda client: client.name)


def each_library(libraries: Iterable[str]) -> pytest.MarkDecorator:
    """Run a test once for each of these clients, with its name as the argument `library`."""
    return pytest.mark.parametrize("library", list(libraries))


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

    for started_worker in started:
        workers.end(started_worker)


@pytest.fixture
def worker(broker, start_worker):
    """`worker(client)` starts that client against this test's broker."""
    return lambda client: start_worker(client, broker.bootstrap_servers)


@pytest.fixture
def helper(worker):
    """The client that does what the scenario needs done around the one under test."""
    return worker(REFERENCE)
