"""The command `odradek broker` lists brokers and their connections, and describes and alters their settings.

Invariant: a value that a broker does not report is shown as `-`.
"""

import argparse
from collections import Counter

from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors, show_result, show_rows
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, run, verbs
from odradek.io.cli.shared.value_types import setting_pair
from odradek.io.client import Client, missing
from odradek.io.client.admin.activity import Connection
from odradek.io.client.admin.cluster import Node, brokers
from odradek.io.client.admin.configs import ALL_BROKERS, BROKER, change_configs, read_configs
from odradek.io.client.admin.connections import ConnectedClient, by_client, list_connections
from odradek.io.client.admin.fenced import note_fenced
from odradek.io.client.admin.identity import reaches_another_node
from odradek.io.client.admin.logs import read_log_dirs
from odradek.io.client.admin.notes import note_hidden_topics
from odradek.io.client.errors import ClientError, Unreachable
from odradek.io.client.tasks import both, together
from odradek.io.tools.destructive.settings import changing_settings

PROG = "odradek broker"


def main(argv: list[str]) -> int:
    """Run `odradek broker …`; returns the exit code."""
    table = {
        "list": (listing, "show replicas, leaders and disk of each broker"),
        "connections": (connections, "show who is connected: user, host, client id, library and bytes"),
        "describe": (describe, "show settings, and where each comes from"),
        "alter": (alter, "change settings while the brokers run"),
    }
    return run(lambda rest: verbs(PROG, "Brokers and their settings.", table, rest), argv)


def listing(argv: list[str]) -> int:
    """Run `odradek broker list`, which shows the replicas, leaders and disk space of each live broker."""
    parser = Parser(f"{PROG} list", "Show what each live broker holds.", "examples:\n  odradek broker list -o json")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        nodes = brokers(connected)
        cluster = connected.metadata()
        note_hidden_topics(connected)  # The columns count only the others.
        with missing.optional():
            note_fenced(connected, [node.id for node in nodes], "the replicas and sizes of broker {}")
        log_dirs, misdirected = both(
            lambda: read_log_dirs(connected, [node.id for node in nodes]),
            lambda: _misdirected(connected, nodes, cluster.id),
        )
    log_dirs.update(misdirected)  # The directories of another node are not shown as those of this broker.
    # Operators check the advertised addresses with this command, so one that fails costs more than a column.
    unreached = {
        node: error for node, error in log_dirs.errors.items() if node in misdirected or isinstance(error, Unreachable)
    }
    for number in unreached:
        del log_dirs[number]
    with missing.optional():
        dirs = log_dirs.available("sizes")
    partitions = [partition for topic in cluster.topics.values() for partition in topic.partitions]
    replicas = Counter(node for partition in partitions for node in partition.replicas)
    leaders = Counter(partition.leader for partition in partitions)
    rows = []
    for node in nodes:
        size = sum(log.size for log_dir in dirs[node.id] for log in log_dir.logs.values()) if node.id in dirs else None
        free = [log_dir.usable for log_dir in dirs.get(node.id, ()) if log_dir.usable >= 0]
        counts = replicas[node.id], leaders[node.id]
        rows.append((node.id, str(node.address), node.rack, *counts, size, sum(free) if free else None))
    show_rows(args.output, "BROKER ADDRESS RACK REPLICAS LEADERS BYTES FREE-BYTES", rows)
    return show_errors(unreached.values())


def _misdirected(connected: Client, nodes: list[Node], cluster_id: str | None) -> dict[int, ClientError]:
    """Return an error for each broker at whose advertised address another node responds."""
    is_other = together(nodes, lambda node: reaches_another_node(connected.at(node.address), node.id, cluster_id))
    responses = is_other.ignoring_errors(because="the request for the directories reports a silent broker")
    return {
        node.id: ClientError(
            f"another node answers at {node.address}, the address that broker {node.id} advertises: "
            "give each broker an address of its own in advertised.listeners"
        )
        for node in nodes
        if responses.get(node)
    }


