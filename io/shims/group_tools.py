"""The tools for consumer, share and streams groups share these options, filters, resets and deletions."""

import argparse
import csv
import sys
from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import nullcontext
from datetime import UTC

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.quantities import BadValue, duration_ms, time_ms
from odradek.io.base.runtime import time
from odradek.io.base.text import shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import show_vanished
from odradek.io.cli.shared.places import partitions_named
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import put, warn_harmless
from odradek.io.cli.shared.value_types import argument_type
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import (
    Listed,
    by_topic,
    delete_groups,
    delete_offsets,
)
from odradek.io.client.coverage import Vanished
from odradek.io.client.errors import ServerError
from odradek.io.client.tasks import await_earlier_tasks, together
from odradek.io.shims.options import LONG, Options, cause, joined, required
from odradek.io.tools.causes.pending import reset_warnings
from odradek.io.tools.destructive import steps
from odradek.io.tools.formats.moments import AT, END, START, TIME, Moment
from odradek.io.tools.groups.offset_files import offsets_file
from odradek.io.tools.groups.offset_reset import CURRENT, SHIFT, covering_all_topics, new_offsets, require_empty


def parsed(options: Options, argv: list[str], undecided_is_dry: bool = True) -> argparse.Namespace:
    """Add the options that all group tools have, then parse and validate the command line. The caller has already added
    its actions, and options for `topic` and `all_topics`."""
    options.lists("group")
    options.flags("all-groups members offsets verbose execute dry-run export")
    options.values("timeout", LONG)
    options.add_argument("--state", nargs="?", const="")
    add = options.add_mutually_exclusive_group().add_argument
    for name, kind in (("earliest", START), ("latest", END), ("current", CURRENT)):
        add(f"--to-{name}", dest="to", action="store_const", const=Moment(kind))
    add("--to-offset", dest="to", type=lambda text: Moment(AT, LONG(text)))
    add("--shift-by", dest="to", type=lambda text: Moment(SHIFT, LONG(text)))
    add("--to-datetime", dest="to", type=datetime, metavar="YYYY-MM-DDTHH:mm:SS.sss")
    add("--by-duration", dest="to", type=duration, metavar="PnDTnHnMnS")
    add("--from-file", type=_offsets_file)
    args = options.parse_args(argv)
    if args.action not in ("list", None) and not args.all_groups:
        required(args, "group")
    if args.all_groups and args.group:
        raise Usage("--all-groups and --group exclude each other")
    if args.execute and args.dry_run:
        raise Usage("--execute and --dry-run exclude each other")
    if args.action == "delete" and args.topic:
        raise Usage("--delete removes whole groups: use --delete-offsets for topics")
    if args.action == "reset-offsets":
        if not args.from_file and not (args.to and (args.topic or args.all_topics)):
            raise Usage("--reset-offsets needs an option that names the topics, and a position such as --to-earliest")
        if not args.execute and not args.dry_run:
            if not undecided_is_dry:
                raise Usage("--reset-offsets needs --execute or --dry-run")
            print("WARN: No action will be performed as the --execute option is missing.", file=sys.stderr)
    return args


@argument_type
def datetime(text: str) -> Moment:
    """Parse a value of `--to-datetime`, as an argparse type. Without a zone it is UTC, as in Kafka's tool."""
    if "T" not in text:
        raise BadValue(f"{text!r} has no time of day: use YYYY-MM-DDTHH:mm:SS.sss")
    return Moment(TIME, max(0, time_ms(text, 0, UTC)))


@argument_type
def duration(text: str) -> Moment:
    """Parse a value of `--by-duration` into the time that long ago, as an argparse type."""
    return Moment(TIME, max(0, int(time() * 1000) - duration_ms(text)))


def _offsets_file(path: str) -> list[tuple[str, TopicPartition, int]]:
    try:
        return offsets_file(path)
    except Failed as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def for_each_group(
    args: argparse.Namespace,
    listed: Iterable[Listed],
    act: Callable[[str], None],
    show_error: Callable[[str, ServerError | Failed], None],
) -> bool:
    """Call `act` together for the groups of --group, or with --all-groups for the `listed` ones, and return whether it
    has failed for any. An error of one group does not stop the others, and a listed group may vanish.

    `act` calls `await_earlier_tasks` before it prints, so that the output has the order of the names.
    """

    def has_failed(name: str) -> bool:
        try:
            act(name)
        except (ServerError, Failed) as error:
            await_earlier_tasks()
            if args.all_groups and isinstance(error, ServerError) and error.code == ErrorCode.GROUP_ID_NOT_FOUND:
                show_vanished(Vanished("group", name))
                return False
            show_error(name, error)
            return True
        return False

    names = [group.name for group in listed] if args.all_groups else args.group
    return any(together(names, has_failed).checked().values())


