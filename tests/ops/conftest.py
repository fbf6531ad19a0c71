"""The fixtures of the command line, for tests that are too heavy to run twice, as those in `tests/io` do."""

import runpy
import sys
from pathlib import Path
from uuid import uuid4

import pytest
from confluent_kafka import Producer

from odradek.io.client import Client

TESTS = Path(__file__).parents[1]
sys.path.append(str(TESTS / "metrics"))

_SHARED = runpy.run_path(str(TESTS / "io" / "cli" / "conftest.py"))
globals().update({name: _SHARED[name] for name in ("odradek", "cli_broker", "at_broker", "spawned")})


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
