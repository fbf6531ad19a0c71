"""This shim implements `kafka-consumer-groups.sh`.

As in Kafka, an error about one group is a line of output, and the exit code stays 0.
"""

import argparse
import sys
from collections.abc import Sequence
from typing import Any

from odradek.core.config.pattern import Pattern
from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.cli.manage.group import COLUMNS, member_rows, offsets_of
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import put
from odradek.io.client import Client
from odradek.io.client.admin.group_kinds import CLASSIC, CONSUMER, Group
from odradek.io.client.admin.groups import (
    Listed,
    committed_epochs,
    committed_offsets,
    describe_group,
    list_groups,
)
from odradek.io.client.errors import ServerError
from odradek.io.client.tasks import await_earlier_tasks
from odradek.io.shims.group_tools import (
    assignment,
    coordinator,
    delete_group,
    delete_group_offsets,
    filtered,
    for_each_group,
    parsed,
    reset,
    show_table,
)
from odradek.io.shims.options import Options, cause, connect

FILTERS = {
    "type": ("Classic", "Consumer"),
    "state": ("PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"),
}

Table = tuple[Sequence[str], Sequence[Sequence[object]]]
"""The names of the columns, and the rows."""


def main(argv: list[str]) -> None:
    args = _options(argv)
    if args.validate_regex is not None:
        _validate(args.validate_regex)
        return
    with connect(args) as client:
        if args.action == "list":
            _list(client, args)
            return
        listed = _consumer_groups(client) if args.all_groups else []
        act = {"describe": _describe, "delete": _delete, "delete-offsets": delete_group_offsets, "reset-offsets": reset}
        for_each_group(args, listed, lambda name: act[args.action](client, args, name), _show_error)


def _show_error(name: str, error: ServerError | Failed) -> None:
    missing = isinstance(error, ServerError) and error.code == ErrorCode.GROUP_ID_NOT_FOUND
    print("\nError:", f"Consumer group '{shown(name)}' does not exist." if missing else cause(error))


def _options(argv: list[str]) -> argparse.Namespace:
    options = Options("kafka-consumer-groups", "List, describe, reset and delete consumer groups.")
    options.actions("list describe delete delete-offsets reset-offsets").add_argument("--validate-regex")
    options.lists("topic")
    options.flags("all-topics")
    options.add_argument("--type", nargs="?", const="")
    return parsed(options, argv)


def _validate(expression: str) -> None:
    """Print whether a regular expression is valid as a subscription of KIP-848, which has the syntax of RE2."""
    try:
        Pattern(expression)
        verdict = "valid"
    except ValueError as error:
        verdict = f"invalid: {error}"
    print(f"The regular expression `{shown(expression)}` is {shown(verdict)}.")


def _consumer_groups(client: Client) -> list[Listed]:
    """List the groups that --list shows and --all-groups selects. Groups of Streams, of Connect and of share consumers
    are left out."""
    return [group for group in list_groups(client) if is_consumer_group(group)]


def is_consumer_group(group: Listed) -> bool:
    return group.type.lower() in ("", CLASSIC, CONSUMER) and group.protocol in ("", "consumer")


def _list(client: Client, args: argparse.Namespace) -> None:
    groups = _consumer_groups(client)
    columns = [name for name in ("type", "state") if getattr(args, name) is not None]
    for name in columns:
        groups = filtered(groups, name, getattr(args, name), FILTERS[name])
    rows = [
        (group.name, *(group.state if name == "state" else group.type.title() for name in columns)) for group in groups
    ]
    text = table(("GROUP", *map(str.upper, columns)), rows)
    put(text if columns else text.partition("\n")[2])


def _describe(client: Client, args: argparse.Namespace, name: str) -> None:
    group = describe_group(client, name)
    if args.state is not None:
        head, rows = _state(client, group, args.verbose)
    elif args.members:
        head, rows = _members(group, args.verbose) if group.members else ([], [])
    else:
        head, rows = _offsets(client, group, args.verbose)
    await_earlier_tasks()
    if not group.members:
        print(f"\nConsumer group '{shown(name)}' has no active members.", file=sys.stderr)
    elif group.state != "Stable":
        print(f"\nWarning: Consumer group '{shown(name)}' is rebalancing.", file=sys.stderr)
    if rows:
        show_table(head, rows)


def _state(client: Client, group: Group, verbose: bool) -> Table:
    columns = {
        "GROUP": group.name,
        "COORDINATOR (ID)": coordinator(client, group.coordinator),
        "ASSIGNMENT-STRATEGY": group.strategy,
        "STATE": group.state,
        **({"GROUP-EPOCH": group.epoch, "TARGET-ASSIGNMENT-EPOCH": group.assignment_epoch} if verbose else {}),
        "#MEMBERS": len(group.members),
    }
    return list(columns), [list(columns.values())]


def _offsets(client: Client, group: Group, verbose: bool) -> Table:
    rows = offsets_of(client, group, committed_offsets(client, group.name))
    if rows and verbose:
        epochs: dict[Any, int] = committed_epochs(client, group.name)
        return (*COLUMNS[:3], "LEADER-EPOCH", *COLUMNS[3:]), [(*at[:3], epochs.get(at[1:3]), *at[3:]) for at in rows]
    return COLUMNS, rows


def _members(group: Group, verbose: bool) -> Table:
    head, _, rows = member_rows(group, verbose=False)
    columns: dict[str, Sequence[object]] = dict(zip(head, zip(*rows, strict=True), strict=True))
    members = group.members
    if not any(member.instance for member in members):
        del columns["GROUP-INSTANCE-ID"]
    if verbose:
        columns["CURRENT-EPOCH"] = [member.epoch for member in members]
        columns["CURRENT-ASSIGNMENT"] = [assignment(member.assigned) for member in members]
        columns["TARGET-EPOCH"] = [group.assignment_epoch] * len(members)
        columns["TARGET-ASSIGNMENT"] = [assignment(member.target) for member in members]
        if {True, False} <= {member.upgraded for member in members}:
            columns["UPGRADED"] = [str(member.upgraded).lower() for member in members]
    return list(columns), list(zip(*columns.values(), strict=True))


def _delete(client: Client, args: argparse.Namespace, name: str) -> None:
    delete_group(client, args, name, "consumer")
