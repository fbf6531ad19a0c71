"""The command `odradek cluster dev` runs a cluster of several nodes on this machine.

Invariant: it leaves no process behind, however it ends.
"""

import argparse
import signal
import sys
import time

from odradek.io.base.errors import Failed
from odradek.io.cli.shared.terminal import Parser
from odradek.io.cli.start.dev_control import VERBS, Control, NodeControl, control
from odradek.io.cli.start.local_brokers import HazardPrinter, add_options, new_cluster, owning, showing_warnings
from odradek.io.cli.start.starting import prepare, print_ready, provide, ready_json
from odradek.io.testing import Broker, BrokerFailed, Cluster
from odradek.io.tools.apply.declarations import Declared

POLL_S = 0.2
"""Time between two checks of which nodes still run."""


def dev(argv: list[str]) -> int:
    """Run `odradek cluster dev`: start a local cluster and keep it until ^C, or pass a verb such as `restart` to one
    that runs."""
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
    add_options(parser, nodes=3, port=9092, port_aliases=["--base-port"])
    args = parser.parse_args(argv)
    declared = prepare(args, registry=False)
    cluster = new_cluster(args, {})
    with owning(cluster, args):
        return _serve(cluster, declared, args)


def _serve(cluster: Cluster, declared: Declared, args: argparse.Namespace) -> int:
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Shells let a background command (`&`) ignore SIGINT.
    commands = None
    try:
        with showing_warnings():
            cluster.start()
        commands = node_control(cluster)
        kept = f", data in {args.data_dir}" if args.data_dir else ""
        provide(declared, cluster.bootstrap_servers)
        text = f"{args.nodes} nodes ready on {cluster.bootstrap_servers}{kept}, cluster id {cluster.cluster_id}"
        print_ready(ready_json(cluster) if args.ready_json else text)
        watch(cluster.nodes, commands)
        raise Failed("all nodes have ended")
    except BrokerFailed as error:
        raise Failed(str(error)) from None
    except KeyboardInterrupt, SystemExit:
        return _stop(cluster)
    finally:
        if commands is not None:
            commands.close()


def node_control(cluster: Cluster) -> NodeControl | None:
    """Open the socket on which the running cluster receives commands such as `odradek cluster dev restart 2`. If
    that fails, warn and return None, because the cluster is still useful without the socket."""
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


def watch(nodes: tuple[Broker, ...], orders: Control | None = None) -> None:
    """Serve commands from the control socket `orders`, and report hazards and each node that exits by itself.
    Returns when the last running node has exited in that way."""
    wait = time.sleep if orders is None else orders.serve
    hazards = HazardPrinter()
    while True:
        try:
            wait(POLL_S)
        finally:  # Also after ^C.
            hazards.print_new(nodes)
        for number, node in enumerate(nodes, 1):
            if node.exit_code is not None:
                print(f"node {number} ended with exit code {node.exit_code}: {node.last_words()}", flush=True)
                node.kill()
                if all(other.pid is None for other in nodes):
                    return
