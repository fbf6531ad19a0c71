"""The command `odradek group` lists, describes and deletes groups, with the columns of Kafka's tool.

The verbs `alter`, `reset-offsets` and `explain` have files of their own.

Invariant: an unknown number is shown as `-`, never as 0.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import zip_longest

from odradek.core.errors import ErrorCode
from odradek.io.base.text import shown
from odradek.io.cli.manage.group_waiting import (
    Waiting,
    mention_waiting,
    read_waiting,
    read_waiting_briefly,
    show_waiting,
)
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.lazily import verb_in
from odradek.io.cli.shared.listings import output_option, show_errors, show_result, show_rows, show_vanished
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, positive, put, run, verbs, warn_harmless
from odradek.io.client import Client, TopicPartition, missing
from odradek.io.client.admin.activity import hidden_topics_of
from odradek.io.client.admin.group_kinds import SHARE
from odradek.io.client.admin.groups import (
    EMPTY,
    Group,
    GroupState,
    Member,
    Position,
    by_topic,
    delete_groups,
    group_state,
    groups_by_broker,
    merged,
)
from odradek.io.client.admin.lag import ConsumerLag, lag_of, log_ends, offsets_in
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.tasks import await_earlier_tasks, together
from odradek.io.tools.destructive import steps

PROG = "odradek group"
UNKNOWN_LAGS = "the lags of some partitions"
COLUMNS = (
    "GROUP",
    "TOPIC",
    "PARTITION",
    "CURRENT-OFFSET",
    "LOG-END-OFFSET",
    "LAG",
    "CONSUMER-ID",
    "HOST",
    "CLIENT-ID",
)

Row = tuple[object, ...]


def main(argv: list[str]) -> int:
    """Run `odradek group …`; returns the exit code."""
    table = {
        "list": (listing, "list the groups"),
        "describe": (describe, "show offsets, lag and members"),
        "explain": (explain, "show why a group rebalanced, and how long partitions stood still"),
        "alter": (verb_in("manage.group_settings", "alter"), "change the settings of a group"),
        "reset-offsets": (reset, "move the committed offsets of a group without members"),
        "delete": (delete, "remove groups without members, and their offsets"),
    }
    return run(lambda rest: verbs(PROG, "Groups of all types, and how far they have read.", table, rest), argv)


def reset(argv: list[str]) -> int:
    """Run `odradek group reset-offsets`. Its module is imported only at this call, so that the other verbs start
    faster."""
    from odradek.io.cli.manage.reset import reset_offsets  # noqa: PLC0415 - start-up time

    return reset_offsets(argv)


def explain(argv: list[str]) -> int:
    """Run `odradek group explain`. Its module is imported only at this call, so that the other verbs start faster."""
    from odradek.io.cli.manage import group_explain  # noqa: PLC0415 - start-up time

    return group_explain.explain(argv)


def listing(argv: list[str]) -> int:
    """Run `odradek group list`, which lists the groups of all types."""
    parser = Parser(
        f"{PROG} list",
        "List the groups of all types, one per line.",
        "examples:\n  odradek group list\n  odradek group list --status\n  odradek group list -o json",
    )
    parser.add_argument("--state", action="store_true", help="a table with type, protocol and state")
    parser.add_argument("--status", action="store_true", help="a table with lag and verdict: OK, WARN or ERR")
    _watch_option(parser)
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    args.streams = args.status
    with client(args) as connected:
        if args.status:
            return _verdicts(args, connected, None)
        by_broker = groups_by_broker(connected)
    groups = merged(by_broker.available("the groups of broker {}").values())
    if args.output == "json" or args.state:
        show_rows(args.output, "GROUP TYPE PROTOCOL STATE", [(g.name, g.type, g.protocol, g.state) for g in groups])
    else:
        put("".join([f"{shown(group.name)}\n" for group in groups]))
    return 0


def describe(argv: list[str]) -> int:
    """Run `odradek group describe`, which shows the offsets, members, state or lag status of groups."""
    parser = Parser(
        f"{PROG} describe",
        "Show how far groups have read, with the columns of Kafka's own tool; LAG is what they have not read yet.",
        "examples:\n"
        "  odradek group describe readers\n"
        "  odradek group describe readers --members --verbose\n"
        "  odradek group describe readers -o json | jq 'select(.lag > 0)'",
    )
    parser.add_argument("names", nargs="+", metavar="NAME")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--offsets", action="store_true", help="offsets and lag (this is the default)")
    which.add_argument("--members", action="store_true", help="the members of the group")
    which.add_argument("--state", action="store_true", help="the group's state and coordinator")
    which.add_argument("--status", action="store_true", help="lag in seconds, the verdict in each partition, and why")
    which.add_argument("--waiting", action="store_true", help="of a share group: what waits for a retry or a delay")
    _watch_option(parser)
    parser.add_argument("-v", "--verbose", action="store_true", help="with --members: which partitions each has")
    parser.add_argument("--read-committed", action="store_true", help="a log ends at its first open transaction")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    code = 0
    names: list[str] = []
    not_found: list[str] = []
    args.streams = args.status
    with client(args) as connected:

        def describe_one(name: str) -> None:
            nonlocal code
            try:
                state = group_state(connected, name)
            except ServerError as error:
                await_earlier_tasks()
                code = show_errors([error])
                if error.code == ErrorCode.GROUP_ID_NOT_FOUND:
                    not_found.append(name)
                return
            show = _prepared(args, connected, state)
            await_earlier_tasks()
            if args.output == "text" and names and not args.status:
                print()
            names.append(name)
            code |= show() or 0

        together(args.names, describe_one).checked()
        if args.status and not_found:
            from odradek.io.cli.manage.lag_status import show_causes_of_missing  # noqa: PLC0415 - start-up time

            show_causes_of_missing(connected, not_found)
        return code | (_verdicts(args, connected, names) if args.status and names else 0)


def _prepared(args: argparse.Namespace, connected: Client, state: GroupState) -> Callable[[], int | None]:
    """Send the further requests that the options need for a group. Returns the function that prints the group, which
    may return an exit code."""
    if args.status:
        return lambda: None
    if args.waiting:
        return partial(show_waiting, state, read_waiting(connected, state), args.output)
    if args.state or args.members:
        return partial(_show_group, args, state)
    ends = log_ends(connected, state.group, state.positions, args.read_committed, show_vanished).available(UNKNOWN_LAGS)
    waiting = read_waiting_briefly(connected, state, ends)
    return partial(_show_offsets, args, state, ends, waiting, hidden_topics_of(connected, state.group.name))


def _show_group(args: argparse.Namespace, state: GroupState) -> None:
    group = state.group
    if state.caveat:
        warn_harmless([shown(state.caveat)])
    if args.state:
        _show(args, *_state(state))
    else:
        if not group.members and not state.caveat:
            print(f"{_title(state)} has no active members.", file=sys.stderr)
        _show(args, *member_rows(group, args.verbose))


def _watch_option(parser: Parser) -> None:
    text = "with --status: seconds to watch groups that lag (12)"
    parser.add_argument("--watch", type=positive, default=12.0, metavar="S", help=text)


def _verdicts(args: argparse.Namespace, connected: Client, names: list[str] | None) -> int:
    from odradek.io.cli.manage import lag_status as glance  # noqa: PLC0415 - start-up time

    report = glance.watched(connected, names, args.watch, names is not None and args.read_committed)
    report = glance.with_causes(connected, report)
    if names is None:
        show_rows(args.output, *glance.of_groups(report))
    else:
        show_rows(args.output, *glance.of_partitions(report))
        glance.show_causes(report)
    gone = [name for name in names or () if name not in report.groups and report.reading.all_groups]
    return show_errors(ServerError(ErrorCode.GROUP_ID_NOT_FOUND, f"group {shown(name)}") for name in gone)


def _title(state: GroupState) -> str:
    return f"{'Share' if state.type == SHARE else 'Consumer'} group '{shown(state.group.name)}'"


def _show_offsets(
    args: argparse.Namespace,
    state: GroupState,
    ends: Mapping[TopicPartition, int],
    waiting: Waiting,
    hidden_topics: int,
) -> None:
    group, committed = state.group, state.positions
    if state.caveat:
        warn_harmless([shown(state.caveat)])
    if hidden_topics:
        missing.note_hidden("topics of the group")
    if group.state == EMPTY and not committed and not hidden_topics:
        print(f"{_title(state)} has no committed offsets and no members.", file=sys.stderr)
    elif group.state == EMPTY:
        print(f"{_title(state)} has no active members.", file=sys.stderr)
    elif group.state != "Stable":
        print(f"Warning: {_title(state)} is rebalancing.", file=sys.stderr)
    lag = lag_of(group, offsets_in(committed, ends), ends)
    if state.type == SHARE:
        _show(args, (*COLUMNS, "START-OFFSET", "MEMBERS"), None, _share_rows(lag, committed))
        mention_waiting(state, waiting)
    else:
        _show(args, COLUMNS, None, lag_rows(lag))


def _share_rows(lag: ConsumerLag, positions: Mapping[TopicPartition, Position]) -> list[Row]:
    """Build the lag table's rows for a share group. Each row gets two more columns: the partition's start offset, and
    the number of members that it is assigned to. If there are several, the member columns show only one of them."""
    members = Counter(partition for member in lag.group.members for partition in member.assigned or ())
    more: list[Row] = [(positions[at].offset if at in positions else None, members[at]) for at in lag.partitions]
    return [(*row, *rest) for row, rest in zip_longest(lag_rows(lag), more, fillvalue=(None, None))]


def offsets_of(
    connected: Client, group: Group, committed: Mapping[TopicPartition, int], stable: bool = False
) -> list[Row]:
    """Read the log end offsets of a group's partitions, and build its table rows for `COLUMNS`."""
    ends = log_ends(connected, group, committed, stable, show_vanished).available(UNKNOWN_LAGS)
    return lag_rows(lag_of(group, committed, ends))


