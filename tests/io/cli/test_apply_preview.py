"""The preview of `odradek apply` predicts what `--execute` does, for drawn files and clusters.

The evidence comes from outside the plan: the cluster is read with other commands before and after each run.
"""

import json
from random import Random

import pytest

from odradek.io.client import Client
from odradek.io.client.admin.configs import BROKER, GROUP, TOPIC, describe_configs
from odradek.io.registry.service import SchemaRegistry
from odradek.io.testing import Broker
from odradek.io.web.registry.client import RegistryClient
from tests.support.applying import AUTHORIZER

ROUNDS = 8
TOPICS = ("a.x", "a_x", "a.y", "a.z", "b.x", "forbidden")
GROUPS = ("a.g", "b.g")
USERS = ("a-1", "a-2", "b-1")
TOPIC_SETTINGS = {
    "retention.ms": ("1h", "7d", "30d", -1),
    "retention.bytes": ("10GB", -1),
    "cleanup.policy": ("compact", "delete"),
    "max.message.bytes": (1000, "1MiB"),
    "deletion.protection": (True, False),
}
FIELDS = {
    "plain": {"name": "a", "type": "long"},
    "optional": {"name": "b", "type": "string", "default": ""},
    "breaking": {"name": "c", "type": "string"},
    "misspelt": {"name": "d", "type": "strng"},
}
CONSENTS = ("--allow-shorter-retention", "--allow-fewer-replicas")


def some(rng, choices):
    return rng.sample(list(choices), rng.randint(0, len(choices)))


def drawn_topic(rng, name, is_careless):
    config = {key: rng.choice(TOPIC_SETTINGS[key]) for key in rng.sample(list(TOPIC_SETTINGS), rng.randint(0, 2))}
    topic = {"name": name, "config": config}
    if is_careless and rng.random() < 0.3:
        topic |= rng.choice(({"replicas": 2}, {"partitions": 1}, {"partitions": 5}, {"config": {"segment.ms": "6M"}}))
    elif rng.random() < 0.3:
        topic["partitions"] = rng.choice((2, 3)) if is_careless else 3
    return topic


def drawn_schemas(rng, directory, prefix, is_careless):
    """A part, and a whole that refers to it. A subject may be declared twice."""
    schemas = []
    for number, name in enumerate(sorted(rng.choices(("part", "whole"), k=rng.randint(0, 3) * is_careless))):
        fields = [FIELDS["plain"], *(FIELDS[kind] for kind in rng.sample(list(FIELDS)[1:], rng.randint(0, 1)))]
        schema = {"subject": f"{prefix}-{name}", "file": f"{number}.avsc"}
        if name == "whole":
            fields.append({"name": "part", "type": "part"})
            schema["references"] = [f"part={prefix}-part"]
        if rng.random() < 0.4:
            schema["compatibility"] = rng.choice(("NONE", "FULL", "BACKWARD_TRANSITIVE"))
        (directory / schema["file"]).write_text(json.dumps({"type": "record", "name": name, "fields": fields}))
        schemas.append(schema)
    return schemas


def drawn_file(rng, directory, prefix):
    """Half of the files have no mistakes, because nothing is pruned beside a mistake."""
    is_careless = rng.random() < 0.5
    names = some(rng, TOPICS if is_careless else ("a.y", "a.z", "b.x"))
    document = {
        "topics": [drawn_topic(rng, name, is_careless) for name in names],
        "brokers": [{"id": "defaults", "config": {"log.retention.ms": rng.choice(("1d", "90d"))}}][: rng.randint(0, 1)],
        "groups": [
            {"name": name, "config": {"share.delivery.count.limit": rng.choice((3, 4, 0 if is_careless else 5))}}
            for name in some(rng, GROUPS)
        ],
        "users": [
            {"name": name, "password": {"env": "PASSWORD"}, "produce": some(rng, ("a.*", "b.x"))}
            | rng.choice(({}, {"mechanisms": ["SCRAM-SHA-512"]}))
            for name in some(rng, USERS)
        ],
        "acls": [{"deny": "User:*", "operations": ["Read"], "topic": name} for name in some(rng, ("a.y", "*"))],
        "quotas": [
            {
                "user": name,
                "quota": {rng.choice(("producer_byte_rate", "consumer_byte_rate")): rng.choice(("1GB", 10**8))},
            }
            for name in some(rng, (*USERS, None))
        ],
        "schemas": drawn_schemas(rng, directory, prefix, is_careless),
        "records": [],
    }
    if rng.random() < 0.6:
        document["scope"] = {"topics": ["a."], "users": ["a-"], "groups": ["a."]}
    (directory / "file").write_text(json.dumps(document, indent=1))
    return directory / "file"


