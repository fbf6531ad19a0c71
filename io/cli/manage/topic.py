"""The command `odradek topic` creates, lists, describes, alters and deletes topics, with Kafka's result messages.

Invariant: the exit code is 0 exactly if all named topics are in the requested state.
"""

import argparse
import sys
from base64 import urlsafe_b64encode
from collections.abc import Mapping, Sequence

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Usage
from odradek.io.base.text import shown, sized
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.lazily import verb_in
from odradek.io.cli.shared.listings import output_option, show_errors, show_result, show_rows, show_vanished
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, put, run, verbs
from odradek.io.cli.shared.value_types import rate, setting_pair
from odradek.io.client import Client, Topic, missing
from odradek.io.client.admin.configs import TOPIC, read_configs
from odradek.io.client.admin.logs import known_sum, partition_sizes
from odradek.io.client.admin.topics import (
    Eligible,
    Outcomes,
    Setting,
    alter_configs,
    create_topics,
    delete_topics,
    eligible_replicas,
    grow_topic,
    replication_factors,
    settings_of,
)
from odradek.io.client.coverage import UNKNOWN_TOPIC, Coverage
from odradek.io.tools.destructive import steps

PROG = "odradek topic"
PARTITIONS_MAX = 2**31 - 1
RESULTS = {
    "created": "Created topic {}.",
    "valid": "Topic {} can be created.",
    "exists": "Topic {} exists already.",
    "deleted": "Deleted topic {}.",
    "missing": "Topic {} does not exist.",
}


def main(argv: list[str]) -> int:
    """Run `odradek topic …`; returns the exit code."""
    table = {
        "create": (create, "create topics"),
        "list": (listing, "list the topics"),
        "describe": (describe, "show partitions, replicas and settings"),
        "alter": (alter, "change settings, or the number of partitions or replicas"),
        "delete": (delete, "remove topics and all their records"),
        "size": (verb_in("manage.storage", "size"), "show how many bytes topics take"),
        "delete-records": (verb_in("manage.storage", "trim"), "remove the oldest records"),
        "clean": (verb_in("manage.clean", "clean"), "for tests: apply retention and compaction now"),
        "replay": (verb_in("manage.replay", "replay"), "send dead letters back to their source, or to another topic"),
        "keep-local": (
            verb_in("manage.keep_local", "keep_local"),
            "end the conflict of a held partition with its bucket",
        ),
    }
    return run(lambda rest: verbs(PROG, "Topics, their partitions and settings.", table, rest), argv)


def create(argv: list[str]) -> int:
    """Run `odradek topic create`, which creates topics, or only validates them with `--dry-run`."""
    parser = Parser(
        f"{PROG} create",
        "Create topics.",
        "examples:\n"
        "  odradek topic create events\n"
        "  odradek topic create events logs -p 12 -r 3 -c retention.ms=3d\n"
        "  odradek topic create events --if-not-exists -c cleanup.policy=delete -c max.message.bytes=2097152",
    )
    parser.add_argument("names", nargs="+", metavar="NAME")
    parser.add_argument(
        "-p",
        "--partitions",
        type=int_range(-1, PARTITIONS_MAX),
        default=-1,
        metavar="N",
        help="(the broker's num.partitions)",
    )
    parser.add_argument(
        "-r",
        "--replicas",
        "--replication-factor",
        type=int_range(-1, 32767),
        default=-1,
        metavar="N",
        help="(the broker's default.replication.factor)",
    )
    _settings(parser, "a setting of the topic; may be repeated")
    parser.add_argument("--if-not-exists", action="store_true", help="ignore topics that already exist")
    parser.add_argument("--dry-run", action="store_true", help="only check whether the topics can be created")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    if args.partitions == 0 or args.replicas == 0:
        raise Usage("-p and -r are at least 1 (-1: the broker's default)")
    with client(args) as connected:
        outcomes = create_topics(
            connected,
            dict.fromkeys(args.names),
            partitions=args.partitions,
            replicas=args.replicas,
            configs=dict(args.config),
            dry=args.dry_run,
        )
    tolerated = ErrorCode.TOPIC_ALREADY_EXISTS if args.if_not_exists else None
    return _report(args, outcomes, "valid" if args.dry_run else "created", tolerated, "exists")


