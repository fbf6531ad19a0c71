"""The command `odradek topic replay` sends dead letters back to their source, or to another topic.

Invariant: the offsets are fixed before the first letter is sent, so a record that fails again is not sent in a loop.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator
from itertools import islice
from time import time

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import plural, shown
from odradek.io.cli.listings import output_option, show_rows
from odradek.io.cli.places import FORM, partitions_named
from odradek.io.cli.terminal import Parser, add_cluster_options, client, int_range
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit, committed_offsets
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError
from odradek.io.tools.dead_letters import REPEATED, Letter, Replay
from odradek.io.tools.moments import FORMS, TIME, BadMoment, moment, resolved

EXAMPLES = """examples:
  odradek topic replay dlq.jobs                              # shows what would be sent
  odradek topic replay dlq.jobs --group replayed --execute   # all that this group has not sent yet
  odradek topic replay dlq.jobs:0 --offset 17 --execute      # one letter
  odradek topic replay orders-dlt --from @-2h --to orders-retry --execute"""
HEAD = "PARTITION OFFSET SOURCE TARGET KEY VALUE REASON ACTION"
ROWS_AT_ONCE = 1000
EXCERPT_CHARACTERS = 40
STEP_LETTERS = 1000
"""With `--group`, the progress is committed after this many letters."""


def replay(argv: list[str]) -> int:
    """Run `odradek topic replay`, which lists the letters, and sends them with `--execute`."""
    args = _arguments(argv)
    with client(args) as connected:
        partitions = partitions_named(connected, [args.topic])
        topic = partitions[0].topic
        if args.to:
            connected.topics([args.to])
        ranges = _ranges(connected, partitions, args)
        obstacles = _show(Replay(connected, topic, args.to).in_ranges(ranges), args.output)
        blocked = obstacles.total() - obstacles[""] - obstacles[REPEATED]
        if args.offset is not None and not obstacles:
            raise Failed(f"{partitions[0]} has no committed record at offset {args.offset}")
        if not args.execute:
            others = f", and {blocked:,} cannot be sent" if blocked else ""
            print(f"With --execute, {plural(obstacles[''], 'record')} would be sent{others}.", file=sys.stderr)
            return 0
        if blocked and not args.skip_unsendable:
            advice = "the list shows why; --to names a target, and --skip-unsendable sends the others"
            raise Failed(f"nothing was sent, because {plural(blocked, 'record')} cannot be sent: {advice}")
        sent = _send(connected, topic, ranges, args)
    print(f"Sent {plural(sent, 'record')}. The letters stay in {shown(topic)}.", file=sys.stderr)
    if sent < obstacles[""]:
        raise Failed(f"{obstacles[''] - sent:,} of the listed records were deleted before they could be sent")
    return 0


def _arguments(argv: list[str]) -> argparse.Namespace:
    text = "Send dead letters of share groups, Kafka Connect or Spring back to their source, or to another topic."
    parser = Parser("odradek topic replay", text, EXAMPLES)
    parser.add_argument("topic", metavar=FORM, help="the dead-letter topic")
    parser.add_argument("--to", metavar="TOPIC", help="the target (the source that each letter's headers name)")
    parser.add_argument("--from", dest="start", metavar="POSITION", help=f"the first letter (start): {FORMS}")
    parser.add_argument("--until", metavar="POSITION", help="stop before this letter (end)")
    parser.add_argument("--offset", type=int_range(0, 2**62), metavar="N", help="only the letter at this offset")
    parser.add_argument("--group", metavar="GROUP", help="begin at this group's offsets, and commit what was sent")
    parser.add_argument("--skip-unsendable", action="store_true", help="leave out the letters that cannot be sent")
    parser.add_argument("--execute", action="store_true", help="send; without it, only show what would be sent")
    output_option(parser)
    add_cluster_options(parser, streams=True)
    args = parser.parse_args(argv)
    if args.offset is not None and (args.start or args.until or args.group):
        raise Usage("--offset names one letter: leave out --from, --until and --group")
    if "" in (args.to, args.group, args.start, args.until):
        raise Usage("--to, --group, --from and --until cannot be empty")
    return args


def _ranges(connected: Client, partitions: list[TopicPartition], args: argparse.Namespace) -> dict[int, range]:
    if args.offset is not None:
        if len(partitions) > 1:
            raise Usage(f"--offset needs one partition, as in {partitions[0].topic}:0")
        return {partitions[0].partition: range(args.offset, args.offset + 1)}
    first = offsets_at(connected, dict.fromkeys(partitions, EARLIEST))
    last = offsets_at(connected, dict.fromkeys(partitions, LATEST), committed=True)

    def offsets(option: str, text: str) -> dict[TopicPartition, int]:
        try:
            position = moment(text, int(time() * 1000))
        except BadMoment as error:
            raise Usage(f"{option}: {error}") from None
        if position.kind != TIME:
            return {at: min(last[at], resolved(position, first[at], last[at])) for at in partitions}
        found = offsets_at(connected, dict.fromkeys(partitions, max(0, position.number)))
        return {at: last[at] if found[at] < 0 else min(last[at], found[at]) for at in partitions}

    starts = offsets("--from", args.start or "start")
    stops = offsets("--until", args.until or "end")
    done = committed_offsets(connected, args.group, partitions) if args.group else {}
    return {at.partition: range(max(first[at], starts[at], done.get(at, 0)), stops[at]) for at in partitions}


def _show(letters: Iterator[Letter], output: str) -> Counter[str]:
    """Print a row for each letter, and count the letters by their obstacle."""
    obstacles: Counter[str] = Counter()

    def row(letter: Letter) -> tuple[object, ...]:
        obstacles[letter.obstacle] += 1
        source = letter.source
        action = f"skip: {letter.obstacle}" if letter.obstacle else f"send {letter.note}".strip()
        contents = _excerpt(letter.record.key), _excerpt(letter.record.value), (source and source.reason) or None
        return letter.partition, letter.offset, source and str(source), letter.target or None, *contents, action

    while rows := list(map(row, islice(letters, ROWS_AT_ONCE))):
        show_rows(output, HEAD, rows)
    sys.stdout.flush()
    return obstacles


def _excerpt(data: bytes | None) -> str | None:
    if data is None:
        return None
    text = data[: 4 * EXCERPT_CHARACTERS + 1].decode(errors="backslashreplace")
    return text[:EXCERPT_CHARACTERS] + "…" * (len(text) > EXCERPT_CHARACTERS)


def _send(connected: Client, topic: str, ranges: dict[int, range], args: argparse.Namespace) -> int:
    job = Replay(connected, topic, args.to)
    for number, offsets in ranges.items():
        letters = job.in_ranges({number: offsets})
        position = offsets.start
        try:
            while position < offsets.stop:
                if args.group:  # First, so that nothing is sent if the group cannot commit.
                    commit(connected, args.group, {TopicPartition(topic, number): position})
                last = job.send(islice(letters, STEP_LETTERS))
                position = offsets.stop if last is None else last.offset + 1
            if args.group and offsets:
                commit(connected, args.group, {TopicPartition(topic, number): position})
        except ClientError as error:
            where = f"it had reached offset {position} of partition {number}, and may have sent some later letters"
            raise Failed(f"{error}. The replay has sent {plural(job.sent, 'record')}: {where}") from None
    return job.sent
