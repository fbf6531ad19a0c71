"""This shim implements `kafka-topics.sh`."""

import argparse
import sys

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.shims.options import INT, Options, all_topics, cause, connect, matching, required
from odradek.io.cli.terminal import counted, pair
from odradek.io.cli.topic import description, id_of
from odradek.io.client import Client, Partition, Topic, TopicPartition
from odradek.io.client.admin.partitions import reassignments
from odradek.io.client.admin.topics import create_topics, delete_topics, eligible_replicas, grow_topic, topic_configs

FILTERS = "under-replicated-partitions unavailable-partitions under-min-isr-partitions at-min-isr-partitions"


def main(argv: list[str]) -> None:
    options = Options("kafka-topics", "Create, list, describe, alter and delete topics.")
    options.actions("create list describe alter delete")
    options.values("topic topic-id")
    options.values("partitions replication-factor", counted(1, 2**31 - 1))
    options.values("replica-assignment", _assignment, ())
    options.values("partition-size-limit-per-response", INT)
    options.lists("config", pair)
    options.flags(f"if-exists if-not-exists exclude-internal topics-with-overrides {FILTERS}")
    options.lists("delete-config")
    chosen = options.parse_args(argv)
    if chosen.delete_config:
        print("WARN --delete-config has no effect, as in Kafka 4: use kafka-configs", file=sys.stderr)
    if chosen.action in ("create", "alter", "delete"):
        required(chosen, "topic")
    if chosen.action != "create" and (chosen.config or chosen.replication_factor):
        raise Usage("--config and --replication-factor need --create: use kafka-configs or kafka-reassign-partitions")
    with connect(chosen) as client:
        if chosen.action == "create":
            _create(client, chosen)
            return
        topics = matching(all_topics(client, chosen.exclude_internal), chosen.topic)
        topics = {name: topic for name, topic in topics.items() if chosen.topic_id in (None, id_of(topic))}
        if chosen.action == "list":
            print("\n".join(topics))
        elif topics:
            {"describe": _describe, "alter": _alter, "delete": _delete}[chosen.action](client, chosen, topics)
        elif (chosen.topic or chosen.topic_id) and not chosen.if_exists:
            raise Failed(f"Topic '{chosen.topic or chosen.topic_id}' does not exist as expected")


def _assignment(text: str) -> list[list[int]]:
    return [[INT(node) for node in part.split(":")] for part in text.split(",")]


def _create(client: Client, chosen: argparse.Namespace) -> None:
    name = chosen.topic
    error = create_topics(
        client,
        [name],
        partitions=chosen.partitions or -1,
        replicas=chosen.replication_factor or -1,
        configs={key.strip(): value.strip() for key, value in chosen.config},
        assignment=chosen.replica_assignment,
    )[name]
    if error is None:
        print(f"Created topic {name}.")
    elif error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
        raise error
    elif not chosen.if_not_exists:
        print(f"ERROR {cause(error)}", file=sys.stderr)
        raise Failed(f"Topic '{name}' already exists.")


def _alter(client: Client, chosen: argparse.Namespace, topics: dict[str, Topic]) -> None:
    for name, topic in topics.items():
        added = chosen.replica_assignment[len(topic.partitions) :]
        if (error := grow_topic(client, name, required(chosen, "partitions"), added)) is not None:
            raise error


def _delete(client: Client, chosen: argparse.Namespace, topics: dict[str, Topic]) -> None:
    """Kafka's tool would also delete `a-b` for `a.b`."""
    for error in delete_topics(client, [chosen.topic] if chosen.topic in topics else topics).values():
        if error is not None:
            raise error


def _describe(client: Client, chosen: argparse.Namespace, topics: dict[str, Topic]) -> None:
    configs = topic_configs(client, topics)
    eligible = client.retry(lambda: eligible_replicas(client, list(topics)))
    filters = [getattr(chosen, name.replace("-", "_")) for name in FILTERS.split()]
    moving = reassignments(client) if chosen.under_replicated_partitions else {}
    for name, topic in topics.items():
        overrides = [setting for setting in configs[name] if not setting.default]
        min_isr = next(
            (int(setting.value or 1) for setting in configs[name] if setting.name == "min.insync.replicas"), 1
        )
        head, *lines = description(topic, overrides, eligible).splitlines()
        if not any(filters) and (overrides or not chosen.topics_with_overrides):
            print(head)
        for partition, line in () if chosen.topics_with_overrides else zip(topic.partitions, lines, strict=True):
            move = moving.get(TopicPartition(name, partition.number))
            troubles = _troubles(partition, min_isr, move.adding if move else ())
            if not any(filters) or any(map(min, filters, troubles)):
                print(line)


def _troubles(partition: Partition, min_isr: int, adding: tuple[int, ...]) -> tuple[bool, ...]:
    """Whether the partition matches each of `FILTERS`, in that order."""
    count = len(partition.isr)
    return (
        partition.is_under_replicated(adding),
        partition.leader < 0,
        partition.leader < 0 or count < min_isr,
        count == min_isr,
    )
