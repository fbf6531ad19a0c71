"""The command `odradek random-uuid`: prints an id in Kafka's format, like `kafka-storage.sh random-uuid`."""

import os
from random import Random

from odradek.core.controller.state.identity import new_cluster_id
from odradek.io.cli.shared.terminal import Parser, run


def main(argv: list[str]) -> int:
    """Run `odradek random-uuid`; returns the exit code."""
    return run(_print, argv)


def _print(argv: list[str]) -> int:
    Parser("odradek random-uuid", "Print a new id, for a cluster or a directory.", "").parse_args(argv)
    print(new_cluster_id(Random(os.urandom(32))))
    return 0