def delete(argv: list[str]) -> int:
    """Run `odradek topic delete`, which deletes topics with their records."""
    parser = Parser(
        f"{PROG} delete",
        "Delete topics with all their records.  `odradek trash restore` undoes this, by default within an hour.",
        "examples:\n  odradek topic delete events\n  odradek topic delete events logs --if-exists",
    )
    parser.add_argument("names", nargs="+", metavar="NAME")
    parser.add_argument("--if-exists", action="store_true", help="ignore topics that do not exist")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        outcomes = delete_topics(connected, dict.fromkeys(args.names))
        if deleted := [name for name, error in outcomes.items() if error is None]:
            announce(connected, steps.deleting_topics(connected, deleted))
    tolerated = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if args.if_exists else None
    return _report(args, outcomes, "deleted", tolerated, "missing")


def _report(
    args: argparse.Namespace, outcomes: Outcomes, done: str, tolerated: ErrorCode | None, tolerated_result: str
) -> int:
    """Print the outcome of each topic, and return the exit code. `done` is the key in `RESULTS` for a success, and
    `tolerated_result` is the key for the `tolerated` error, which is no failure."""
    code = 0
    for name, error in outcomes.items():
        if error is None or (tolerated is not None and error.code == tolerated):
            result = done if error is None else tolerated_result
            show_result(args.output, RESULTS[result].format(shown(name)), topic=name, result=result)
        else:
            code = show_errors([error])
    return code


def listing(argv: list[str]) -> int:
    """Run `odradek topic list`, which prints the names of the topics, or a table."""
    parser = Parser(
        f"{PROG} list",
        "List the topics, one per line; on a terminal, with partitions, replicas and the size of one copy.",
        "examples:\n"
        "  odradek topic list\n"
        "  odradek topic list -v --exclude-internal\n"
        "  odradek topic list -o json | jq -r 'select(.partitions > 8).topic'",
    )
    parser.add_argument("-v", "--verbose", action="store_true", help="a table with partitions and replicas")
    parser.add_argument("--exclude-internal", action="store_true", help="leave out topics such as __consumer_offsets")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        by_name = connected.metadata().topics
        shows_sizes = args.output == "text" and _on_terminal()
        shows_only_names = args.output == "text" and not shows_sizes and not args.verbose
        factors = {} if shows_only_names else replication_factors(connected, by_name)
        sizes = _sizes(connected, by_name) if shows_sizes else None  # A hung broker uses up the time, so this is last.
    topics = [by_name[name] for name in sorted(by_name) if not (args.exclude_internal and by_name[name].internal)]
    if shows_only_names:
        put("".join([f"{shown(topic.name)}\n" for topic in topics]))
        return 0
    rows = [(topic.name, len(topic.partitions), factors[topic.name][0], topic.internal) for topic in topics]
    if args.output == "json":
        show_rows(args.output, "TOPIC PARTITIONS REPLICAS INTERNAL", rows)
    elif sizes is not None:
        show_rows(args.output, "TOPIC PARTITIONS REPLICAS SIZE", [(*row[:-1], sizes[row[0]]) for row in rows])
    else:
        show_rows(args.output, "TOPIC PARTITIONS REPLICAS", [row[:-1] for row in rows])
    return 0


def _on_terminal() -> bool:
    return sys.stdout.isatty()


def _sizes(connected: Client, topics: Mapping[str, Topic]) -> dict[str, str | None]:
    """Return the formatted size of each topic, counting the largest replica of each partition. It is None if no broker
    reported one of the partitions, for example because the user lacks the permission."""
    sizes = {}
    with missing.optional():
        for name, partitions in partition_sizes(connected, topics.values()).items():
            size = known_sum(partition.one_copy for partition in partitions)
            sizes[name] = None if size is None else sized(size)
    return sizes