def connections(argv: list[str]) -> int:
    """Run `odradek broker connections`, which lists the open connections to the brokers."""
    parser = Parser(
        f"{PROG} connections",
        "Show the open connections to the brokers. Those of other users need DESCRIBE on the cluster.",
        "examples:\n"
        "  odradek broker connections --by-client\n"
        "  odradek broker connections -o json | jq 'select(.user == \"User:shop\")'",
    )
    parser.add_argument("ids", nargs="*", type=int_range(0, 2**31 - 1), metavar="ID", help="only these brokers")
    parser.add_argument("--by-client", action="store_true", help="one row for each client, the most connections first")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        live = connected.nodes()
        if unknown := [node for node in args.ids if node not in live]:
            raise Failed(f"broker {unknown[0]} is not live; `{PROG} list` shows those that are")
        found = list_connections(connected, args.ids or live)
    identity = "USER HOST CLIENT-ID SOFTWARE SOFTWARE-VERSION"
    rows: list[tuple[object, ...]]
    if args.by_client:
        head = f"{identity} CONNECTIONS AGE-SECONDS BYTES-IN BYTES-OUT"
        rows = [(*_identity(one), one.connections, one.age_ms // 1000, *_bytes(one)) for one in by_client(found)]
    else:
        head = f"BROKER {identity} PORT LISTENER AGE-SECONDS IDLE-SECONDS BYTES-IN BYTES-OUT"
        rows = [
            (one.node, *_identity(one), one.port, one.listener, one.age_ms // 1000, one.idle_ms // 1000, *_bytes(one))
            for one in found
        ]
    show_rows(args.output, head, rows)
    return 0


def _identity(row: Connection | ConnectedClient) -> list[str | None]:
    return [text or None for text in (row.user, row.host, row.client_id, row.software, row.software_version)]


def _bytes(row: Connection | ConnectedClient) -> tuple[int, int]:
    return row.bytes_in, row.bytes_out


def describe(argv: list[str]) -> int:
    """Run `odradek broker describe`, which shows the settings of brokers with their sources."""
    parser = Parser(
        f"{PROG} describe",
        "Show the settings of brokers that differ from their defaults.",
        "examples:\n  odradek broker describe\n  odradek broker describe 1 --all-configs | grep retention",
    )
    _add_broker_options(parser)
    parser.add_argument("--all-configs", action="store_true", help="also show settings with their default value")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        subject = "the settings of broker {}"
        names = _names(args)
        if not names:
            live = connected.nodes()
            note_fenced(connected, live, subject)
            names = list(map(str, sorted(live)))
        configs = read_configs(connected, BROKER, names).available(subject)
    rows = [
        (int(name) if name else None, entry.name, entry.source, entry.read_only, entry.value)
        for name, entries in configs.items()
        for entry in entries
        if args.all_configs or not entry.default
    ]
    if configs:
        show_rows(args.output, "BROKER NAME SOURCE READ-ONLY VALUE", rows)
    return 0


def alter(argv: list[str]) -> int:
    """Run `odradek broker alter`, which changes dynamic settings of brokers."""
    parser = Parser(
        f"{PROG} alter",
        "Change settings of running brokers.  They are stored in the cluster, and override the files of the nodes.",
        "examples:\n"
        "  odradek broker alter --defaults -c log.retention.ms=86400000\n"
        "  odradek broker alter 1 --delete-config leader.replication.throttled.rate",
    )
    _add_broker_options(parser)
    add = parser.add_argument
    add("-c", "--config", type=setting_pair, action="append", default=[], metavar="KEY=VALUE", help="set this")
    add("--delete-config", action="append", default=[], metavar="KEY", help="remove this")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    values = {**dict(args.config), **dict.fromkeys(args.delete_config)}
    if not _names(args):
        raise Usage("name the brokers: their ids, or --defaults for all")
    if not values:
        raise Usage("nothing to change: use -c KEY=VALUE or --delete-config KEY")
    with client(args) as connected:
        for name in _names(args):
            step = changing_settings(connected, BROKER, name, values)
            change_configs(connected, BROKER, name, values)
            announce(connected, step)
            what = f"config for broker {name}" if name else "default config for brokers in the cluster"
            show_result(
                args.output, f"Completed updating {what}.", broker=int(name) if name else None, result="altered"
            )
    return 0


def _add_broker_options(parser: Parser) -> None:
    parser.add_argument("nodes", nargs="*", type=int_range(0, 2**31 - 1), metavar="ID")
    parser.add_argument("--defaults", action="store_true", help="the settings that the cluster has for all brokers")


def _names(args: argparse.Namespace) -> list[str]:
    return [*([ALL_BROKERS] if args.defaults else []), *map(str, args.nodes)]