def show_table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    put("\n" + table(head, rows))


def coordinator(client: Client, address: str) -> str:
    """Format a coordinator's address and node id for the column COORDINATOR (ID)."""
    node = next((node for node, known in client.nodes().items() if str(known) == address), -1)
    return f"{address} ({node})"


def filtered(groups: list[Listed], field: str, text: str, valid: Sequence[str]) -> list[Listed]:
    """The groups whose state or type is in the list `text`; all for an empty list."""
    wanted = set(text.lower().replace(",", " ").split())
    if unknown := wanted - {value.lower() for value in valid}:
        raise Usage(f"Invalid {field} {min(unknown)[:80]!r}. Valid {field}s are: {', '.join(valid)}")
    return [group for group in groups if not wanted or getattr(group, field).lower() in wanted]


def list_by_state(groups: list[Listed], states: str | None, valid: Sequence[str]) -> None:
    """Print the groups for `--list`. `states` is the value of `--state`: unless it is None, the groups are filtered by
    it, and their states are shown."""
    if states is None:
        put("".join(f"{shown(group.name)}\n" for group in groups))
    else:
        put(
            table(("GROUP", "STATE"), [(group.name, group.state) for group in filtered(groups, "state", states, valid)])
        )


def assignment(partitions: Iterable[TopicPartition] | None) -> str:
    return ";".join(f"{topic}:{joined(numbers)}" for topic, numbers in by_topic(partitions or ()))


def delete_group(client: Client, args: argparse.Namespace, name: str, kind: str) -> None:
    error = delete_groups(client, [name])[name]
    if error is not None and args.all_groups and error.code == ErrorCode.GROUP_ID_NOT_FOUND:
        raise error
    if error is not None:
        why = f"* Group '{shown(name)}' could not be deleted due to: {cause(error)}"
        raise Failed(f"Deletion of some {kind} groups failed:\n{why}")
    await_earlier_tasks()
    announce(client, steps.deleting_groups([name]))
    print(f"Deletion of requested {kind} groups ('{shown(name)}') was successful.")


def delete_group_offsets(client: Client, args: argparse.Namespace, name: str) -> None:
    """Implement --delete-offsets for the group `name`."""
    errors = delete_offsets(client, name, partitions_named(client, required(args, "topic")))
    await_earlier_tasks()
    if topics := [partition.topic for partition, error in errors.items() if error is None]:
        announce(client, steps.deleting_offsets(name, topics))
    if not any(errors.values()):
        print(f"Request succeeded for deleting offsets from group {shown(name)}.")
    rows = [(*partition, f"Error: {cause(error)}" if error else "Successful") for partition, error in errors.items()]
    show_table(("TOPIC", "PARTITION", "STATUS"), rows)


def reset(
    client: Client, args: argparse.Namespace, name: str, inputs: Container[str] | None = None, share: bool = False
) -> None:
    """Implement --reset-offsets for the group `name`. If the options name neither topics nor a file, all partitions
    with a committed offset are reset; `inputs`, if given, limits them to those topics. `share` says that the group is a
    share group."""
    group = require_empty(client, name, share, must_exist=args.all_groups)
    are_topics_named = args.from_file or args.topic
    with nullcontext(group) if are_topics_named else covering_all_topics(client, group, show_vanished) as idle:
        committed = idle.offsets
        if args.from_file:
            committed = {partition: offset for owner, partition, offset in args.from_file if owner in ("", name)}
            partitions = sorted(committed)
        elif args.topic:
            partitions = partitions_named(client, args.topic)
        else:
            partitions = sorted(partition for partition in committed if inputs is None or partition.topic in inputs)
        client.topics({partition.topic for partition in partitions})
        offsets, warnings = new_offsets(client, args.to or Moment(CURRENT), partitions, committed)
        warnings += [] if idle.share else reset_warnings(client, name, offsets)
        if args.execute:
            offsets = idle.move(client, offsets)
    await_earlier_tasks()
    warn_harmless(warnings)
    if offsets:
        announce(client, steps.resetting_offsets(name, offsets), preview=not args.execute)
    rows = [(name, *partition, offset) for partition, offset in offsets.items()]
    if args.export:
        csv.writer(sys.stdout, lineterminator="\n").writerows(row[len(args.group) == 1 :] for row in rows)
    else:
        show_table(("GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"), rows)
