"""`odradek erase` decodes with a real schema registry. `tests/io/tools/test_erase.py` has its other tests."""

import json

from confluent_kafka import Producer

from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.source import Source
from tests.support.waiting import BOUND_S

CUSTOMER = {"type": "record", "name": "Customer", "fields": [{"name": "email", "type": "string"}]}


def test_keys_and_values_with_schemas_match_only_with_their_registry(odradek, at_broker, name):
    odradek.ok("topic", "create", name, "-p", 1)
    with SchemaRegistry(lambda: Client(at_broker.bootstrap_servers)) as registry:
        register = RegistryClient(registry.url).register
        key = b"\0" + register(f"{name}-key", Source("AVRO", '"string"')).to_bytes(4)
        value = b"\0" + register(f"{name}-value", Source("AVRO", json.dumps(CUSTOMER))).to_bytes(4)
        producer = Producer({"bootstrap.servers": at_broker.bootstrap_servers})
        for text in (b"\x0aalice", b"\x06bob", b"\x0acarol"):
            producer.produce(name, value + text, key + text)
        assert producer.flush(BOUND_S) == 0

        for choice in (["--key", "alice"], ["--where", "email = 'carol'"]):
            assert "3 records did not decode" in odradek("erase", name, *choice).err
        for choice in (["--key", "alice"], ["--where", "email = 'carol'"]):
            odradek.ok("erase", name, *choice, "--registry", registry.url, "--execute")

    assert odradek.ok("consume", name, "-e", "-f", "%o\n").out == "1\n"
