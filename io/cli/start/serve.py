"""This is the entry point of `odradek serve`.

It passes the broker a function that creates the topics declared by `--init` and `KAFKA_CREATE_TOPICS`, because the tool
for that is in a higher layer than the broker.

Invariant: without declarations the tool is not imported.
"""

import argparse
import os
from collections.abc import Callable

from odradek.io.base.errors import Failed
from odradek.io.broker import serve


def main(argv: list[str]) -> int:
    """Run `odradek serve`; returns the exit code."""
    return serve.main(argv, _populating)


def _populating(args: argparse.Namespace) -> Callable[[str, bool], list[str]] | None:
    if not any(args.init) and not (args.env and os.environ.get("KAFKA_CREATE_TOPICS")):
        return None
    from odradek.io.tools.apply.declared import read_declared  # noqa: PLC0415 - start-up time
    from odradek.io.tools.apply.populate import populate  # noqa: PLC0415

    declared = read_declared(list(filter(None, args.init)), os.environ if args.env else {})

    def create(brokers: str, growing: bool) -> list[str]:
        if not brokers:
            raise Failed("declared topics need a PLAINTEXT listener: create them with odradek topic create")
        return populate(brokers, declared, growing)

    return create
