"""The command `odradek topic replay` sends dead letters back to their source, or to another topic.

Invariant: the offsets are fixed before the first letter is sent, so a record that fails again is not sent in a loop.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from itertools import groupby, islice

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.runtime import time
from odradek.io.base.text import plural, shown
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.letter_options import add_letter_option
from odradek.io.cli.shared.listings import output_option, show_rows
from odradek.io.cli.shared.places import FORM, partitions_named
from odradek.io.cli.shared.progress import StatusLine
from odradek.io.cli.shared.record_options import add_partitioner_option
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, warn_harmless
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import Committed, read_commits
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.committed import committed_batches, start_of_last
from odradek.io.client.errors import ClientError
from odradek.io.tools.destructive.steps import DestructiveStep
from odradek.io.tools.formats.moments import BEFORE_END, FORMS, TIME, BadMoment, moment, resolved
from odradek.io.tools.replay.conflicts import Conflict
from odradek.io.tools.replay.dead_letters import REPEATED, Letter, Replay
from odradek.io.tools.replay.group_lock import GroupLock
from odradek.io.tools.replay.progress import SentOffsets

EXAMPLES = """examples:
  odradek topic replay dlq.jobs                              # shows what would be sent
  odradek topic replay dlq.jobs --group replayed --execute   # all that this group has not sent yet
  odradek topic replay dlq.jobs:0 --offset 17 --execute      # one letter
  odradek topic replay orders-dlt --from @-2h --to orders-retry --execute
  odradek topic replay orders-dlq --letter-headers topic=dead-letter-topic,drop=dead-letter-"""
HEAD = "PARTITION OFFSET SOURCE TARGET KEY VALUE REASON ACTION"
ROWS_AT_ONCE = 1000
EXCERPT_CHARACTERS = 40
STEP_LETTERS = 1000
"""With `--group`, the progress is committed after this many letters."""

Commits = dict[TopicPartition, Committed]


class _Totals:
    """The numbers of the listed letters."""

    def __init__(self) -> None:
        self.listed = 0
        self.sendable = 0
        self.unsendable = 0
        """The letters that have an obstacle, apart from repeated ones."""
        self.conflicts: Counter[Conflict] = Counter()

    def add(self, letter: Letter) -> None:
        self.listed += 1
        self.sendable += not letter.obstacle
        self.unsendable += letter.obstacle not in ("", REPEATED)
        if letter.conflict is not None:
            self.conflicts[letter.conflict] += 1

    def consequences(self, overwrite: bool) -> Iterator[str]:
        """A sentence for each kind of conflict with a compacted target."""
        for conflict, count in self.conflicts.items():
            condition = "" if overwrite else "with --overwrite, "
            yield f"{condition}{plural(count, 'record')} would {conflict.consequence}: {conflict.finding}"

    def destructive_step(self, overwrite: bool) -> DestructiveStep | None:
        count = self.conflicts.total() if overwrite else 0
        what = f"This sends {plural(count, 'record')} that can replace the latest value of a key in a compacted topic."
        return DestructiveStep(what) if count else None


def replay(argv: list[str]) -> int:
    """Run `odradek topic replay`, which lists the letters, and sends them with `--execute`."""
    args = _arguments(argv)
    with client(args) as connected, ExitStack() as stack:
        partitions = partitions_named(connected, [args.topic])
        topic = partitions[0].topic
        if args.to:
            connected.topics([args.to])
        lock = None
        if args.group and args.execute:
            lock = stack.enter_context(GroupLock(connected, args.group, topic, StatusLine()))
        commits = read_commits(connected, args.group, partitions) if args.group else {}
        ranges = _ranges(connected, partitions, commits, args)
        deleted = _deleted(ranges, commits) if args.start is None else {}
        omissions = [
            f"the offsets {span.start} to {span.stop - 1} of {at} were deleted before the group had sent them"
            for at, span in deleted.items()
        ]
        if args.offset is None and args.until is None:
            omissions += _hidden(connected, topic, ranges)
        new_job = partial(
            Replay,
            connected,
            topic,
            args.to,
            conventions=args.letter_headers,
            overwrite=args.overwrite,
            hash_name=args.partitioner,
        )
        totals = _show(new_job().in_ranges(ranges), args.output)
        if args.offset is not None and not totals.listed:
            raise Failed(f"{partitions[0]} has no committed record at offset {args.offset}")
        warn_harmless(totals.consequences(args.overwrite))
        warn_harmless(_doubts(commits))
        announce(connected, totals.destructive_step(args.overwrite), preview=not args.execute)
        if not args.execute:
            warn_harmless(omissions)
            if totals.sendable:
                print("A record cannot be taken back, and every group that reads its target gets it.", file=sys.stderr)
            others = f", and {totals.unsendable:,} cannot be sent" if totals.unsendable else ""
            print(f"With --execute, {plural(totals.sendable, 'record')} would be sent{others}.", file=sys.stderr)
            return 0
        if totals.unsendable and not args.skip_unsendable:
            advice = "the list shows why; --to names a target, and --skip-unsendable sends the others"
            raise Failed(f"nothing was sent, because {plural(totals.unsendable, 'record')} cannot be sent: {advice}")
        sent = _send(new_job(), topic, ranges, lock, commits)
        for at, span in deleted.items():
            if lock and not ranges[at.partition]:  # Without a commit, every later run would report them again.
                lock.commit(at, span.stop, commits[at].metadata)
    print(f"Sent {plural(sent, 'record')}. The letters stay in {shown(topic)}.", file=sys.stderr)
    if sent < totals.sendable:
        reason = "they were deleted in the meantime, or their keys got newer values in a compacted target"
        omissions.append(f"{totals.sendable - sent:,} of the listed records were not sent: {reason}")
    if omissions:
        raise Failed("; ".join(omissions))
    return 0


def _arguments(argv: list[str]) -> argparse.Namespace:
    text = "Send dead letters of share groups, Connect, Streams or Spring back to their source, or to another topic."
    parser = Parser("odradek topic replay", text, EXAMPLES)
    parser.add_argument("topic", metavar=FORM, help="the dead-letter topic")
    parser.add_argument("--to", metavar="TOPIC", help="the target (the source in each dead letter's headers)")
    parser.add_argument("--from", dest="start", metavar="POSITION", help=f"the first dead letter (start): {FORMS}")
    parser.add_argument("--until", metavar="POSITION", help="stop before this dead letter (end)")
    parser.add_argument("--offset", type=int_range(0, 2**62), metavar="N", help="only the dead letter at this offset")
    parser.add_argument("--group", metavar="GROUP", help="begin at this group's offsets, and commit what was sent")
    parser.add_argument("--skip-unsendable", action="store_true", help="skip dead letters that cannot be sent")
    overwrite = "also send dead letters that replace a newer value or a tombstone in a compacted topic"
    parser.add_argument("--overwrite", action="store_true", help=overwrite)
    add_partitioner_option(parser)
    add_letter_option(parser)
    parser.add_argument("--execute", action="store_true", help="send; without it, only show what would be sent")
    output_option(parser)
    add_cluster_options(parser, streams=True)
    args = parser.parse_args(argv)
    if args.offset is not None and (args.start or args.until or args.group):
        raise Usage("--offset names one letter: leave out --from, --until and --group")
    if "" in (args.to, args.group, args.start, args.until):
        raise Usage("--to, --group, --from and --until cannot be empty")
    return args


def _ranges(
    connected: Client, partitions: list[TopicPartition], commits: Commits, args: argparse.Namespace
) -> dict[int, range]:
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
        if position.kind == BEFORE_END:
            logs = {at: range(first[at], last[at]) for at in partitions}
            return start_of_last(connected, logs, position.number, committed=True)
        if position.kind != TIME:
            return {at: min(last[at], resolved(position, first[at], last[at])) for at in partitions}
        found = offsets_at(connected, dict.fromkeys(partitions, max(0, position.number)))
        return {at: last[at] if found[at] < 0 else min(last[at], found[at]) for at in partitions}

    starts = offsets("--from", args.start or "start")
    stops = offsets("--until", args.until or "end")
    done = {partition: committed.offset for partition, committed in commits.items()}
    return {at.partition: range(max(first[at], starts[at], done.get(at, 0)), stops[at]) for at in partitions}


def _deleted(ranges: dict[int, range], commits: Commits) -> dict[TopicPartition, range]:
    """The offsets between the group's position and the start of the log."""
    gaps = {at: range(committed.offset, ranges[at.partition].start) for at, committed in commits.items()}
    return {at: span for at, span in gaps.items() if span}