def lag_rows(lag: ConsumerLag) -> list[Row]:
    """A row for each partition that is assigned or has an offset, and for each member without a partition."""
    name = lag.group.name
    rows: list[Row] = [
        (name, *at, position.offset, position.end, position.lag, *_member_cells(position.owner))
        for at, position in lag.partitions.items()
    ]
    return rows + [(name, None, None, None, None, None, *_member_cells(member)) for member in lag.idle]


def _member_cells(member: Member | None) -> tuple[str | None, str | None, str | None]:
    return (None, None, None) if member is None else (member.id, member.host, member.client_id)


def _state(state: GroupState) -> tuple[Sequence[str], Sequence[str], list[Row]]:
    columns = ("GROUP", "COORDINATOR", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS")
    fields = ("group", "coordinator", "assignment_strategy", "state", "members")
    group, count = state.group, None if state.caveat else len(state.group.members)
    return columns, fields, [(group.name, group.coordinator, group.strategy, group.state, count)]


def member_rows(group: Group, verbose: bool) -> tuple[Sequence[str], Sequence[str], list[Row]]:
    columns = ["GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS"]
    fields = ["group", "consumer_id", "group_instance_id", "host", "client_id", "partitions"]
    rows: list[Row] = []
    for member in group.members:
        count = None if member.assigned is None else len(member.assigned)
        rows.append((group.name, member.id, member.instance, member.host, member.client_id, count))
    if verbose:
        columns.append("ASSIGNMENT")
        fields.append("assignment")
        rows = [(*row, _assignment(member)) for row, member in zip(rows, group.members, strict=True)]
    return columns, fields, rows


def _assignment(member: Member) -> str | None:
    if not member.assigned:
        return None
    return ", ".join([f"{topic}({','.join(map(str, indexes))})" for topic, indexes in by_topic(member.assigned)])


def _show(args: argparse.Namespace, columns: Sequence[str], fields: Sequence[str] | None, rows: list[Row]) -> None:
    if rows:
        show_rows(args.output, columns, rows, fields)


def delete(argv: list[str]) -> int:
    """Run `odradek group delete`, which deletes groups that have no members."""
    parser = Parser(
        f"{PROG} delete",
        "Delete groups that have no members, with their committed offsets.",
        "examples:\n  odradek group delete readers\n  odradek group delete readers writers",
    )
    parser.add_argument("names", nargs="+", metavar="NAME")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        outcomes = delete_groups(connected, dict.fromkeys(args.names))
        if outcomes.succeeded:
            announce(connected, steps.deleting_groups(outcomes.succeeded))
    for name in outcomes.succeeded:
        text = f"Deletion of requested consumer groups ('{shown(name)}') was successful."
        show_result(args.output, text, group=name, result="deleted")
    return show_errors(map(_deletion_error, outcomes.errors.values()))


def _deletion_error(error: ClientError) -> str:
    if isinstance(error, ServerError) and error.code == ErrorCode.NON_EMPTY_GROUP:
        return f"{error.what} was not deleted because it has members: stop its consumers first ({error.code.name})"
    return str(error)