def drawn_options(rng):
    pruning = rng.choice(
        ([], ["--prune"], ["--prune", "--allow-topic-deletion"], ["--prune", "--allow-topic-deletion"])
    )
    return [*pruning, *(option for option in CONSENTS if rng.random() < 0.7)]


def observed(client, registry):
    """Return a value for each resource, under the name that the output of `apply` gives it."""
    topics = {name: topic for name, topic in client.metadata().topics.items() if not name.startswith("_")}
    state = {f"topic {name}": [len(topic.partitions)] for name, topic in topics.items()}
    for noun, kind, names in (("topic", TOPIC, topics), ("group", GROUP, GROUPS), ("broker", BROKER, [""])):
        for name, entries in describe_configs(client, kind, names).items():
            own = [(entry.name, entry.value) for entry in entries if entry.own]
            state.setdefault(f"{noun} {name or 'defaults'}", []).extend(own)
    state |= {f"user {name}": mechanisms for name, mechanisms in client.list_users().items()}
    state |= {f"quota of user {entity[0][1] or '<default>'}": values for entity, values in client.list_quotas().items()}
    for acl in client.list_acls():
        state.setdefault(f"ACL of {acl.principal}", []).append(acl)
    for subject in registry.subjects():
        state[f"subject {subject}"] = registry.versions(subject)
    return state


def rows_with(outcome, *results):
    return [{**row, "result": None} for row in outcome.objects if row["result"] in results]


@pytest.fixture(scope="module")
def servers():
    config = AUTHORIZER | {"topic.policy.name.pattern": "[ab].*", "limits.partitions": "10"}
    config["offsets.topic.num.partitions"] = "1"
    with Broker(config=config) as broker, SchemaRegistry(lambda: Client(broker.bootstrap_servers)) as registry:
        yield broker, registry


@pytest.mark.parametrize("seed", range(5))
def test_execute_does_what_the_preview_shows_and_nothing_else(seed, servers, odradek, tmp_path, monkeypatch):
    """Each round begins with the cluster that the earlier files have left."""
    broker, service = servers
    monkeypatch.setenv("PASSWORD", "tea")
    rng = Random(seed)
    registry = RegistryClient(service.url)
    changes = 0
    with Client(broker.bootstrap_servers) as client:
        for _ in range(ROUNDS):
            command = ["apply", drawn_file(rng, tmp_path, f"s{seed}"), "--json", *drawn_options(rng)]
            command += ["-b", broker.bootstrap_servers, "--registry", service.url]
            before = observed(client, registry)

            preview = odradek(*command)
            assert observed(client, registry) == before
            executed = odradek(*command, "--execute")
            after = observed(client, registry)

            reverted = rows_with(executed, "differs")
            assert reverted == [row for row in rows_with(preview, "differs") if row["property"] == "latest version"]
            pending = [row for row in rows_with(preview, "differs", "unknown") if row not in reverted]
            lacks_flag = any("needs" in row for row in pending)
            assert rows_with(executed, "changed") == [row for row in pending if "needs" not in row], executed.err
            assert executed.code == (1 if preview.code == 1 or lacks_flag else 3 if reverted else 0), executed.err
            assert rows_with(executed, "undeclared", "kept") == rows_with(preview, "undeclared", "kept")
            check_effects(rows_with(executed, "changed"), before, after)
            changes += len(rows_with(executed, "changed"))

    assert changes > ROUNDS


def check_effects(changed, before, after):
    """Only the resources of the changed rows are different, and each irreversible change has said so."""
    different = {name for name in before.keys() | after.keys() if before.get(name) != after.get(name)}
    is_visible = [row for row in changed if row["property"] != "compatibility" and row["current"] != row["declared"]]
    assert different == {row["resource"] for row in is_visible}
    for row in changed:
        removes_user = row["resource"].startswith("user") and row["declared"] is None
        if removes_user or (row["property"] == "partitions" and row["current"] is not None):
            assert row["consequence"], row
