"""`odradek apply` with a file whose schema is not the latest version of its subject."""

import json
from functools import partial

from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.registry.client import RegistryClient

CENTS = {"name": "cents", "type": "long"}
CURRENCY = {"name": "currency", "type": "string", "default": "USD"}


def entry(name, *fields, **more):
    return {"subject": name, "schema": json.dumps({"type": "record", "name": name, "fields": fields}), **more}


def test_a_reverted_schema_is_drift_and_references_follow_the_file(odradek, tmp_path):
    first, second = entry("Price", CENTS), entry("Price", CENTS, CURRENCY)
    order = entry("Order", {"name": "price", "type": "Price"}, references=["Price=Price"])
    with Broker() as broker, SchemaRegistry(partial(Client, broker.bootstrap_servers)) as registry:

        def apply(*schemas, options=("--execute",)):
            (tmp_path / "schemas.yaml").write_text(json.dumps({"schemas": schemas}))
            target = ("-b", broker.bootstrap_servers, "--registry", registry.url)
            return odradek("apply", tmp_path / "schemas.yaml", *target, *options)

        assert [apply(first, second).code, apply(first, second).code, apply(second).code] == [0, 0, 0]
        assert apply(first, options=()).code == 3
        reverted = apply(order, first)
        assert reverted.code == 3
        assert RegistryClient(registry.url).version("Order").source.references[0].version == 1

        odradek.ok(*reverted.err.split("odradek ")[-1].split(), "--registry", registry.url)
        assert apply(order, first, options=()).code == 0
