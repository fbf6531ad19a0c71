"""The command `odradek fault` adds, lists and removes injected faults in nodes that run with `--faults`.

Invariant: `add` prints only the id of the fault, for scripts.
"""

import argparse
import shlex

from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.shared.listings import output_option, show_result, show_rows
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, run, verbs
from odradek.io.faults.control import Faults
from odradek.io.faults.fault import EVERY_FAULT, KINDS, WAYS, Fault

PROG = "odradek fault"


def main(argv: list[str]) -> int:
    """Run `odradek fault …`; returns the exit code."""
    table = {
        "add": (adding, "let requests fail"),
        "list": (listing, "show the faults, and how often they struck"),
        "remove": (removing, "end faults"),
    }
    return run(lambda rest: verbs(PROG, "Faults for tests, in nodes that run with --faults.", table, rest), argv)


def adding(argv: list[str]) -> int:
    """Run `odradek fault add KIND`, which injects a fault and prints its id."""
    parser = Parser(
        f"{PROG} add",
        "Make the requests that match all options fail.  Prints the id of the fault.",
        "kinds:\n" + "".join(f"  {kind:<7}{text}\n" for kind, text in KINDS.items()) + "\nexamples:\n"
        "  odradek fault add error --api Produce --error NOT_ENOUGH_REPLICAS --topic orders --times 3\n"
        "  odradek fault add delay --ms 2000 --client-id billing",
    )
    _fault_options(parser)
    args, faults = _parsed(parser, argv)
    added = faults.add(_described_fault(args)).id
    show_result(args.output, added, id=added, result="added")
    return 0


def parse_fault(text: str) -> tuple[Fault, list[int]]:
    """Parse the words that would follow `odradek fault add` into the fault, and the ids of the nodes that `--node`
    names. Raises `Usage`."""
    parser = Parser(f"{PROG} add", "", "")
    _fault_options(parser)
    _node_option(parser)
    try:
        words = shlex.split(text)
    except ValueError as error:
        raise Usage(f"the fault {ascii(text)[:80]}: {error}") from None
    if any(word.startswith(("-h", "--help")) for word in words):  # The parser would print its help, and exit.
        raise Usage(f"for the options of a fault, run {PROG} add --help")
    args = parser.parse_args(words)
    return _described_fault(args), args.node


def _fault_options(parser: Parser) -> None:
    add = parser.add_argument
    add("kind", metavar="KIND")
    add("--client-id", metavar="ID")
    add("--api", metavar="NAME", help="Produce, Fetch, OffsetCommit, …")
    add("--topic", metavar="NAME")
    add("-p", "--partition", type=int, metavar="N")
    add("--times", type=int, metavar="N", help="only this many requests on each node (all)")
    add("--error", metavar="CODE", help="its name or number")
    add("--ms", type=int, help="the delay, or the time until the connection closes")
    add("--way", choices=WAYS, help="before the request is served, or before the response is sent (out)")


def _described_fault(args: argparse.Namespace) -> Fault:
    try:
        return Fault(*(getattr(args, name) for name in Fault._fields)).checked()
    except ValueError as error:
        raise Usage(f"{error} (see {PROG} add --help)") from None


def listing(argv: list[str]) -> int:
    """Run `odradek fault list`, which shows the injected faults of each node, and how often each has taken effect."""
    parser = Parser(f"{PROG} list", "Show the faults of each node.", "examples:\n  odradek fault list -o json")
    args, faults = _parsed(parser, argv)
    head = " ".join(("id", "broker", *Fault._fields, "hits")).upper().replace("_", "-")
    show_rows(
        args.output,
        head,
        [(injected.id, injected.node, *injected.fault, injected.hits) for injected in faults.listed()],
    )
    return 0


def removing(argv: list[str]) -> int:
    """Run `odradek fault remove`, which ends the named faults, or all."""
    parser = Parser(f"{PROG} remove", "End faults.", "examples:\n  odradek fault remove --all")
    parser.add_argument("ids", nargs="*", metavar="ID")
    parser.add_argument("--all", action="store_true", help="all faults")
    args, faults = _parsed(parser, argv)
    if bool(args.ids) == args.all:
        raise Usage("name the faults: their ids, or --all")
    for name in sorted(set(args.ids) - {injected.id for injected in faults.listed()}):
        raise Failed(f"there is no fault {name!r}: odradek fault list shows them")
    for name in args.ids or [EVERY_FAULT]:
        faults.remove(name)
        if args.output == "json":
            show_result(args.output, "", id=name, result="removed")
    return 0


def _node_option(parser: Parser) -> None:
    node = int_range(0, 2**31 - 1)
    parser.add_argument("--node", type=node, action="append", default=[], metavar="ID", help="only this broker (all)")


def _parsed(parser: Parser, argv: list[str]) -> tuple[argparse.Namespace, Faults]:
    _node_option(parser)
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    return args, Faults(lambda: client(args), args.node)