def _hidden(connected: Client, topic: str, ranges: dict[int, range]) -> list[str]:
    """A sentence for each partition that has committed letters after its range, behind an open transaction."""
    partitions = [TopicPartition(topic, number) for number in ranges]
    # In this order, a stable offset below the high watermark proves that a transaction is open.
    ends = offsets_at(connected, dict.fromkeys(partitions, LATEST))
    stable = offsets_at(connected, dict.fromkeys(partitions, LATEST), committed=True)
    return [
        f"an open transaction hides letters of {at} after offset {stable[at]}: `odradek txn list` shows it"
        for at in partitions
        if stable[at] == ranges[at.partition].stop
        and any(committed_batches(connected, at, range(stable[at], ends[at])))
    ]


def _show(letters: Iterator[Letter], output: str) -> _Totals:
    """Print a row for each letter, and count the letters."""
    totals = _Totals()

    def row(letter: Letter) -> tuple[object, ...]:
        totals.add(letter)
        source = letter.source
        contents = _excerpt(letter.record.key), _excerpt(letter.record.value), (source and source.reason) or None
        where = source and str(source), letter.target or None
        return letter.partition, letter.offset, *where, *contents, _action(letter)

    while rows := list(map(row, islice(letters, ROWS_AT_ONCE))):
        show_rows(output, HEAD, rows)
    sys.stdout.flush()
    return totals


