"""The command `odradek trash` lists what a cluster has discarded, restores topics, and erases entries.

Invariant: nothing changes without `--execute`.
"""

import sys
import time
from collections.abc import Callable, Sequence

from odradek.core.errors import ErrorCode
from odradek.core.security.acl import Operation
from odradek.core.wire.trash import RestoredPartition
from odradek.io.base.text import shown, sized
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors, show_rows
from odradek.io.cli.shared.progress import Progress
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, put, run, verbs, warn_harmless
from odradek.io.client import missing
from odradek.io.client.admin import trash
from odradek.io.client.admin.acls import rights_on_cluster
from odradek.io.client.errors import ClientError
from odradek.io.tools.destructive import steps
from odradek.io.tools.destructive.steps import DestructiveStep

PROG = "odradek trash"
COLUMNS = "TOPIC REASON PARTITIONS FIRST-OFFSET LAST-OFFSET NODES BYTES DISCARDED EXPIRES ID"
LATEST_TIME_MS = 253_402_300_799_000
"""The end of the year 9999."""


def main(argv: list[str]) -> int:
    """Run `odradek trash …`; returns the exit code."""
    known = {
        "list": (listing, "list deleted topics, and the records that nodes have discarded"),
        "restore": (restore, "bring back a deleted topic, or what a mistaken retention has removed"),
        "empty": (empty, "erase the trash, or a part of it, for good"),
    }
    return run(lambda rest: verbs(PROG, "Deleted topics, and other discarded records.", known, rest), argv)


def listing(argv: list[str]) -> int:
    """Run `odradek trash list`."""
    parser = Parser(
        f"{PROG} list",
        "List what is in the trash of the brokers, the oldest first.",
        f"examples:\n  {PROG} list\n  {PROG} list events --json",
    )
    parser.add_argument("names", nargs="*", metavar="TOPIC|ID", help="only these topics or entries")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        reports = trash.describe_trash(connected)
    _show(args.output, _selected(trash.items_of(reports), args.names))
    return 0


def _selected(
    items: list[trash.Item],
    names: Sequence[str],
    select: Callable[[list[trash.Item], str], list[trash.Item]] = trash.select,
) -> list[trash.Item]:
    """Return the items that one of the names selects, in their order; all items if there are no names."""
    selected = {id(item) for name in names for item in select(items, name)}
    return [item for item in items if not names or id(item) in selected]


def _show(output: str, items: list[trash.Item]) -> None:
    show_rows(output, COLUMNS, [_row(output, item) for item in items])


def _row(output: str, item: trash.Item) -> tuple[object, ...]:
    summary = item.summary
    numbers = sorted({entry.partition_index for _, entry in item.entries if entry.partition_index >= 0})
    first = min((entry.first_offset for _, entry in item.entries), default=-1)
    end = max((entry.end_offset for _, entry in item.entries), default=-1)
    is_range = output == "text" and len(numbers) > 2 and numbers[-1] == len(numbers) - 1
    return (
        summary.topic or None,
        summary.reason,
        f"0-{numbers[-1]}" if is_range else numbers,
        *((None, None) if item.is_topic or len(numbers) > 1 else _offsets(first, end)),
        sorted({node for node, _ in item.entries}),
        item.size,
        _time(summary.discarded_ms),
        _time(summary.expires_ms),
        item.id,
    )


def _offsets(first: int, end: int) -> tuple[int | None, int | None]:
    """Return the first and the last offset of a range, each as None if it is not known or does not exist."""
    return first if first >= 0 else None, end - 1 if end > max(first, 0) else None


