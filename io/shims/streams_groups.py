"""This shim implements `kafka-streams-groups.sh` (KIP-1071). It never changes a group of another type."""

import argparse
from collections.abc import Collection

from odradek.core.errors import ErrorCode
from odradek.core.wire.streams import Assignment, DescribedGroup
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import show_vanished
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import put
from odradek.io.client import Client
from odradek.io.client.admin.group_kinds import STREAMS
from odradek.io.client.admin.groups import committed_epochs, committed_offsets, describe_group, list_groups
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.admin.streams_groups import describe_streams_group, input_topics, internal_topics
from odradek.io.client.admin.topics import delete_topics
from odradek.io.client.coverage import Coverage
from odradek.io.client.tasks import await_earlier_tasks
from odradek.io.shims.group_tools import (
    coordinator,
    delete_group,
    delete_group_offsets,
    for_each_group,
    list_by_state,
    parsed,
    reset,
)
from odradek.io.shims.options import Options, cause, connect, joined
from odradek.io.tools.destructive import steps

STATES = ("Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady")
VERBOSE = (
    "TARGET-ASSIGNMENT-EPOCH",
    "TOPOLOGY-EPOCH",
    "GROUP-EPOCH",
    "MEMBER-PROTOCOL",
    "MEMBER-EPOCH",
    "CURRENT-OFFSET",
    "LEADER-EPOCH",
    "LOG-END-OFFSET",
)
"""The columns that only --verbose shows."""


def main(argv: list[str]) -> int:
    """Run the tool. An error in one group does not stop the other groups.

    As in Kafka, the exit code after such an error is 1 only for --describe.
    """
    args = _options(argv)
    act = {"describe": _describe, "delete": _delete, "delete-offsets": _delete_offsets, "reset-offsets": _reset}
    with connect(args) as client:
        listed = [group for group in list_groups(client) if group.type.lower() == STREAMS]
        if args.action == "list":
            list_by_state(listed, args.state, STATES)
            return 0
        has_failed = for_each_group(
            args,
            listed,
            lambda name: act[args.action](client, args, describe_streams_group(client, name)),
            lambda _, error: print("\nError:", cause(error)),
        )
    return int(has_failed and args.action == "describe")


def _options(argv: list[str]) -> argparse.Namespace:
    options = Options("kafka-streams-groups", "List, describe, reset and delete streams groups.")
    options.actions("list describe delete delete-offsets reset-offsets")
    options.add_argument("--input-topic", dest="topic", action="append", default=[], metavar="TOPIC")
    options.add_argument("--all-input-topics", dest="all_topics", action="store_true")
    options.lists("delete-internal-topic")
    options.flags("delete-all-internal-topics")
    options.refuse("topology", "the description of a topology cannot be read: use Topology.describe() in Java")
    args = parsed(options, argv)
    if args.action == "delete-offsets" and not (args.topic or args.all_topics):
        raise Usage("--delete-offsets needs --input-topic or --all-input-topics")
    if args.delete_internal_topic and not (args.action == "reset-offsets" and args.execute):
        raise Usage("--delete-internal-topic needs --reset-offsets and --execute")
    return args


def _describe(client: Client, args: argparse.Namespace, group: DescribedGroup) -> None:
    if args.state is not None:
        rows = _state(client, group)
    else:
        rows = _members(group, args.verbose) if args.members else _offsets(client, group.group_id)
    await_earlier_tasks()
    if not group.members:
        print(f"\nError: Streams group '{shown(group.group_id)}' has no active members.")
    if rows:
        head = [name for name in rows[0] if args.verbose or name not in VERBOSE]
        put(table(("GROUP", *head), [(group.group_id, *map(row.get, head)) for row in rows]))


