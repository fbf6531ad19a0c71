"""The command `odradek cluster serve` runs a node for each core of this machine, from one configuration.

`io.broker.supervisor` derives the settings of each node, and runs the nodes.

Invariant: an error in the settings or in a data directory is reported before any node starts.
"""

import argparse
import os
import sys
from contextlib import ExitStack, suppress

import trio

from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker
from odradek.core.types import VERSION
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.parent import end_with_parent
from odradek.io.base.system import system
from odradek.io.broker import serve as single
from odradek.io.broker.logs.log_stream import non_blocking
from odradek.io.broker.logs.notes import Notes
from odradek.io.broker.memory import with_divided_target
from odradek.io.broker.startup.process import SERVE
from odradek.io.broker.storage.datadir import Unusable
from odradek.io.broker.supervisor.directories import further_nodes, prepare, settings_file
from odradek.io.broker.supervisor.layout import ID_STEP, NodeSettings, layout
from odradek.io.broker.supervisor.supervisor import Supervisor
from odradek.io.cli.shared.terminal import Parser, int_range

NODES_MAX = 256


def serve(argv: list[str]) -> int:
    """Run `odradek cluster serve`: derive the settings of the nodes, prepare their directories, and supervise them."""
    own, rest = _parser().parse_known_args(argv)
    try:
        args = single.options(rest)
        if args.ephemeral:
            raise Usage("cluster serve keeps its data: remove --ephemeral, or use odradek cluster dev")
        if args.exit_with_parent:
            end_with_parent()
        address_warnings: list[str] = []
        properties = single.properties_of(args, address_warnings.extend)
        count = own.nodes or _usual_count(parse_broker(properties).log_dirs[0])
        properties = with_divided_target(properties, count)
        with ExitStack() as held:
            nodes = layout(
                properties, count, own.port_step, lambda: held.enter_context(system.held_port()).getsockname()[1]
            )
            _run(nodes, prepare(nodes), args, address_warnings)
    except single.CannotStart as error:
        raise (Usage if error.code == 2 else Failed)(str(error)) from None
    except ConfigError as error:
        raise Failed(f"{error.name}: {error.message}") from None
    except Unusable as error:
        raise Failed(str(error)) from None
    return 0


def _parser() -> Parser:
    parser = Parser(
        "odradek cluster serve",
        "Run several nodes on this machine as one cluster, until SIGINT or SIGTERM.  A node that ends is started\n"
        "again.  All other options are those of odradek serve, and describe the first node.",
        "examples:\n"
        "  odradek cluster serve --data-dir /var/lib/odradek\n"
        "  odradek cluster serve --nodes 8 --config server.properties",
    )
    parser.add_argument(
        "-n", "--nodes", type=int_range(1, NODES_MAX), metavar="N", help="how many (those with data, else one a core)"
    )
    parser.add_argument(
        "--port-step", type=int_range(1, 10_000), default=10, metavar="N", help="from a node's ports to the next's (10)"
    )
    return parser


def _usual_count(root: str) -> int:
    if stored := further_nodes(root):
        return min(NODES_MAX, max(stored) // ID_STEP + 1)
    return min(NODES_MAX, os.process_cpu_count() or 1)


def _run(nodes: list[NodeSettings], cluster_id: str, args: argparse.Namespace, address_warnings: list[str]) -> None:
    first = nodes[0].config
    root, ids = first.log_dirs[0], [node.config.node_id for node in nodes]
    more = [] if args.busy_poll_us is None else [f"--busy-poll-us={args.busy_poll_us}"]
    options = ["--owned=", "--supervised", *more]
    commands = {node_id: [*SERVE, f"--config={settings_file(root, node_id)}", *options] for node_id in ids}

    def ready() -> None:
        where = f"{','.join(node.address for node in nodes)}, nodes {' '.join(map(str, ids))}, data in {root}"
        with suppress(OSError):
            print(
                f"odradek {VERSION} ready on {where}, durability {first.durability}, cluster id {cluster_id}",
                flush=True,
            )

    notes = Notes(non_blocking(sys.stderr), first.logger_level, first.logger_format)
    notes.open_error_log("supervisor")
    for warning in address_warnings:
        notes.tell(single.CHECK_ADDRESSES, level="warning", why=warning)
    single.warn_of_settings(first, notes)
    failure = trio.run(Supervisor(commands, notes, ready).run)
    if failure:
        raise Failed(failure)