def describe(argv: list[str]) -> int:
    """Run `odradek topic describe`, which shows partitions and settings in the format of Kafka's tool."""
    from odradek.io.cli.shared import observations  # noqa: PLC0415 - start-up time
    from odradek.io.tools.causes.topics import observe_topics  # noqa: PLC0415 - start-up time

    parser = Parser(
        f"{PROG} describe",
        "Show topics in the format of Kafka's tool: a line for the topic, and one for each partition. What the "
        "cluster has observed about them, and the writers of named topics, go to standard error.",
        "examples:\n  odradek topic describe events\n  odradek topic describe            # all of them\n"
        "  odradek topic describe events -o json | jq .configs",
    )
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--all-configs", action="store_true", help="also show settings with their default value")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected, Coverage(connected, () if args.names else None, show_vanished) as unnamed:
        named = connected.find_topics(args.names)
        topics = named.succeeded | unnamed.listing.topics
        configs = read_configs(connected, TOPIC, topics)
        eligible = connected.retry(lambda: eligible_replicas(connected, list(topics)))
        factors = replication_factors(connected, topics)
        observed = observe_topics(connected, topics, reads_logs=bool(args.names))
        topics = named.succeeded | unnamed.remaining()
    with missing.optional():
        settings = {name: settings_of(entries) for name, entries in configs.available("settings").items()}
    for name, topic in topics.items():
        wanted = [setting for setting in settings.get(name, ()) if args.all_configs or not setting.default]
        factor = factors[name][0]
        fields = _object(topic, factor, wanted) | ({} if name in settings else {"configs": None})
        writers = list(map(observations.writer_fields, observed[name].writers))
        knows_all_writers = not (observed[name].lacks_writers or observed[name].hides_writers)
        fields["writers"] = writers if writers or knows_all_writers else None
        fields["observations"] = list(map(observations.observation_fields, observed[name].observations))
        show_result(args.output, description(topic, factor, wanted, eligible).removesuffix("\n"), **fields)
        if args.output == "text":
            observations.show_writers(name, observed[name].writers if args.names else ())
            observations.show_observations("topic", name, observed[name].observations)
    deleted_meanwhile = [error for error in configs.errors.values() if error.code in UNKNOWN_TOPIC]
    return show_errors([*named.errors.values(), *deleted_meanwhile])


def description(topic: Topic, factor: int, settings: list[Setting], eligible: Eligible) -> str:
    configs = ",".join([f"{setting.name}={'' if setting.value is None else setting.value}" for setting in settings])
    name = shown(topic.name)
    head = [
        f"Topic: {name}",
        f"TopicId: {id_of(topic)}",
        f"PartitionCount: {len(topic.partitions)}",
        f"ReplicationFactor: {factor}",
        f"Configs: {shown(configs)}",
    ]
    lines = ["\t".join(head)]
    for partition in topic.partitions:
        elr = eligible.get((topic.name, partition.number))
        cells = [
            f"\tTopic: {name}",
            f"Partition: {partition.number}",
            f"Leader: {partition.leader if partition.leader >= 0 else 'none'}",
            f"Replicas: {_joined(partition.replicas)}",
            f"Isr: {_joined(partition.isr)}",
            f"Elr: {'N/A' if elr is None else _joined(elr[0])}",
            f"LastKnownElr: {'N/A' if elr is None else _joined(elr[1])}",
        ]
        lines.append("\t".join(cells))
    return "\n".join(lines) + "\n"


def _object(topic: Topic, factor: int, settings: list[Setting]) -> dict[str, object]:
    partitions = [
        {"partition": p.number, "leader": p.leader, "replicas": list(p.replicas), "isr": list(p.isr)}
        for p in topic.partitions
    ]
    configs = {setting.name: setting.value for setting in settings}
    return {
        "topic": topic.name,
        "topic_id": id_of(topic),
        "internal": topic.internal,
        "replication_factor": factor,
        "configs": configs,
        "partitions": partitions,
    }


def id_of(topic: Topic) -> str:
    return urlsafe_b64encode(topic.id).decode().rstrip("=")


def _joined(nodes: Sequence[int]) -> str:
    return ",".join([str(node) for node in nodes])


