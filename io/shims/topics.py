"""This shim implements `kafka-topics.sh`."""

import argparse
import sys

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.manage.topic import description, id_of
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.terminal import int_range, pair
from odradek.io.client import Client, Partition, Topic, TopicPartition
from odradek.io.client.admin.partitions import reassignments
from odradek.io.client.admin.topics import (
    create_topics,
    delete_topics,
    eligible_replicas,
    grow_topic,
    replication_factors,
    topic_configs,
)
from odradek.io.client.coverage import vanished_among
from odradek.io.client.tasks import together
from odradek.io.shims.options import INT, Options, cause, connect, covered_topics, matching, required, unnamed
from odradek.io.tools.destructive import steps

FILTERS = "under-replicated-partitions unavailable-partitions under-min-isr-partitions at-min-isr-partitions"


def main(argv: list[str]) -> None:
    options = Options("kafka-topics", "Create, list, describe, alter and delete topics.")
    options.actions("create list describe alter delete")
    options.values("topic topic-id")
    options.values("partitions replication-factor", int_range(1, 2**31 - 1))
    options.values("replica-assignment", _assignment, ())
    options.values("partition-size-limit-per-response", INT)
    options.lists("config", pair)
    options.flags(f"if-exists if-not-exists exclude-internal topics-with-overrides {FILTERS}")
    options.lists("delete-config")
    args = options.parse_args(argv)
    if args.delete_config:
        print("WARN --delete-config has no effect, as in Kafka 4: use kafka-configs", file=sys.stderr)
    if args.action in ("create", "alter", "delete"):
        required(args, "topic")
    if args.action != "create" and (args.config or args.replication_factor):
        raise Usage("--config and --replication-factor need --create: use kafka-configs or kafka-reassign-partitions")
    with connect(args) as client:
        client.retries_quota_violations = False  # As in Kafka's tool.
        if args.action == "create":
            _create(client, args)
            return
        coverage, topics = covered_topics(client, args.exclude_internal)
        topics = matching(topics, args.topic)
        topics = {name: topic for name, topic in topics.items() if args.topic_id in (None, id_of(topic))}
        if args.action == "list":
            print("\n".join(topics))
        elif topics:
            coverage.limit_to(() if args.topic_id else unnamed(topics, [args.topic]))
            with coverage:
                {"describe": _describe, "alter": _alter, "delete": _delete}[args.action](client, args, topics)
        elif (args.topic or args.topic_id) and not args.if_exists:
            raise Failed(f"Topic '{args.topic or args.topic_id}' does not exist as expected")


def _assignment(text: str) -> list[list[int]]:
    return [[INT(node) for node in part.split(":")] for part in text.split(",")]


def _create(client: Client, args: argparse.Namespace) -> None:
    name = args.topic
    error = create_topics(
        client,
        [name],
        partitions=args.partitions or -1,
        replicas=args.replication_factor or -1,
        configs={key.strip(): value.strip() for key, value in args.config},
        assignment=args.replica_assignment,
    )[name]
    if error is None:
        print(f"Created topic {name}.")
    elif error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
        raise error
    elif not args.if_not_exists:
        print(f"ERROR {cause(error)}", file=sys.stderr)
        raise Failed(f"Topic '{name}' already exists.")


def _alter(client: Client, args: argparse.Namespace, topics: dict[str, Topic]) -> None:
    count = required(args, "partitions")

    def grow(name: str) -> None:
        added = args.replica_assignment[len(topics[name].partitions) :]
        if (error := grow_topic(client, name, count, added)) is not None:
            raise error

    outcomes = together(topics, grow)
    vanished = vanished_among(client, topics)
    if grown := [name for name in outcomes.succeeded if name not in vanished]:
        announce(client, steps.adding_partitions(client, grown))
    outcomes.checked()


def _delete(client: Client, args: argparse.Namespace, topics: dict[str, Topic]) -> None:
    """Delete the topic whose name equals `--topic` if there is one, and otherwise all topics that match it as a regular
    expression. Kafka's tool always matches, so for `a.b` it would also delete `a-b`."""
    outcomes = delete_topics(client, [args.topic] if args.topic in topics else topics)
    if outcomes.succeeded:
        announce(client, steps.deleting_topics(client, outcomes.succeeded))
    for error in outcomes.values():
        if error is not None:
            raise error


def _describe(client: Client, args: argparse.Namespace, topics: dict[str, Topic]) -> None:
    configs = topic_configs(client, topics)
    eligible = client.retry(lambda: eligible_replicas(client, list(topics)))
    factors = replication_factors(client, topics)
    filters = [getattr(args, name.replace("-", "_")) for name in FILTERS.split()]
    moving = reassignments(client) if args.under_replicated_partitions else {}
    vanished = vanished_among(client, topics)
    for name, topic in topics.items():
        if name in vanished:
            continue
        overrides = [setting for setting in configs[name] if not setting.default]
        min_isr = next(
            (int(setting.value or 1) for setting in configs[name] if setting.name == "min.insync.replicas"), 1
        )
        head, *lines = description(topic, factors[name][0], overrides, eligible).splitlines()
        if not any(filters) and (overrides or not args.topics_with_overrides):
            print(head)
        for partition, line in () if args.topics_with_overrides else zip(topic.partitions, lines, strict=True):
            move = moving.get(TopicPartition(name, partition.number))
            matches = _filter_matches(partition, min_isr, move.adding if move else ())
            if not any(filters) or any(map(min, filters, matches, strict=False)):
                print(line)


def _filter_matches(partition: Partition, min_isr: int, adding: tuple[int, ...]) -> tuple[bool, ...]:
    """Whether the partition matches each of `FILTERS`, in that order."""
    count = len(partition.isr)
    return (
        partition.is_under_replicated(adding),
        partition.leader < 0,
        partition.leader < 0 or count < min_isr,
        count == min_isr,
    )
