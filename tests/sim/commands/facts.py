"""The state of a cluster and of a directory as *facts*: a flat dict, in which two states are easy to compare."""

from collections.abc import Iterable
from fnmatch import fnmatchcase
from hashlib import sha256
from pathlib import Path

from odradek.core.records.read import Record
from odradek.core.security.acl import Operation, Permission
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import BROKER, TOPIC, describe_configs
from odradek.io.client.admin.groups import list_groups
from odradek.io.client.admin.mirrors import describe_mirrors
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.fetcher import Fetcher

Facts = dict[str, object]
"""For example {"topic orders setting retention.ms": "-1", "group billing orders-0": 7}."""


def cluster_facts(client: Client) -> Facts:
    """Read the topics with their records, and the settings, groups, ACLs and quotas."""
    client.forget()
    cluster = client.metadata()
    topics = {name: topic for name, topic in cluster.topics.items() if not name.startswith("__")}
    states = {TopicPartition(name, state.number): state for name, topic in topics.items() for state in topic.partitions}
    facts: Facts = {}
    for partition, records in read_records(client, states).items():
        subject = f"topic {partition.topic} partition {partition.partition}"
        facts[f"{subject} replicas"] = states[partition].replicas
        facts[f"{subject} records"] = [(record.offset, record.key, record.value, record.headers) for record in records]
    for kind, noun, names in ((TOPIC, "topic", topics), (BROKER, "broker", map(str, cluster.nodes))):
        for name, entries in describe_configs(client, kind, names).items():
            facts |= {f"{noun} {name} setting {entry.name}": entry.value for entry in entries if entry.own}
    for name, mirrored in describe_mirrors(client, partitions=False).items():
        facts[f"topic {name} mirroring"] = mirrored.state
    for group in list_groups(client):
        for partition, offset in client.committed_offsets(group.name).items():
            facts[f"group {group.name} {partition}"] = offset
    for acl in client.list_acls():
        facts[f"acl {acl.name} {acl.principal} {Operation(acl.operation).name} {Permission(acl.permission).name}"] = acl
    for entity, values in client.list_quotas().items():
        facts[f"quota {' '.join(name for _, name in entity)}"] = values
    return facts


def read_records(client: Client, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, list[Record]]:
    records: dict[TopicPartition, list[Record]] = {partition: [] for partition in partitions}
    ends = offsets_at(client, dict.fromkeys(records, LATEST))
    fetcher = Fetcher(client, offsets_at(client, dict.fromkeys(records, EARLIEST)), wait_ms=10)
    while any(fetcher.positions[partition] < end for partition, end in ends.items()):
        for chunk in fetcher.poll():
            records[chunk.place] += chunk.records
    return records


def file_facts(directory: Path) -> Facts:
    files = sorted(path for path in directory.rglob("*") if path.is_file())
    return {f"file {path.relative_to(directory)}": sha256(path.read_bytes()).hexdigest()[:12] for path in files}


def matching(facts: Facts, *patterns: str) -> Facts:
    return {name: value for name, value in facts.items() if any(fnmatchcase(name, pattern) for pattern in patterns)}


def without(facts: Facts, *patterns: str) -> Facts:
    excluded = matching(facts, *patterns)
    return {name: value for name, value in facts.items() if name not in excluded}


def require_equal(expected: Facts, found: Facts, complaint: str) -> None:
    """Raise AssertionError with a line for each fact that differs. None stands for a fact that does not exist."""
    differences = [
        f"  {name}: {found.get(name)!r:.500} in place of {expected.get(name)!r:.500}"
        for name in sorted(expected.keys() | found.keys())
        if expected.get(name) != found.get(name)
    ]
    if differences:
        raise AssertionError("\n".join([f"{complaint}:", *differences]))
