"""These shims implement `kafka-broker-api-versions.sh`, `kafka-cluster.sh` and `kafka-metadata-quorum.sh`.

Health checks of containers use them.
"""

import argparse

from odradek.core.wire.registry import APIS
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.runtime import time
from odradek.io.cli.operate import members
from odradek.io.cli.operate.cluster import REPLICATION, replication_rows, status_text
from odradek.io.cli.shared.configured import NodeFile
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import put
from odradek.io.client import Client
from odradek.io.client.admin.cluster import Node, brokers, describe_cluster, unregister_controller
from odradek.io.client.admin.fenced import note_fenced
from odradek.io.client.errors import Unreachable
from odradek.io.client.link import Link
from odradek.io.client.tasks import await_earlier_tasks, together
from odradek.io.shims.options import INT, Options, connect, file_properties, required
from odradek.io.tools.destructive import steps

SERVER_SIDE = (
    "sasl.enabled.mechanisms",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "sasl.password.file",
    "security.inter.broker.protocol",
)
"""Settings in the file of a controller that say nothing about how a tool connects."""


def api_versions(argv: list[str]) -> None:
    with connect(Options("kafka-broker-api-versions", "Print the APIs of each broker.").parse_args(argv)) as client:
        _api_versions(client)


def _api_versions(client: Client) -> None:
    """Print the API versions of each broker. As in Kafka, an advertised address that cannot be reached from here is no
    failure."""

    def show(node: Node) -> None:
        try:
            link = client.node(node.id)
            text = "(\n" + ",\n".join(_api(link, key) for key in sorted(link.ranges) if key in APIS) + "\n)"
        except Unreachable as error:
            text = f"ERROR: {error}"
        await_earlier_tasks()
        print(f"{node.address} (id: {node.id} rack: {node.rack or 'null'}) -> {text}")

    live = brokers(client)
    note_fenced(client, [node.id for node in live], "the APIs of broker {}")
    together(live, show).checked()


def _api(link: Link, key: int) -> str:
    versions = " to ".join(map(str, dict.fromkeys(link.ranges[key])))
    return f"\t{APIS[key].name}({key}): {versions} [{f'usable: {link.version(key)}' if link.has(key) else 'unusable'}]"


def cluster(argv: list[str]) -> None:
    options = Options("kafka-cluster", "Show the id and the nodes, or unregister a node.", ["--config", "-c"])
    options.verbs(("cluster-id", "unregister", "unregister-controller", "list-endpoints", "api-versions"))
    options.add_argument("-C", dest="brokers", metavar="HOST:PORT", help="--bootstrap-controller")
    options.add_argument("--id", "-i", type=INT)
    options.flags("include-fenced-brokers")
    args = options.parse_args(argv)
    with connect(args) as client:
        match args.verb:
            case "cluster-id":
                print(f"Cluster ID: {client.retry(lambda: client.cluster(())).id}")
            case "list-endpoints":
                _endpoints(client, args.include_fenced_brokers)
            case "api-versions":
                _api_versions(client)
            case "unregister":
                members.remove_broker(client, required(args, "id"))
            case "unregister-controller":
                unregister_controller(client, required(args, "id"))
                announce(client, steps.unregistering(f"controller {args.id}"))
                print(f"Controller {args.id} is no longer registered.")


def _endpoints(client: Client, fenced_too: bool) -> None:
    head = ("ID", "HOST", "PORT", "RACK")
    nodes = describe_cluster(client, with_quorum=False).nodes
    if nodes is not None:
        rows = [
            (broker.id, *broker.address, broker.rack or "null", "fenced" if broker.fenced else "unfenced", "broker")
            for broker in nodes
            if fenced_too or not broker.fenced
        ]
        put(table((*head, "STATE", "ENDPOINT_TYPE"), rows))
    elif fenced_too:
        raise Usage("The option --include-fenced-brokers is only supported with --bootstrap-server option")
    else:
        controllers = sorted(client.nodes().items())
        put(table((*head, "ENDPOINT_TYPE"), [(node, *at, "null", "controller") for node, at in controllers]))


def quorum(argv: list[str]) -> None:
    options = Options("kafka-metadata-quorum", "Describe the quorum, and change its voters.")
    options.verbs(("describe", "add-controller", "remove-controller"))
    options.flags("status replication human-readable dry-run unregister")
    options.add_argument("--controller-id", "-i", type=INT)
    options.add_argument("--controller-directory-id", "-d")
    args = options.parse_args(argv)
    if args.verb == "describe" and args.status == args.replication:
        raise Usage("One of --status or --replication must be specified with describe sub-command")
    if args.human_readable and not args.replication:
        raise Usage("The option --human-readable is only supported along with --replication")
    args.node_file = file_properties(args) or None
    if args.verb == "add-controller":
        args.file_properties = {name: text for name, text in args.file_properties.items() if name not in SERVER_SIDE}
    with connect(args) as client:
        (_describe_quorum if args.verb == "describe" else _change_voters)(client, args)


def _describe_quorum(client: Client, args: argparse.Namespace) -> None:
    description = describe_cluster(client)
    if description.quorum is None:
        raise Failed("this cluster does not describe its quorum")
    rows = replication_rows(description.quorum)
    if args.human_readable:
        rows = [(*row[:4], *map(_ago, row[4:6]), *row[6:]) for row in rows]
    put(status_text(description) if args.status else table(REPLICATION, rows))


def _ago(ms: object) -> object:
    return f"{max(0, int(time() * 1000) - ms)} ms ago" if isinstance(ms, int) and ms >= 0 else ms


def _change_voters(client: Client, args: argparse.Namespace) -> None:
    """Add or remove a voter. To add a controller, --command-config must be that controller's settings file."""
    if args.verb == "add-controller":
        members.add_node_of(client, NodeFile(required(args, "command-config"), args.node_file), dry_run=args.dry_run)
        return
    node, directory = required(args, "controller-id"), required(args, "controller-directory-id")
    members.remove_node(client, node, directory, dry_run=args.dry_run)
    if args.unregister:
        if not args.dry_run:
            unregister_controller(client, node)
        print(f"{'DRY RUN of unregistering' if args.dry_run else 'Unregistered'} KRaft controller {node}")
