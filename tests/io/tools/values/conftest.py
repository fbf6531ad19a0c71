"""A topic, a broker and a registry for the tests of keys and values."""

import json
from decimal import Decimal

import pytest

from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from tests.io.web.console.console_scene import record, register, topic, write


@pytest.fixture(scope="module")
def values_registry(cli_broker):
    """The URL of a registry on the broker of the commands."""
    with SchemaRegistry(lambda: Client(cli_broker.bootstrap_servers)) as running:
        yield running.url


@pytest.fixture
def scene(odradek, client, name, values_registry, monkeypatch):
    """A new topic, with commands that find the broker and the registry."""
    monkeypatch.setenv("ODRADEK_REGISTRY", values_registry)
    topic(client, name)
    return Scene(odradek, client, name, values_registry)


class Scene:
    def __init__(self, odradek, client, name, registry):
        self.odradek = odradek
        self.client = client
        self.topic = name
        self.registry = registry

    def register(self, schema, kind="AVRO", subject=None):
        """The prefix of data with this schema."""
        return register(self.registry, subject or f"{self.topic}-value", schema, kind)

    def write(self, *values, key=None, headers=()):
        """A value that is not bytes is written as JSON."""
        blobs = [value if isinstance(value, bytes | None) else json.dumps(value).encode() for value in values]
        write(self.client, self.topic, [record(blob, key, headers) for blob in blobs])

    def sql(self, query, *options):
        """Run a query in which TOPIC stands for the topic."""
        return self.odradek("sql", query.replace("TOPIC", self.topic), "-o", "json", *options)

    def rows(self, query, *options):
        """The rows of a query that succeeds, as tuples."""
        result = self.sql(query, *options)
        assert result.code == 0, result.err
        return [tuple(json.loads(line, parse_float=Decimal).values()) for line in result.lines]