def _time(ms: int) -> str | None:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(ms // 1000)) if 0 <= ms <= LATEST_TIME_MS else None


def restore(argv: list[str]) -> int:
    """Run `odradek trash restore`. The exit code is 1 if records are or may be missing."""
    parser = Parser(
        f"{PROG} restore",
        "Bring a deleted topic back, with its records at their offsets, its settings and the offsets of its groups. "
        "What a mistaken retention has removed comes back in a copy of its topic, which needs another name.",
        f"examples:\n  {PROG} restore events\n  {PROG} restore events --as events-old --execute",
    )
    parser.add_argument("name", metavar="TOPIC|ID", help="the topic's name or, if several had that name, its id")
    parser.add_argument("--as", dest="new_name", metavar="NAME", help="restore the topic under this name")
    parser.add_argument("--execute", action="store_true", help="restore it; without this, only show the plan")
    parser.add_argument(
        "--force", action="store_true", help="restore it although consumers are running, which may read it again"
    )
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)

    def warn(text: str) -> None:
        warn_harmless([text])

    with client(args) as connected:
        with missing.optional():  # The plan shows what cannot be restored.
            reports = trash.describe_trash(connected)
        item = _topic_to_restore(trash.items_of(reports), args.name)
        name = item.summary.topic if args.new_name is None else args.new_name
        if not name:
            raise ClientError("the topic needs a name: give it one with --as NAME")
        partitions: Sequence[RestoredPartition]
        try:
            if item.is_expired_records:
                from odradek.io.tools.backup.from_trash import restore_expired  # noqa: PLC0415 - start-up time

                progress = Progress("restored", quiet=not sys.stderr.isatty()) if args.execute else None
                partitions = restore_expired(connected, reports, item, name, progress, warn)
            else:
                request = trash.restore_request(reports, item, name, not args.execute)
                partitions = trash.restore_topic(connected, request, args.force, warn)
        except trash.GroupsAreRunning as error:
            raise ClientError(f"{error}; --force restores it anyway") from error
        except ClientError as error:
            if error.code == ErrorCode.TOPIC_ALREADY_EXISTS and item.is_expired_records:
                raise ClientError(f"topic {name} exists: restore the records in a new topic with --as NAME") from error
            if error.code == ErrorCode.TOPIC_ALREADY_EXISTS and item.deleted is not None:
                raise ClientError(
                    f"topic {name} exists: delete it first with its records, or restore with --as NAME"
                ) from error
            raise
        rows = [_restored_row(name, partition) for partition in partitions]
        show_rows(args.output, "TOPIC PARTITION NODE FIRST-OFFSET LAST-OFFSET GAP", rows)
        errors = (
            trash.abort_orphaned_transactions(connected, name, partitions) if args.execute and item.is_topic else []
        )
    _conclude(args.output, args.execute, f"Restored topic {name}.")
    if gaps := sum(bool(partition.gap) for partition in partitions):
        errors.append(f"{gaps} of {len(partitions)} partitions have a gap")
    return show_errors(errors)


def _topic_to_restore(items: list[trash.Item], name: str) -> trash.Item:
    matching = _selected(items, [name])
    topics = [item for item in matching if item.is_topic] or [item for item in matching if item.is_expired_records]
    if len(topics) > 1:
        choices = ", ".join(f"{item.id} (discarded at {_time(item.summary.discarded_ms)})" for item in topics)
        raise ClientError(f"the trash has {len(topics)} topics named {name}; give the id of one: {choices}")
    if topics:
        return topics[0]
    if matching:
        raise ClientError(f"the trash has only files of {name}: read them on their node with `odradek log dump`")
    raise ClientError(f"the trash has no topic {shown(name)}: see `{PROG} list`")


def _restored_row(name: str, partition: RestoredPartition) -> tuple[object, ...]:
    leader = partition.leader_id if partition.leader_id >= 0 else None
    offsets = _offsets(partition.first_offset, partition.end_offset)
    return (name, partition.partition_index, leader, *offsets, partition.gap or None)


def empty(argv: list[str]) -> int:
    """Run `odradek trash empty`."""
    parser = Parser(
        f"{PROG} empty",
        "Erase what is in the trash of the running brokers.  This cannot be undone.",
        f"examples:\n  {PROG} empty\n  {PROG} empty events --execute",
    )
    parser.add_argument("names", nargs="*", metavar="TOPIC|ID", help="only these topics or entries")
    parser.add_argument("--execute", action="store_true", help="erase; without this, only show what would be erased")
    output_option(parser)
    add_cluster_options(parser)
    args = parser.parse_args(argv)
    with client(args) as connected:
        rights = rights_on_cluster(connected)
        if rights is not None and not rights >> Operation.DESCRIBE & 1:  # Such a user sees only a part of the trash.
            raise ClientError("emptying the trash needs Describe and Alter on the cluster: ask an operator")
        listed = trash.items_of(trash.describe_trash(connected))
        items = _selected(listed, args.names, trash.select_to_erase)
        for name in args.names:
            if not trash.select(items, name):
                raise ClientError(f"the trash has no topic or entry {shown(name)}: see `{PROG} list`")
        if items:
            what = steps.named("item", [item.summary.topic or item.id for item in items])
            step = DestructiveStep(f"This erases {what} ({sized(sum(item.size for item in items))}) from the trash.")
            announce(connected, step, preview=not args.execute)
        if args.execute:
            paths = set(args.names)  # A path names one entry, and not its whole topic.
            trash.erase(connected, items, whole_topics=[item for item in items if item.id not in paths])
    _show(args.output, items)
    if spared := len(_selected(listed, args.names)) - len(items):
        warn_harmless([f"{spared} entries of another topic with the same name stay: give their ids to erase them"])
    nothing = "Nothing was erased." if missing.noted() else "The trash is empty."
    _conclude(args.output, args.execute, "Erased." if items else nothing)
    return 0


def _conclude(output: str, executed: bool, result: str) -> None:
    if not executed:
        warn_harmless(["nothing was changed: add --execute to do this"])
    elif output == "text":
        put(f"{result}\n")