def _state(client: Client, group: DescribedGroup) -> list[dict[str, object]]:
    described = describe_group(client, group.group_id)
    row: dict[str, object] = {
        "COORDINATOR (ID)": coordinator(client, described.coordinator),
        "ASSIGNOR": described.strategy,
        "STATE": group.group_state,
        "GROUP-EPOCH": group.group_epoch,
        "TARGET-ASSIGNMENT-EPOCH": group.assignment_epoch,
        "#MEMBERS": len(group.members),
    }
    return [row]


def _members(group: DescribedGroup, verbose: bool) -> list[dict[str, object]]:
    return [
        {
            "TARGET-ASSIGNMENT-EPOCH": group.assignment_epoch,
            "TOPOLOGY-EPOCH": group.topology.epoch if group.topology else None,
            "MEMBER": member.member_id,
            "MEMBER-PROTOCOL": "classic" if member.is_classic else "streams",
            "MEMBER-EPOCH": member.member_epoch,
            "PROCESS": member.process_id,
            "CLIENT-ID": member.client_id,
            "ASSIGNMENTS": " ".join(
                _tasks(member.assignment, "") + _tasks(member.target_assignment, "TARGET-") * verbose
            ),
        }
        for member in group.members
    ]


def _tasks(assignment: Assignment, prefix: str) -> list[str]:
    kinds = {"ACTIVE": assignment.active_tasks, "STANDBY": assignment.standby_tasks, "WARMUP": assignment.warmup_tasks}
    return [
        f"{prefix}{kind}: " + " ".join(f"{task.subtopology_id}:[{joined(task.partitions)}];" for task in tasks)
        for kind, tasks in kinds.items()
        if tasks
    ]


def _offsets(client: Client, name: str) -> list[dict[str, object]]:
    """Build a row with the offsets and the lag of each partition of the group's active tasks. Without a committed
    offset, the lag is the whole log."""
    partitions = sorted(
        {partition for member in describe_group(client, name).members for partition in member.assigned or ()}
    )
    committed, epochs = committed_offsets(client, name), committed_epochs(client, name)
    with Coverage(client, (partition.topic for partition in partitions), show_vanished):
        starts, ends = (offsets_at(client, dict.fromkeys(partitions, time)) for time in (EARLIEST, LATEST))
    return [
        {
            "TOPIC": partition.topic,
            "PARTITION": partition.partition,
            "CURRENT-OFFSET": committed.get(partition),
            "LEADER-EPOCH": epochs.get(partition),
            "LOG-END-OFFSET": ends[partition],
            "OFFSET-LAG": max(0, ends[partition] - committed.get(partition, starts[partition])),
        }
        for partition in partitions
        if partition in ends
    ]


def _delete_offsets(client: Client, args: argparse.Namespace, group: DescribedGroup) -> None:
    topics = args.topic or sorted(input_topics(group))
    delete_group_offsets(client, argparse.Namespace(topic=topics), group.group_id)


def _reset(client: Client, args: argparse.Namespace, group: DescribedGroup) -> None:
    internal = internal_topics(group)
    if foreign := set(args.delete_internal_topic) - internal:
        raise Failed(f"{shown(joined(sorted(foreign)))}: not an internal topic of the group '{shown(group.group_id)}'")
    reset(client, args, group.group_id, input_topics(group))
    if args.execute:
        _delete_topics(client, internal if args.delete_all_internal_topics else args.delete_internal_topic)


def _delete(client: Client, args: argparse.Namespace, group: DescribedGroup) -> None:
    delete_group(client, args, group.group_id, "streams")
    if args.delete_all_internal_topics and (internal := internal_topics(group)):
        _delete_topics(client, internal)
        name = shown(group.group_id)
        print(f"Deletion of associated internal topics of the streams groups ('{name}') was successful.")


def _delete_topics(client: Client, names: Collection[str]) -> None:
    outcomes = delete_topics(client, sorted(names))
    if outcomes.succeeded:
        announce(client, steps.deleting_topics(client, outcomes.succeeded))
    for error in outcomes.values():
        if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error
