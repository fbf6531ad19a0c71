"""The commands `odradek cluster add-controller`, `remove-controller` and `unregister` change the members of a cluster.
They print the same messages as Kafka's tools."""

from odradek.core.controller.state.identity import id_bytes, id_text
from odradek.core.raft.voters import ReplicaKey
from odradek.core.types import NodeId
from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.shared.configured import NodeFile
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range
from odradek.io.client import Client
from odradek.io.client.admin.cluster import (
    add_voter,
    describe_cluster,
    remove_voter,
    unregister_broker,
    unregister_controller,
)
from odradek.io.client.link import Address
from odradek.io.tools.destructive import steps
from odradek.io.tools.destructive.steps import DestructiveStep
from odradek.io.tools.destructive.unregistering import remaining_replicas, unregistering_broker

PROG = "odradek cluster"
NODES = int_range(0, 2**31 - 1)


def add_controller(argv: list[str]) -> int:
    """Run `odradek cluster add-controller`, which makes the controller of a settings file a voter."""
    parser = Parser(
        f"{PROG} add-controller",
        "Make a controller a voter.  It must be running and have caught up.  Run this on its machine: the "
        "ids come from its settings and its data directory.",
        "examples:\n  odradek cluster add-controller --config node4.properties -b node1:9092",
    )
    parser.add_argument("-c", "--config", metavar="FILE", required=True, help="the controller's server.properties")
    parser.add_argument("--dry-run", action="store_true", help="only show the request")
    output_option(parser)
    add_cluster_options(parser, controllers=True)
    args = parser.parse_args(argv)
    with client(args) as connected:
        add_node_of(connected, NodeFile(args.config), dry_run=args.dry_run, output=args.output)
    return 0


def add_node_of(connected: Client, file: NodeFile, *, dry_run: bool, output: str = "text") -> None:
    """Make the controller of a settings file a voter, and print the result."""
    from odradek.io.broker.storage.datadir import Unusable, read_identity  # noqa: PLC0415 - start-up time

    node_id, directory, is_controller = file.storage()
    if not is_controller:
        raise Failed(f"{file.path} is not the file of a controller: see process.roles")
    try:
        identity = read_identity(directory, node_id)
    except Unusable as error:
        raise Failed(str(error)) from None
    if identity is None:
        raise Failed(f"{directory} is not formatted: use odradek format, and start the controller first")
    endpoints = file.controller_endpoints()
    if not dry_run:
        add_voter(connected, ReplicaKey(NodeId(node_id), identity.directory_id), endpoints)
    shown = ", ".join(f"{endpoint.name}://{Address(endpoint.host, endpoint.port)}" for endpoint in endpoints)
    done = "DRY RUN of adding" if dry_run else "Added"
    text = f"{done} controller {node_id} with directory id {id_text(identity.directory_id)} and endpoints: {shown}"
    show_result(output, text, controller=node_id, result="dry-run" if dry_run else "added")


def remove_controller(argv: list[str]) -> int:
    """Run `odradek cluster remove-controller ID`, which removes a controller from the voters."""
    parser = Parser(
        f"{PROG} remove-controller",
        "Remove a controller from the voters.  It may have stopped already.",
        "examples:\n  odradek cluster remove-controller 4",
    )
    parser.add_argument("node", metavar="ID", type=NODES)
    parser.add_argument(
        "-d", "--controller-directory-id", metavar="DIRECTORY", help="the directory id of the voter (looked up)"
    )
    parser.add_argument("--dry-run", action="store_true", help="only show the request")
    output_option(parser)
    add_cluster_options(parser, controllers=True)
    args = parser.parse_args(argv)
    with client(args) as connected:
        remove_node(connected, args.node, args.controller_directory_id, dry_run=args.dry_run, output=args.output)
    return 0


def remove_node(connected: Client, node: int, directory_id: str | None, *, dry_run: bool, output: str = "text") -> None:
    """Remove a controller from the voters, and print the result. Without `directory_id`, that id is looked up."""
    directory = _directory(connected, node, directory_id)
    if not dry_run:
        remove_voter(connected, ReplicaKey(NodeId(node), directory))
    step = DestructiveStep(
        f"This removes controller {node} from the voters.",
        "It can be added again.",
        ("Until then, the quorum may survive fewer failures.",),
    )
    announce(connected, step, preview=dry_run)
    done = "DRY RUN of removing" if dry_run else "Removed"
    text = f"{done} KRaft controller {node} with directory id {id_text(directory)}"
    show_result(output, text, controller=node, result="dry-run" if dry_run else "removed")


def _directory(connected: Client, node: int, given: str | None) -> bytes:
    if given is not None:
        directory_id = id_bytes(given)
        if directory_id is None:
            raise Usage(f"{given[:80]!r} is not a directory id: odradek cluster describe shows them")
        return directory_id
    quorum = describe_cluster(connected).quorum
    voters = [] if quorum is None else [voter for voter in quorum.voters if voter.id == node]
    if not voters:
        raise Failed(f"node {node} is not a voter: odradek cluster describe shows the voters")
    return voters[0].directory


def unregister(argv: list[str]) -> int:
    """Run `odradek cluster unregister ID`, which removes the registration of a broker or a controller."""
    parser = Parser(
        f"{PROG} unregister",
        "Remove the registration of a broker that will not return.  It must have been stopped.  A warning names "
        "the partitions that it still has.",
        "examples:\n  odradek cluster unregister 4\n  odradek cluster unregister --controller 7",
    )
    parser.add_argument("node", metavar="ID", type=NODES)
    parser.add_argument(
        "--controller", action="store_true", help="the node is a controller only, and was removed from the voters"
    )
    output_option(parser)
    add_cluster_options(parser, controllers=True)
    args = parser.parse_args(argv)
    with client(args) as connected:
        if args.controller:
            unregister_controller(connected, args.node)
            announce(connected, steps.unregistering(f"controller {args.node}"))
            text = f"Controller {args.node} is no longer registered."
            show_result(args.output, text, controller=args.node, result="unregistered")
        else:
            remove_broker(connected, args.node, output=args.output)
    return 0


def remove_broker(connected: Client, node: int, output: str = "text") -> None:
    """Remove the registration of a broker, and print the result, with a warning that names its partitions."""
    remaining = remaining_replicas(connected, node)
    unregister_broker(connected, node)
    announce(connected, unregistering_broker(node, remaining))
    show_result(
        output,
        f"Broker {node} is no longer registered.",
        broker=node,
        result="unregistered",
        partitions=None if remaining is None else list(map(str, remaining.partitions)),
        only_copies=None if remaining is None else list(map(str, remaining.only_copies)),
    )
