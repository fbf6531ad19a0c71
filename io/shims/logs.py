"""These shims implement `kafka-get-offsets.sh`, `kafka-delete-records.sh` and `kafka-log-dirs.sh`."""

import argparse
import json
import re
import sys
from collections.abc import Container

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.shared.destructive import announce
from odradek.io.client import TopicPartition
from odradek.io.client.admin.fenced import note_fenced
from odradek.io.client.admin.logs import LogDir, delete_records, log_dirs
from odradek.io.client.admin.offsets import offsets_at
from odradek.io.client.errors import ServerError, code_of
from odradek.io.shims.options import (
    LONG,
    Options,
    all_topics,
    cause,
    connect,
    covered_topics,
    ids,
    joined,
    matching,
    required,
    unnamed,
)
from odradek.io.tools.destructive import steps
from odradek.io.tools.formats.json_files import json_rows, whole_number

TIMES = {
    "latest": -1,
    "earliest": -2,
    "max-timestamp": -3,
    "earliest-local": -4,
    "latest-tiered": -5,
    "earliest-pending-upload": -6,
}
EVERY = range(2**31)


def offsets(argv: list[str]) -> None:
    options = Options("kafka-get-offsets", "Print offsets of partitions.")
    options.add_argument("--broker-list", dest="brokers")
    options.values("topic")
    options.values("partitions", ids)
    options.values("topic-partitions", lambda text: [_selection(part) for part in text.split(",")])
    options.values("time", lambda text: TIMES.get(text) or LONG(text), -1)
    options.flags("exclude-internal-topics")
    args = options.parse_args(argv)
    if args.topic_partitions and (args.topic or args.partitions):
        raise Usage("--topic-partitions cannot be used with --topic or --partitions")
    with connect(args) as client:
        coverage, topics = covered_topics(client, args.exclude_internal_topics)
        selections = args.topic_partitions or [(args.topic, args.partitions or EVERY)]
        leaders = {
            TopicPartition(name, partition.number): partition.leader
            for expression, numbers in selections
            for name, topic in matching(topics, expression).items()
            for partition in topic.partitions
            if partition.number in numbers
        }
        if not leaders:
            raise Failed("Could not match any topic-partitions with the specified filters")
        coverage.limit_to(unnamed((at.topic for at in leaders), (expression for expression, _ in selections)))
        with coverage:
            by_partition = offsets_at(client, {at: args.time for at, leader in leaders.items() if leader >= 0})
            remaining = coverage.remaining()
    for selected in sorted((at for at in leaders if at.topic in remaining), key=str):
        if selected not in by_partition:
            print(f"Skip getting offsets for topic-partition {selected}: it has no leader", file=sys.stderr)
        elif by_partition[selected] >= 0:
            print(f"{selected.topic}:{selected.partition}:{by_partition[selected]}")


def _selection(text: str) -> tuple[str | None, Container[int]]:
    """Parse `TOPIC`, `TOPIC:N` or `TOPIC:FROM-TO` into a topic pattern and partition numbers. The upper end of a range
    is not included."""
    match = re.fullmatch(r"([^:]*)(?::(?:([0-9]{1,9})?|([0-9]{0,9})-([0-9]{0,9})))?", text)
    if match is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not TOPIC, TOPIC:N or TOPIC:FROM-TO")
    return match[1] or None, [int(match[2])] if match[2] else range(int(match[3] or 0), int(match[4] or EVERY.stop))


def delete(argv: list[str]) -> None:
    options = Options("kafka-delete-records", "Delete the records below offsets.")
    options.values("offset-json-file")
    args = options.parse_args(argv)
    path = required(args, "offset-json-file")
    rows = json_rows(
        path,
        "partitions",
        '{"topic": "events", "partition": 0, "offset": 100}',
        lambda row: (TopicPartition(str(row["topic"]), whole_number(row["partition"])), whole_number(row["offset"])),
    )
    wanted = dict(rows)
    if len(wanted) < len(rows):
        raise Failed("Offset json file contains duplicate topic partitions")
    with connect(args) as client:
        print("Executing records delete operation")
        known = {
            TopicPartition(name, partition.number)
            for name, topic in all_topics(client).items()
            for partition in topic.partitions
        }
        results = delete_records(
            client, {topic_partition: offset for topic_partition, offset in wanted.items() if topic_partition in known}
        )
    if results.succeeded:
        announce(client, steps.deleting_records(results.succeeded))
    print("Records delete operation completed:")
    for requested in wanted:
        result = results.get(requested, ServerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, str(requested)))
        text = f"low_watermark: {result}" if isinstance(result, int) else f"error: {cause(result)}"
        print(f"partition: {requested}\t{text}")


def directories(argv: list[str]) -> None:
    options = Options("kafka-log-dirs", "Print the sizes of replicas as JSON.")
    options.actions("describe")
    options.values("broker-list", ids, ())
    options.values("topic-list", lambda text: text.replace(",", " ").split(), ())
    args = options.parse_args(argv)
    with connect(args) as client:
        if unknown := set(args.broker_list) - client.nodes().keys():
            raise Failed(f"The given brokers do not exist from --broker-list: {joined(sorted(unknown))}")
        print("Querying brokers for log directories information")
        if not args.broker_list:
            note_fenced(client, client.nodes(), "the directories of broker {}")
        by_broker = log_dirs(client, args.broker_list or None)
    print(f"Received log directory information from brokers {joined(by_broker)}")
    rows = [
        {"broker": node, "logDirs": [_directory(entry, args.topic_list) for entry in by_broker[node]]}
        for node in by_broker
    ]
    print(json.dumps({"version": 1, "brokers": rows}, separators=(",", ":")))


def _directory(log_dir: LogDir, topics: list[str]) -> dict[str, object]:
    partitions = [
        {"partition": str(partition), "size": log.size, "offsetLag": log.lag, "isFuture": log.future}
        for partition, log in log_dir.logs.items()
        if not topics or partition.topic in topics
    ]
    return {
        "logDir": log_dir.path,
        "error": code_of(log_dir.error).name if log_dir.error else None,
        "partitions": partitions,
    }
