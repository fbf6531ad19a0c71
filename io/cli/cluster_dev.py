"""The command `odradek cluster dev` runs a cluster of several nodes on this machine.

Invariant: it leaves no process behind, however it ends.
"""

import argparse
import os
import re
import signal
import sys
import time

from odradek.io.base.errors import Failed
from odradek.io.cli.dev_control import VERBS, NodeControl, control
from odradek.io.cli.starting import prepare, provide, ready_json, start_options
from odradek.io.cli.terminal import Parser, counted
from odradek.io.testing import Broker, BrokerFailed, Cluster

NODES_MAX = 9

LOOK_S = 0.2
"""Time between two checks of which nodes still run."""


def dev(argv: list[str]) -> int:
    """`cluster dev`."""
    if argv and argv[0] in VERBS:
        return control(argv)
    parser = Parser(
        "odradek cluster dev",
        "Run a cluster of real processes on this machine until ^C.",
        "examples:\n"
        "  odradek cluster dev\n"
        "  odradek cluster dev --nodes 5 --data-dir ./cluster     # kept, and used again the next time\n"
        "  odradek cluster dev restart 2     # from another terminal; also stop, kill, start, pause, resume",
    )
    parser.add_argument("-n", "--nodes", type=counted(1, NODES_MAX), default=3, metavar="N", help="how many (3)")
    parser.add_argument("--data-dir", metavar="DIR", help="keep the data there (a temporary directory)")
    parser.add_argument(
        "--base-port",
        type=counted(0, 65_535 - 2 * NODES_MAX),
        default=9092,
        metavar="PORT",
        help="the first port for clients; the other nodes and the quorum use the next ones; 0: any free ports (9092)",
    )
    parser.add_argument("--faults", action="store_true", help="accept the faults of odradek fault")
    start_options(parser)
    chosen = parser.parse_args(argv)
    check_size(chosen)
    declared = prepare(chosen, registry=False)
    cluster = Cluster(
        chosen.nodes, durability="sync" if chosen.data_dir else "replicated", home=chosen.data_dir,
        base_port=chosen.base_port, faults=chosen.faults,
    )  # fmt: skip
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Shells let a background command (`&`) ignore SIGINT.
    orders = None
    try:
        cluster.start()
        orders = node_control(cluster)
        kept = f", data in {chosen.data_dir}" if chosen.data_dir else ""
        provide(declared, cluster.bootstrap_servers)
        text = f"{chosen.nodes} nodes ready on {cluster.bootstrap_servers}{kept}, cluster id {cluster.cluster_id}"
        print(ready_json(cluster) if chosen.ready_json else text, flush=True)
        watch(cluster.nodes, orders)
        raise Failed("all nodes have ended")
    except BrokerFailed as error:
        raise Failed(str(error)) from None
    except (KeyboardInterrupt, SystemExit):
        return _stop(cluster)
    finally:
        if orders is not None:
            orders.close()
        cluster.close()


def node_control(cluster: Cluster) -> NodeControl | None:
    """Open the control socket. If that fails, warn and return None: the cluster is useful without the socket too."""
    try:
        return NodeControl(cluster)
    except OSError as error:
        print(f"Warning: single nodes cannot be restarted: {error}", file=sys.stderr)
        return None


def _stop(cluster: Cluster) -> int:
    try:
        cluster.stop()
    except BrokerFailed as error:
        raise Failed(str(error)) from None
    return 0


def check_size(chosen: argparse.Namespace) -> None:
    """Raise `Failed` if the data directory was used with another number of nodes. The settings name all voters, so with
    another number two leaders could be elected."""
    if chosen.data_dir is None or not os.path.isdir(chosen.data_dir):
        return
    stored = sum(re.fullmatch(r"node-\d+", name) is not None for name in os.listdir(chosen.data_dir))
    if stored not in (0, chosen.nodes):
        raise Failed(f"{chosen.data_dir} has the data of {stored} nodes: use --nodes {stored}, or another directory")


def watch(nodes: tuple[Broker, ...], orders: NodeControl | None = None) -> None:
    """Serve commands from the control socket `orders`, and report each node that exits by itself.

    Returns when the last running node has exited in that way.
    """
    wait = time.sleep if orders is None else orders.serve
    while True:
        wait(LOOK_S)
        for number, node in enumerate(nodes, 1):
            if node.exit_code is not None:
                print(f"node {number} ended with exit code {node.exit_code}: {node.last_words()}", flush=True)
                node.kill()
                if all(other.pid is None for other in nodes):
                    return
