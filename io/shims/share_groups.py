"""This shim implements `kafka-share-groups.sh` (KIP-932). It never changes a group of another type."""

import argparse
import sys

from odradek.io.base.errors import Usage
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.client import Client
from odradek.io.client.admin.group_kinds import SHARE, Group, describe_at
from odradek.io.client.admin.groups import list_groups
from odradek.io.client.tasks import await_earlier_tasks
from odradek.io.shims.group_tools import (
    assignment,
    coordinator,
    delete_group,
    for_each_group,
    list_by_state,
    parsed,
    reset,
    show_table,
)
from odradek.io.shims.options import Options, cause, connect, required
from odradek.io.tools.destructive import steps

STATES = ("Stable", "Dead", "Empty")
VERBOSE = ("LEADER-EPOCH", "GROUP-EPOCH", "ASSIGNMENT-EPOCH", "MEMBER-EPOCH")
"""The columns that only --verbose shows."""


def main(argv: list[str]) -> int:
    """Run the tool. An error in one group does not stop the other groups.

    As in Kafka, the exit code after such an error is 1 only for --reset-offsets.
    """
    args = _options(argv)
    is_reset = args.action == "reset-offsets"
    act = {"describe": _describe, "delete": _delete, "delete-offsets": _delete_offsets, "reset-offsets": _reset}
    with connect(args) as client:
        wanted = args.action == "list" or args.all_groups
        listed = [group for group in list_groups(client) if group.type.lower() == SHARE] if wanted else []
        if args.action == "list":
            list_by_state(listed, args.state, STATES)
        has_failed = for_each_group(
            args,
            listed,
            lambda name: act[args.action](client, args, name),
            lambda _, error: print("\nError:", cause(error), file=sys.stderr if is_reset else sys.stdout),
        )
    return int(has_failed and is_reset)


def _options(argv: list[str]) -> argparse.Namespace:
    options = Options("kafka-share-groups", "List, describe, reset and delete share groups.")
    options.actions("list describe delete delete-offsets reset-offsets")
    options.lists("topic")
    options.flags("all-topics")
    args = parsed(options, argv, undecided_is_dry=False)
    if args.action == "list" and (args.group or args.all_groups):
        raise Usage("--list takes no group")
    if args.action == "delete-offsets":
        required(args, "topic")
    return args


def _group(client: Client, name: str) -> Group:
    return client.retry(lambda: describe_at(client.coordinator(name), {name: SHARE}).checked()[name])


def _describe(client: Client, args: argparse.Namespace, name: str) -> None:
    group = _group(client, name)
    if args.state is None and not args.members:
        rows = _offsets(client, name)
        await_earlier_tasks()
        if not rows:
            print(f"\nShare group '{shown(name)}' has no offset information.")
    else:
        rows = _members(group) if args.members else _state(client, group)
        await_earlier_tasks()
        if not group.members:
            print(f"\nShare group '{shown(name)}' has no active members.", file=sys.stderr)
    if rows:
        head = [column for column in rows[0] if args.verbose or column not in VERBOSE]
        show_table(("GROUP", *head), [(name, *map(row.get, head)) for row in rows])


def _offsets(client: Client, name: str) -> list[dict[str, object]]:
    return [
        {
            "TOPIC": partition.topic,
            "PARTITION": partition.partition,
            "LEADER-EPOCH": state.leader_epoch,
            "START-OFFSET": state.start,
            "LAG": state.lag,
        }
        for partition, state in client.share_offsets(name).items()
    ]


def _members(group: Group) -> list[dict[str, object]]:
    return [
        {
            "CONSUMER-ID": member.id,
            "HOST": member.host,
            "CLIENT-ID": member.client_id,
            "#PARTITIONS": len(member.assigned or ()),
            "MEMBER-EPOCH": member.epoch,
            "ASSIGNMENT": assignment(member.assigned),
        }
        for member in group.members
    ]


def _state(client: Client, group: Group) -> list[dict[str, object]]:
    row: dict[str, object] = {
        "COORDINATOR (ID)": coordinator(client, group.coordinator),
        "STATE": group.state,
        "GROUP-EPOCH": group.epoch,
        "ASSIGNMENT-EPOCH": group.assignment_epoch,
        "#MEMBERS": len(group.members),
    }
    return [row]


def _delete_offsets(client: Client, args: argparse.Namespace, name: str) -> None:
    errors = client.delete_share_offsets(name, args.topic)
    await_earlier_tasks()
    if topics := [topic for topic, error in errors.items() if error is None]:
        announce(client, steps.deleting_offsets(name, topics))
    rows = [(topic, f"Error: {cause(error)}" if error else "Successful") for topic, error in sorted(errors.items())]
    show_table(("TOPIC", "STATUS"), rows)


def _reset(client: Client, args: argparse.Namespace, name: str) -> None:
    reset(client, args, name, share=True)


def _delete(client: Client, args: argparse.Namespace, name: str) -> None:
    _group(client, name)
    delete_group(client, args, name, SHARE)
