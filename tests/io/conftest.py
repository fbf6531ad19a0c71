"""Running the command line inside the test's process, with real files for standard input and output."""

import json
import subprocess
import sys
from uuid import uuid4

import pytest
from confluent_kafka import Producer

from odradek.io.client import Client
from odradek.io.main import main
from odradek.io.testing import Broker, Cluster


class Outcome:
    """What a command left behind."""

    def __init__(self, code, out, err):
        self.code = code
        self.bytes = out
        self.err = err.decode()

    @property
    def out(self):
        return self.bytes.decode()

    @property
    def lines(self):
        return self.out.splitlines()

    @property
    def objects(self):
        return [json.loads(line) for line in self.lines]


@pytest.fixture
def odradek(monkeypatch, capfdbinary, tmp_path):
    """`odradek("topic", "list", stdin=b"…")` runs a command; `odradek.ok` insists on exit code 0."""

    def run(*argv, stdin=b""):
        path = tmp_path / "stdin"
        path.write_bytes(stdin)
        with path.open("rb") as file:
            monkeypatch.setattr(sys, "stdin", type("Stdin", (), {"buffer": file, "isatty": lambda self: False})())
            code = main([str(each) for each in argv])
        sys.stdout.flush()
        return Outcome(code, *capfdbinary.readouterr())

    def ok(*argv, stdin=b""):
        found = run(*argv, stdin=stdin)
        assert found.code == 0, found.err
        return found

    run.ok = ok
    return run


@pytest.fixture(scope="session")
def cli_broker():
    with Broker() as broker:
        yield broker


@pytest.fixture
def at_broker(cli_broker, monkeypatch):
    """The environment names our broker."""
    monkeypatch.setenv("ODRADEK_BROKERS", cli_broker.bootstrap_servers)
    return cli_broker


@pytest.fixture(scope="module")
def cli_cluster():
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def at_cluster(cli_cluster, monkeypatch):
    """The environment names a cluster of three."""
    monkeypatch.setenv("ODRADEK_BROKERS", cli_cluster.bootstrap_servers)
    return cli_cluster


@pytest.fixture
def spawned(at_broker):
    """Start a command as a process of its own; it is gone after the test."""
    processes = []

    def start(*argv, **more):
        command = [sys.executable, "-P", "-m", "odradek.io.main", *argv]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **more)
        processes.append(process)
        return process

    yield start
    for process in processes:
        process.kill()
        process.communicate()


@pytest.fixture
def name():
    """A name for a topic or a group that no other test uses."""
    return f"n{uuid4().hex[:10]}"


@pytest.fixture
def client(at_broker):
    with Client(at_broker.bootstrap_servers) as connected:
        yield connected


@pytest.fixture
def transact(at_broker, name):
    """`transact(b"a", end="abort")` writes to the topic `name` in a transaction; with `end=None` it stays open."""
    producer = Producer({"bootstrap.servers": at_broker.bootstrap_servers, "transactional.id": name})
    producer.init_transactions(60)
    producer.list_topics(name, 60)

    def write(*values, end="commit"):
        producer.begin_transaction()
        for value in values:
            producer.produce(name, value, partition=0)
        assert producer.flush(60) == 0
        if end is not None:
            getattr(producer, f"{end}_transaction")(60)

    yield write
    producer.close()