def _action(letter: Letter) -> str:
    if letter.obstacle:
        return f"skip: {letter.obstacle}"
    consequence = "" if letter.conflict is None else f", and {letter.conflict.consequence}"
    return f"send {letter.note}".strip() + consequence


def _excerpt(data: bytes | None) -> str | None:
    if data is None:
        return None
    text = data[: 4 * EXCERPT_CHARACTERS + 1].decode(errors="backslashreplace")
    return text[:EXCERPT_CHARACTERS] + "…" * (len(text) > EXCERPT_CHARACTERS)


def _doubts(commits: Commits) -> Iterator[str]:
    """Yield a warning for each partition in which an interrupted replay may have sent more than it has committed."""
    for partition, committed in commits.items():
        if (last := SentOffsets(committed.metadata).sending_up_to) is not None:
            which = f"the first {STEP_LETTERS:,}" if last - committed.offset >= STEP_LETTERS else "these"
            yield (
                f"an earlier replay has not finished the offsets {committed.offset} to {last} of {partition}, so "
                f"{which} letters may arrive twice"
            )


def _send(job: Replay, topic: str, ranges: dict[int, range], group: GroupLock | None, commits: Commits) -> int:
    """Send the letters in steps, and return their number. `group` commits before and after each step, so nothing is
    sent if it cannot commit. `commits` are its earlier commits."""
    sent = {partition.partition: SentOffsets(committed.metadata) for partition, committed in commits.items()}
    positions = {number: offsets.start for number, offsets in ranges.items() if offsets}

    def commit_progress(number: int, position: int) -> None:
        positions[number] = position
        if group:
            progress = sent.setdefault(number, SentOffsets())
            progress.sending_up_to = ranges[number][-1] if position in ranges[number] else None
            group.commit(TopicPartition(topic, number), position, progress.metadata())

    def noting(letters: Iterator[Letter]) -> Iterator[Letter]:
        for letter in letters:
            if group and not letter.obstacle:
                sent[letter.partition].add(letter.offset)
            yield letter

    number = next(iter(positions), 0)
    try:
        for number, letters in groupby(job.in_ranges(ranges), key=lambda letter: letter.partition):
            commit_progress(number, positions[number])
            while (last := job.send(noting(islice(letters, STEP_LETTERS)))) is not None:
                commit_progress(number, last.offset + 1)
        for number, position in positions.items():
            if position in ranges[number]:  # The partition ends with offsets that have no letter.
                commit_progress(number, ranges[number].stop)
    except ClientError as error:
        where = f"it had reached offset {positions[number]} of partition {number}, and may have sent some later letters"
        raise Failed(f"{error}. The replay has sent {plural(job.sent, 'record')}: {where}") from None
    return job.sent
