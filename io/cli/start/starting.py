"""The steps that `run`, `dev` and `cluster dev` share beside the start of their brokers: declared topics and records,
the ready line in JSON, and exiting with the parent process.

Invariant: an invalid file is reported before any process starts.
"""

import argparse
import os

from odradek.io.base.parent import end_with_parent
from odradek.io.broker.startup.ready import ready_line
from odradek.io.cli.shared.terminal import discard_output, warn_harmless
from odradek.io.testing import Broker, Cluster
from odradek.io.testing import declared as set_up
from odradek.io.tools.apply.declarations import Declared
from odradek.io.tools.apply.declared import read_declared


def prepare(args: argparse.Namespace, registry: bool) -> Declared:
    """Apply `--exit-with-parent`, and read the topics, schemas and records that `--init` and KAFKA_CREATE_TOPICS
    declare. Raises `Failed`.

    `registry` is whether the command runs a schema registry.
    """
    if args.exit_with_parent:
        end_with_parent()
    return read_declared(list(filter(None, args.init)), os.environ, registry)


def print_ready(*lines: str) -> None:
    """Print the lines that say that the brokers are ready. If the output is closed, the brokers run on."""
    try:
        print(*lines, sep="\n", flush=True)
    except BrokenPipeError:
        discard_output()


def provide(declared: Declared, brokers: str, registry_url: str | None = None) -> None:
    """Create the declared schemas, topics and records, and print the warnings. Raises `Failed`."""
    set_up.provide(declared, brokers, registry_url, warn_harmless)


def ready_json(brokers: Broker | Cluster, **urls: str) -> str:
    """Return the JSON line that `--ready-json` prints. It has the same fields as that of `odradek serve`."""
    cluster_id = brokers.cluster_id if isinstance(brokers, Cluster) else brokers.ready_line.rpartition(" ")[2]
    return ready_line(brokers.bootstrap_servers, cluster_id, **urls)
