"""The command `odradek version`: the release of this installation, and of the nodes of a cluster."""

import sys

from odradek.core.records.fields import COMPILED
from odradek.core.types import VERSION
from odradek.io.broker.compiled import UnusableBuild, chosen_build, why_unused
from odradek.io.cli.shared.listings import output_option, show_result, show_rows
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, run
from odradek.io.client.admin.cluster import describe_as_allowed
from odradek.io.client.admin.releases import releases


def main(argv: list[str]) -> int:
    """Run `odradek version`; returns the exit code."""
    return run(version, argv)


def version(argv: list[str]) -> int:
    """Print the release of this installation or, with `-b`, of each node of that cluster."""
    parser = Parser(
        "odradek version",
        "Show the release of this command.  With -b, show the release of each node of that cluster instead.",
        "examples:\n  odradek version\n  odradek version -b localhost:9092",
    )
    output_option(parser)
    add_cluster_options(parser, controllers=True)
    args = parser.parse_args(argv)
    if args.brokers is None:
        _show_installation(args.output)
        return 0
    with client(args) as connected:
        nodes = releases(connected, describe_as_allowed(connected))
    show_rows(args.output, "NODE ADDRESS RELEASE", [(node.node, str(node.address), node.release) for node in nodes])
    return 0


def _show_installation(output: str) -> None:
    """Print the release, and which parts run compiled.  In text, the parts go to standard error, because scripts read
    the release from the only line of standard output."""
    kernel = "compiled" if COMPILED else "interpreted"
    try:
        request_path = "interpreted" if chosen_build() is None else "compiled"
    except UnusableBuild as error:
        request_path = f"unusable ({error})"
    show_result(output, f"odradek {VERSION}", release=VERSION, kernel=kernel, request_path=request_path)
    if output != "json":
        sys.stdout.flush()
        print(f"record kernel: {kernel}\nrequest path: {request_path}", file=sys.stderr)
        if request_path == "interpreted" and (why := why_unused()):
            print(why, file=sys.stderr)
