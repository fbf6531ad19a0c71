"""The command `odradek cluster rebalance` shows a plan of `tools.balance` with its reasons, and carries it out.

Invariant: without --execute or --cancel nothing is changed.
"""

import argparse
import sys
from collections.abc import Sequence

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import sized
from odradek.io.cli.operate.partition import reassignment_file
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors, show_result
from odradek.io.cli.shared.progress import StatusLine
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, put
from odradek.io.cli.shared.value_types import rate
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.throttles import throttled
from odradek.io.tools.balance.execution import Execution, cancel
from odradek.io.tools.balance.model import CAPACITY, LOADS, Change, Impossible, Plan, Wishes
from odradek.io.tools.balance.planner import plan
from odradek.io.tools.balance.survey import survey
from odradek.io.tools.destructive.steps import cancelling_moves, removing_replicas
from odradek.io.tools.formats.jsonlines import row_line

ROWS_MAX = 50
CANCELLING = cancelling_moves("all partitions", "All replication throttles end, also those that were set by hand.")


def rebalance(argv: list[str]) -> int:
    """Run `odradek cluster rebalance`, which shows a plan, executes it, or cancels all reassignments."""
    args = _options(argv)
    with client(args) as connected, StatusLine(sys.stderr if args.output == "json" else None) as status:
        if args.cancel:
            return _cancel(args, connected, status)
        if args.execute:
            _execute(args, connected, status)
        elif _proposed(args, connected, status):
            print("Nothing was changed: add --execute, and --throttle on a busy cluster.", file=sys.stderr)
    return 0


def _cancel(args: argparse.Namespace, connected: Client, status: StatusLine) -> int:
    cancellation = cancel(connected, status)
    left_out = cancellation.left_out
    count = len(cancellation.outcomes) - len(left_out)
    for step in cancellation.described() if left_out else [CANCELLING]:
        announce(connected, step)
    throttles = "; those that go on keep their throttles" if left_out else ", and removed all replication throttles"
    show_result(args.output, f"Cancelled {count} reassignments{throttles}.", reassignments=count, result="cancelled")
    return show_errors(str(cancellation.outcomes[partition]) for partition in left_out)


def _execute(args: argparse.Namespace, connected: Client, status: StatusLine) -> None:
    execution = Execution(connected, args.throttle, status)
    try:
        execution.finish_running()
        execution.run(_proposed(args, connected, status), args.parallel)
    except KeyboardInterrupt, SystemExit:
        status.show("")
        print(
            "odradek: stopped; copies that have begun go on with their throttle: run the same command to continue, or "
            "use --cancel",
            file=sys.stderr,
        )
        raise
    if args.throttle is None and any(throttled(connected)):
        print("Warning: replication throttles are set; --cancel removes them.", file=sys.stderr)
    for node in args.remove_broker:
        status.say(
            f"Broker {node} is empty: stop it before topics are created, then run odradek cluster unregister {node}."
        )


def _proposed(args: argparse.Namespace, connected: Client, status: StatusLine) -> Sequence[Change]:
    """Compute the plan, or read it from `--plan`; print its changes, and return them."""
    proposal = None if args.plan else _planned(args, connected, status)
    changes = _from_file(connected, args.plan) if proposal is None else proposal.changes
    shrinking = [
        TopicPartition(*change.load[:2]) for change in changes if len(change.replicas) < len(change.load.replicas)
    ]
    announce(connected, removing_replicas(shrinking), preview=not args.execute)
    if args.output == "json":
        rows = [
            {
                "topic": change.load.topic,
                "partition": change.load.partition,
                "replicas": change.replicas,
                "why": change.why,
            }
            for change in changes
        ]
        put(row_line({"version": 1, "partitions": rows}))
    else:
        put(
            ("" if proposal is None else _plan_tables(proposal)) + _changes(changes, None if args.verbose else ROWS_MAX)
        )
    return changes


def _planned(args: argparse.Namespace, connected: Client, status: StatusLine) -> Plan:
    status.show(f"measuring the traffic for {args.sample} s")
    sites, loads = survey(connected, args.sample)
    known = {site.id for site in sites} | {node for load in loads for node in load.replicas}
    for node in sorted(set(args.remove_broker) - known):
        print(f"Warning: broker {node} is not running and has no replicas.", file=sys.stderr)
    status.show(f"planning for {len(loads)} partitions")
    plan_options = Wishes(tuple(args.add_broker), tuple(args.remove_broker), args.tolerance, args.disk_percent)
    try:
        return plan(sites, loads, plan_options)
    except Impossible as error:
        raise Failed(str(error)) from None
    finally:
        status.show("")


