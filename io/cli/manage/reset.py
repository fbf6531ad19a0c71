"""The command `odradek group reset-offsets` sets where a group continues to read.

The new offsets are computed by `tools.groups.offset_reset`.

Invariant: without --execute nothing is changed.
"""

import argparse
import sys
from contextlib import ExitStack

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.quantities import TIME_FORMS, duration_ms
from odradek.io.base.runtime import time
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_rows, show_vanished
from odradek.io.cli.shared.places import FORM, partitions_named
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, warn_harmless, with_connection
from odradek.io.client import TopicPartition
from odradek.io.tools.causes.pending import reset_warnings
from odradek.io.tools.destructive import steps
from odradek.io.tools.formats.moments import AT, END, START, TIME, BadMoment, Moment, moment
from odradek.io.tools.groups.offset_reset import CURRENT, SHIFT, covering_all_topics, new_offsets, require_empty

COLUMNS = ("GROUP", "TOPIC", "PARTITION", "NEW-OFFSET", "OLD-OFFSET")

EXAMPLES = (
    "examples:\n"
    "  odradek group reset-offsets readers --to earliest --topic events\n"
    "  odradek group reset-offsets readers --to @2024-05-01T12:00:00Z --all-topics --execute\n"
    "  odradek group reset-offsets readers --shift-by -100 --topic events:0,1 --execute\n"
    "\n"
    "Without --execute it only shows the new offsets.  The group must have no members.\n"
    f"TIME: {TIME_FORMS}."
)

Offsets = dict[TopicPartition, int]


def reset_offsets(argv: list[str]) -> int:
    """Run `odradek group reset-offsets`, which shows a group's new offsets, and commits them with `--execute`."""
    args = _parser().parse_args(argv)
    target = _target(args)
    if bool(args.topic) == args.all_topics:
        raise Usage("name the topics: --topic TOPIC[:N,N…], or --all-topics for those with committed offsets")
    with client(args) as connected, ExitStack() as stack:
        group = require_empty(connected, args.group, args.share or None)
        if args.all_topics:
            group = stack.enter_context(covering_all_topics(connected, group, show_vanished))
        committed = group.offsets
        partitions = sorted(committed) if args.all_topics else partitions_named(connected, args.topic)
        if not partitions:
            raise Failed(f"group {args.group} has no committed offsets: name topics with --topic")
        offsets, warnings = new_offsets(connected, target, partitions, committed)
        pending = [] if group.share else reset_warnings(connected, args.group, offsets)
        if args.execute:
            _refuse_harm(target, committed, offsets, pending)
            offsets = group.move(connected, offsets)
        warn_harmless([*warnings, *map(with_connection, pending)])
        if offsets:
            announce(connected, steps.resetting_offsets(args.group, offsets), preview=not args.execute)
    rows = [(args.group, *partition, offset, committed.get(partition)) for partition, offset in offsets.items()]
    show_rows(args.output, COLUMNS, rows)
    if not args.execute:
        sys.stdout.flush()
        print("Nothing was changed: add --execute to set the offsets.", file=sys.stderr)
    return 0


def _refuse_harm(target: Moment, old: Offsets, new: Offsets, pending: list[str]) -> None:
    """Raise `Failed` where Kafka's tool would only warn. `pending` says which open transaction holds offsets."""
    for partition, offset in new.items():
        if target.kind == AT and offset != target.number:  # A time without its @ would skip every record.
            nearest = "latest" if offset < target.number else "earliest"
            raise Failed(f"nothing was changed: {partition} has no offset {target.number}; --to {nearest} is {offset}")
        if pending and offset > old.get(partition, offset):
            raise Failed(f"nothing was changed: {pending[0]}")


def _target(args: argparse.Namespace) -> Moment:
    now_ms = int(time() * 1000)
    given = [args.to is not None, args.shift_by is not None, args.by_duration is not None]
    if sum(given) != 1:
        raise Usage("name the new position: one of --to, --shift-by, --by-duration")
    try:
        if args.by_duration is not None:
            return Moment(TIME, now_ms - duration_ms(args.by_duration))
        if args.shift_by is not None:
            return Moment(SHIFT, args.shift_by)
        if args.to == CURRENT:
            return Moment(CURRENT)
        target = moment(args.to, now_ms)
    except BadMoment as error:
        raise Usage(str(error)) from None
    if target.kind not in (START, END, AT, TIME):
        raise Usage(f"--to {args.to}: use earliest, latest, current, an offset or @TIME; or --shift-by N")
    return target


def _parser() -> Parser:
    parser = Parser(
        "odradek group reset-offsets",
        "Set the committed offsets of a group, or the start offsets of a share group.",
        EXAMPLES,
    )
    add = parser.add_argument
    add("group", metavar="NAME")
    add("--to", metavar="PLACE", help="earliest, latest, current, an offset, or @TIME")
    add("--shift-by", type=int, metavar="N", help="forward by this many records, or back if negative")
    add("--by-duration", metavar="SPAN", help="to the first record of the last SPAN: 90s, 2h, P1DT2H")
    add("--topic", action="append", default=[], metavar=FORM, help="these partitions; may be repeated")
    add("--all-topics", action="store_true", help="all partitions with committed offsets")
    add("--share", action="store_true", help="if the group does not exist, create a share group")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--dry-run", action="store_true", help="only show the new offsets (this is the default)")
    which.add_argument("--execute", action="store_true", help="set the offsets")
    for name, position in (("earliest", "earliest"), ("latest", "latest"), ("current", CURRENT)):
        add(f"--to-{name}", dest="to", action="store_const", const=position, help=argparse.SUPPRESS)
    add("--to-offset", dest="to", help=argparse.SUPPRESS)
    add("--to-datetime", dest="to", type=lambda text: f"@{text}", help=argparse.SUPPRESS)
    output_option(parser)
    add_cluster_options(parser)
    return parser