def alter(argv: list[str]) -> int:
    """Run `odradek topic alter`, which changes a topic's settings, or its number of partitions or replicas."""
    from odradek.io.cli.manage.replicas import set_replicas  # noqa: PLC0415 - the other verbs need no planner

    parser = Parser(
        f"{PROG} alter",
        "Change a topic's settings or its number of replicas, or raise its number of partitions.",
        "examples:\n"
        "  odradek topic alter events -c retention.ms=3600000\n"
        "  odradek topic alter events -c retention.ms=3d --dry-run     # how much would this delete?\n"
        "  odradek topic alter events --delete-config retention.ms\n"
        "  odradek topic alter events -p 24      # cannot be undone; keys may move to other partitions\n"
        "  odradek topic alter events -r 3 --throttle 50MB     # waits; after ^C the same command continues",
    )
    parser.add_argument("name", metavar="NAME")
    _settings(parser, "set this; may be repeated")
    parser.add_argument(
        "--delete-config",
        action="append",
        default=[],
        metavar="KEY",
        help="reset this setting to its default; may be repeated",
    )
    parser.add_argument("-p", "--partitions", type=int_range(1, PARTITIONS_MAX), metavar="N", help="the new number")
    parser.add_argument(
        "-r", "--replicas", "--replication-factor", type=int_range(1, 32767), metavar="N", help="the new number"
    )
    parser.add_argument(
        "--throttle", type=rate, metavar="BYTES", help="with -r: bytes per second for copies (no limit)"
    )
    parser.add_argument("--dry-run", action="store_true", help="only check the settings, and show what they delete")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    if not args.config and not args.delete_config and args.partitions is None and args.replicas is None:
        raise Usage("nothing to change: use -c KEY=VALUE, --delete-config KEY, -p N or -r N")
    if args.throttle is not None and args.replicas is None:
        raise Usage("--throttle limits the copies of -r N")
    if args.dry_run and (args.partitions or args.replicas):
        raise Usage("--dry-run checks only settings: leave out -p and -r")
    name = shown(args.name)
    with client(args) as connected:
        if args.config or args.delete_config:
            _alter_settings(connected, args)
        if args.partitions is not None:
            error = grow_topic(connected, args.name, args.partitions)
            if error is not None:
                raise error
            announce(connected, steps.adding_partitions(connected, [args.name]))
            text = f"Topic {name} has {args.partitions} partitions now."
            show_result(args.output, text, topic=args.name, result="grown", partitions=args.partitions)
        if args.replicas is not None:
            set_replicas(connected, {args.name: args.replicas}, args.throttle)
            text = f"Topic {name} has {args.replicas} replicas now."
            show_result(args.output, text, topic=args.name, result="replicated", replicas=args.replicas)
    return 0


def _alter_settings(connected: Client, args: argparse.Namespace) -> None:
    from odradek.io.tools.destructive.settings import changing_settings  # noqa: PLC0415 - start-up time
    from odradek.io.tools.topics.retention import shortening  # noqa: PLC0415 - start-up time

    name = shown(args.name)
    changes = dict(args.config) | dict.fromkeys(args.delete_config)
    loss = shortening(connected, args.name, changes)
    step = changing_settings(connected, TOPIC, args.name, changes, loss)
    alter_configs(connected, args.name, dict(args.config), args.delete_config, dry=args.dry_run)
    announce(connected, step, preview=args.dry_run)
    if args.dry_run:
        text = f"The config of topic {name} can be updated. {loss.text if loss else 'Its retention gets no shorter.'}"
        deleted = {"deleted_records": loss.records if loss else 0, "deleted_bytes": loss.bytes if loss else 0}
        show_result(args.output, text, topic=args.name, result="valid", **deleted)
        return
    show_result(args.output, f"Completed updating config for topic {name}.", topic=args.name, result="altered")


def _settings(parser: argparse.ArgumentParser, text: str) -> None:
    parser.add_argument(
        "-c",
        "--config",
        "--topic-config",
        dest="config",
        type=setting_pair,
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help=text,
    )