def _from_file(connected: Client, path: str) -> list[Change]:
    targets = reassignment_file(path)
    loads = {TopicPartition(*load[:2]): load for load in survey(connected, 0)[1]}
    for partition in sorted(targets.keys() - loads.keys()):
        raise Failed(f"{path} names the partition {partition}, which does not exist: make a new plan")
    return [
        Change(loads[partition], new, (path,)) for partition, new in targets.items() if new != loads[partition].replicas
    ]


def _amount(goal: str, value: int) -> str:
    if goal.startswith("bytes"):
        return f"{sized(value)}/s"
    return sized(value) if goal in ("capacity", "disk") else str(value)


def _plan_tables(proposal: Plan) -> str:
    def verdict(goal: str, miss: int) -> str:
        return f"off by {_amount(goal, miss)}" if miss else "met"

    def shift(node: int, goal: int) -> str:
        old, new = (_amount(LOADS[goal], standing.loads[node][goal]) for standing in (proposal.before, proposal.after))
        return old if old == new else f"{old} -> {new}"

    before, after = proposal.before.misses, proposal.after.misses
    goals = [(goal, verdict(goal, before[goal]), verdict(goal, after[goal])) for goal in before]
    columns = [goal for goal in range(len(LOADS)) if goal != CAPACITY]
    head = ["BROKER", *(LOADS[goal].upper().replace(" ", "-") for goal in columns)]
    nodes = [(node, *(shift(node, goal) for goal in columns)) for node in proposal.before.loads]
    return f"{table(('GOAL', 'NOW', 'PLANNED'), goals)}\n{table(head, nodes)}\n"


def _changes(changes: Sequence[Change], limit: int | None) -> str:
    if not changes:
        return "There is nothing to move.\n"
    rows = [
        (
            *change.load[:2],
            _ids(change.load.replicas),
            _ids(change.replicas),
            sized(change.copied),
            "; ".join(change.why),
        )
        for change in changes[:limit]
    ]
    rest = f"... and {len(changes) - len(rows)} more, which -v shows\n" if len(rows) < len(changes) else ""
    copies, size = sum(len(change.adding) for change in changes), sized(sum(change.copied for change in changes))
    summary = f"{len(changes)} partitions change; {copies} replicas with {size} are copied.\n"
    return f"{table(('TOPIC', 'PARTITION', 'REPLICAS', 'NEW-REPLICAS', 'COPIED', 'WHY'), rows)}{rest}\n{summary}"


def _ids(nodes: Sequence[int]) -> str:
    return ",".join(map(str, nodes))


def _nodes(text: str) -> list[int]:
    return [int_range(0, 2**31 - 1)(part) for part in text.split(",")]


def _options(argv: list[str]) -> argparse.Namespace:
    parser = Parser(
        "odradek cluster rebalance",
        "Spread replicas and leaders over the brokers.  Without --execute it only shows the plan.",
        "examples:\n"
        "  odradek cluster rebalance\n"
        "  odradek cluster rebalance --execute --throttle 50MB     # ^C stops; the same command continues\n"
        "  odradek cluster rebalance --remove-broker 3 --execute\n"
        "  odradek cluster rebalance -o json > plan.json; odradek cluster rebalance --plan plan.json --execute",
    )
    add = parser.add_argument
    add("--add-broker", type=_nodes, action="extend", default=[], metavar="ID,…", help="copy only to these brokers")
    add("--remove-broker", type=_nodes, action="extend", default=[], metavar="ID,…", help="empty these brokers")
    add("--tolerance", type=int_range(0, 100), default=10, metavar="PERCENT", help="around each broker's share (10)")
    add("--disk-percent", type=int_range(1, 100), default=80, metavar="PERCENT", help="how full a disk may be (80)")
    add(
        "--sample", type=int_range(0, 3600), default=3, metavar="S", help="seconds to measure traffic; 0 ignores it (3)"
    )
    add("--plan", metavar="FILE", help="use this plan, from -o json, instead of a new one")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--execute", action="store_true", help="make the changes, and wait for them")
    action.add_argument("--cancel", action="store_true", help="cancel all reassignments, and remove all throttles")
    add("--throttle", type=rate, metavar="BYTES", help="how much each broker copies per second (no limit)")
    add("--parallel", type=int_range(1, 1000), default=10, metavar="N", help="copies at once for each broker (10)")
    output_option(parser, "a reassignment for Kafka's tool")
    add("-v", "--verbose", action="store_true", help=f"show more than {ROWS_MAX} changes")
    add_cluster_options(parser, streams=True)
    args = parser.parse_args(argv)
    if args.plan and (args.add_broker or args.remove_broker):
        raise Usage("--plan names all changes: leave out --add-broker and --remove-broker")
    return args
