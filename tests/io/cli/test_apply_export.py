"""`odradek apply` exports and compares schemas and subscriptions to client metrics, and says what it has left out."""

import json
from contextlib import contextmanager

import pytest
import yaml

from odradek.io.client import Client
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker, held_port
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.source import AVRO, PROTOBUF, Reference, Source

MATCHES = ["The cluster matches the file."]


@contextmanager
def new_cluster(odradek):
    """Yield a function that runs the command against a new node and its registry, and a client of that registry."""
    with Broker() as broker, SchemaRegistry(lambda: Client(broker.bootstrap_servers)) as registry:

        def apply(*options, text=None, url=registry.url):
            named = [f"--registry={url}"] if url else []
            files = [] if text is None else ["-"]
            return odradek(
                "apply", *files, *options, *named, "-b", broker.bootstrap_servers, stdin=(text or "").encode()
            )

        yield apply, RegistryClient(registry.url)


@pytest.fixture
def cluster(odradek):
    with new_cluster(odradek) as both:
        yield both


def record(name, *references, **fields):
    schema = {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}
    return Source(AVRO, json.dumps(schema), references)


def contents(registry):
    """Describe a registry without its ids and numbers: a reference becomes the text of the version that it names."""

    def described(subject, number):
        source = registry.version(subject, number).source
        context = subject[: subject.rfind(":") + 1]
        used = [described(context + other.removeprefix(context), version) for _, other, version in source.references]
        return source.kind, source.text, used

    return registry.level(None), {
        subject: (registry.level(subject), [described(subject, number) for number in registry.versions(subject)])
        for subject in registry.subjects()
    }


def fill(registry):
    """Give a registry a deleted version, references against the alphabet, and a history that breaks its own level."""
    registry.set_level(None, "NONE")
    for kind in ("int", "string", "boolean"):
        registry.register("price", record("Price", amount=kind))
    registry.delete("price", 1)
    registry.register("order", record("Order", Reference("Price", "price", 2), price="Price"))
    registry.register("proto", Source(PROTOBUF, 'syntax = "proto3";\nmessage A {\n  string a = 1;\n}\n'))
    registry.register(":.staging:z", record("Z", a="int"))
    registry.register(":.staging:a", record("A", Reference("Z", "z", 1), z="Z"))
    registry.register("grown", record("Grown", a="int"))
    registry.register("grown", record("Grown", a="long"))
    registry.set_level("grown", "BACKWARD")
    registry.set_level("price", "FULL_TRANSITIVE")
    registry.set_level(None, "FORWARD")


def test_only_a_level_of_none_is_announced_as_the_end_of_a_protection(cluster):
    apply, _ = cluster

    checked, unchecked = (
        apply("--execute", text=f"schemas: [{{subject: price, compatibility: {level}}}]") for level in ("FULL", "NONE")
    )

    assert (checked.code, checked.err) == (0, "")
    assert "consumers cannot read" in unchecked.err


def test_an_export_gives_an_empty_registry_the_same_schemas_and_levels(cluster, odradek):
    apply, registry = cluster
    fill(registry)

    exported = apply("--export").out

    assert apply("--strict", text=exported).lines == MATCHES
    unchecked = [
        entry["subject"] for entry in yaml.safe_load(exported)["schemas"] if entry.get("compatibility") == "NONE"
    ]
    assert unchecked == ["price"]
    with new_cluster(odradek) as (apply_to_copy, copy):
        preview = apply_to_copy("--json", text=exported)
        execution = apply_to_copy("--json", "--execute", text=exported)
        assert (preview.code, execution.code) == (3, 0), preview.err + execution.err
        assert [row | {"result": "changed"} for row in preview.objects] == execution.objects
        assert "consumers cannot read" not in execution.err
        assert contents(copy) == contents(registry)
        assert apply_to_copy("--strict", text=exported).lines == MATCHES


def test_undeclared_subjects_later_versions_and_levels_are_drift_and_are_never_pruned(cluster):
    apply, registry = cluster
    for kind in ("int", "long", "double"):
        registry.register("shop.a", record("A", a=kind))
    registry.register("other", record("B"))
    registry.set_level("shop.a", "NONE")
    text = json.dumps({"schemas": [{"subject": "shop.a", "schema": record("A", a="long").text}]})
    before = contents(registry)

    def undeclared(text):
        outcome = apply("--strict", "--prune", "--execute", "--json", text=text)
        assert outcome.code == 3, outcome.err
        return {(row["resource"], row["current"]) for row in outcome.objects}

    in_scope = {("subject shop.a", "3"), ("subject shop.a", "NONE")}
    assert undeclared(text) == in_scope | {("subject other", "registered")}
    assert undeclared(f"scope: {{topics: [shop.]}}\n---\n{text}") == in_scope
    latest = json.dumps({"schemas": [{"subject": "shop.a", "schema": record("A", a="double").text}]})
    assert apply(text=latest).lines[-1].endswith("versions of subjects that are older than the declared ones.")
    assert contents(registry) == before


def test_a_read_only_subject_fails_the_preview_and_stays_unchanged(cluster):
    apply, registry = cluster
    registry.register("a", record("A", a="int"))
    registry.ask(dict, "PUT", "/mode/a", {"mode": "READONLY"})
    text = json.dumps({"schemas": [{"subject": "a", "schema": record("A", a="long").text}]})
    before = contents(registry)

    for result in (apply(text=text), apply("--execute", text=text)):
        assert result.code == 1
        assert "its mode is READONLY" in result.err
    assert contents(registry) == before


def test_schemas_that_were_not_read_are_named(cluster):
    apply, registry = cluster
    registry.register("a", record("A"))
    text = "topics: [{name: orders}]"

    assert apply("--execute", text=text, url=None).lines[-1].endswith("Not compared: schemas, which need --registry.")
    assert apply("--export", url=None).lines[0] == "# Missing from this export: schemas, which need --registry."
    with held_port() as held:
        url = f"http://127.0.0.1:{held.getsockname()[1]}"
        export = apply("--export", url=url)
        assert (export.code, export.lines[0]) == (1, "# Missing from this export: schemas.")
        assert [apply(*options, text=text, url=url).code for options in ([], ["--strict"])] == [0, 1]


def test_a_subscription_to_client_metrics_is_created_exported_and_pruned(cluster):
    apply, _ = cluster
    subscription = {"name": "shop", "config": {"interval.ms": "10s", "match": "client_id=shop-.*", "metrics": "*"}}
    other = "topics: [{name: orders}]"

    assert apply("--execute", text=json.dumps({"client_metrics": [subscription]})).code == 0
    assert yaml.safe_load(apply("--export").out)["client_metrics"] == [subscription]
    assert apply("--strict", text=json.dumps({"client_metrics": "shop", "configs": subscription["config"]})).code == 0
    assert apply("--prune", "--execute", text=f'scope: {{clients: ["*"]}}\n{other}').code == 0
    assert apply("--strict", text=other).code == 3
    assert apply("--prune", "--execute", text=other).code == 0
    assert apply("--strict", text=other).lines == MATCHES
