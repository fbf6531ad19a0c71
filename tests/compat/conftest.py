"""Fixtures of the compatibility scenarios: a fresh broker process per test, and workers that never outlive it.

A test that takes `client` runs once per client; `needs_verbs` keeps a test to the clients that offer those calls.
With a client that is not a Python library it is an extended test.  A client that is absent here skips with the reason;
under CI=true it fails.
"""

from collections.abc import Iterable
from contextlib import closing

import pytest

from odradek.io.testing import Broker
from tests.compat.harness import ALL_CLIENTS, CLIENTS, REFERENCE, Client, Worker, Workers, why_absent
from tests.support.peers import unavailable

PYTHON_MODULES = ("confluent_kafka", "kafka", "aiokafka")


def pytest_generate_tests(metafunc):
    wanted = metafunc.fixturenames
    needed = getattr(metafunc.function, "needs_verbs", ())
    able = [client for client in ALL_CLIENTS if not client.cannot_do & set(needed)]
    able = [client for client in able if client.name not in getattr(metafunc.function, "not_with", ())]
    if "client" in wanted:
        is_slow = getattr(metafunc.function, "is_slow", False)
        cases = []
        for client in able:
            marks = [pytest.mark.extended] if is_slow and client != REFERENCE else marks_of(client.name)
            cases.append(pytest.param(client, id=client.name, marks=marks))
        metafunc.parametrize("client", cases)


def slow(test):
    """Mark a test that takes seconds for each client.  It is a standard test only with the reference client."""
    test.is_slow = True
    return test


def marks_of(*libraries: str) -> list[pytest.MarkDecorator]:
    """The marks of a test with these clients.  It is an extended test unless all of them are Python libraries."""
    in_python = all(CLIENTS[library].needs in PYTHON_MODULES for library in libraries)
    return [] if in_python else [pytest.mark.extended]


def each_library(libraries: Iterable[str]) -> pytest.MarkDecorator:
    """Run a test once for each of these clients, with its name as the argument `library`."""
    return pytest.mark.parametrize("library", [pytest.param(name, marks=marks_of(name)) for name in libraries])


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
