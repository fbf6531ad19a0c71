"""The command `odradek erase` removes single records from a cluster or from a backup.

Invariant: with `--execute`, the exit code is 0 only if the cluster or the backup has no copy left. The command never
prints the key.
"""

import argparse
import os
import re
import sys
from collections.abc import Iterable
from contextlib import nullcontext
from pathlib import Path

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import plural, shown
from odradek.io.cli.records.decoder_options import DECODERS_HELP, chosen_schemas, format_name
from odradek.io.cli.records.sql import chosen_decoder, load
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors, show_rows
from odradek.io.cli.shared.places import FORM, partitions_among, partitions_named, topic_names
from odradek.io.cli.shared.progress import Progress, StatusLine
from odradek.io.cli.shared.record_options import add_import_option
from odradek.io.cli.shared.registry_options import add_registry_options
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, run
from odradek.io.client import PATIENCE_S, Client, TopicPartition
from odradek.io.client.admin.erasure import ErasureStatus
from odradek.io.client.errors import ClientError
from odradek.io.tools.backup.archive import read_manifest
from odradek.io.tools.destructive.steps import DestructiveStep, listed, named
from odradek.io.tools.erase.backup import BackupErasure, exclusive
from odradek.io.tools.erase.cluster import ClusterErasure, remains, require_erasures
from odradek.io.tools.erase.matchers import KeyMatcher, Matcher, OffsetMatcher
from odradek.io.tools.erase.search import Found
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.names import AUTO

EXAMPLES = f"""examples:
  odradek erase orders payments --key alice                 # shows what matches
  odradek erase orders payments --key alice --execute
  odradek erase orders --where "customer.email = 'alice@example.com'" --execute
  odradek erase logs:0 --offsets 17,40-42 --execute
  odradek erase orders --key alice --backup monday --execute
  odradek erase --status

With --execute, exit code 0 means that the records are in no file of any broker, or of the backup.

{DECODERS_HELP}"""
CONFIRMATION_S = 300.0
OFFSET_RANGE = re.compile(r"([0-9]{1,18})(?:-([0-9]{1,18}))?")

NOT_COVERED = (
    "Need an erasure of their own: {}, mirrors, dead letters and other derived topics.\n"
    "Out of reach: exports, a bucket's old versions and other clusters' folders, a disk's freed blocks and snapshots."
)
KEY_REMAINS = "In the compacted {}, the key itself remains in a tombstone until that expires (delete.retention.ms)."


def main(argv: list[str]) -> int:
    """Run `odradek erase`; returns the exit code."""
    return run(erase, argv)


def erase(argv: list[str]) -> int:
    """Parse the arguments, and show or erase the records that they choose."""
    args = _parser().parse_args(argv)
    if args.status:
        if args.execute or args.backup:
            raise Usage("--status only shows the erasures of a cluster: leave out --execute and --backup")
        return _show_status(args)
    if not args.partitions:
        raise Usage("name at least one topic (see odradek erase --help)")
    return _in_cluster(args) if args.backup is None else _in_backup(args)


def _parser() -> Parser:
    parser = Parser("odradek erase", "Erase single records from every file.  This cannot be undone.", EXAMPLES)
    parser.add_argument("partitions", nargs="*", metavar=FORM)
    choice = parser.add_mutually_exclusive_group(required=True)
    choice.add_argument("--key", metavar="KEY", help="the records with this key, as it is stored or decoded")
    choice.add_argument("--where", metavar="CONDITION", help="the records that match, with the columns of odradek sql")
    choice.add_argument("--offsets", metavar="N,N-N…", type=_offsets, help="these records of one partition")
    choice.add_argument("--purged", action="store_true", help="only what is left of records before the start of a log")
    choice.add_argument("--status", action="store_true", help="show the erasures; exit with 1 if one is unfinished")
    parser.add_argument("--execute", action="store_true", help="erase; without this, only show what matches")
    parser.add_argument("--backup", metavar="DIR", type=Path, help="erase from this backup, and change no cluster")
    for part in ("key", "value"):
        text = f"how {part}s are read, see below ({AUTO})"
        parser.add_argument(f"--{part}-decoder", type=format_name(), default=AUTO, metavar="NAME", help=text)
    add_import_option(parser)
    add_registry_options(parser)
    output_option(parser, "one object per partition, with all its offsets")
    add_cluster_options(parser, timeout_s=CONFIRMATION_S, streams=True, awaited="the confirmation")
    return parser


def _offsets(text: str) -> list[range]:
    """Parse `7,10-12` into sorted ranges that neither overlap nor touch, as an argparse type."""
    spans = []
    for item in text.split(","):
        match = OFFSET_RANGE.fullmatch(item.strip())
        if match is None or not (span := range(int(match[1]), int(match[2] or match[1]) + 1)):
            raise argparse.ArgumentTypeError(f"{item!r} is neither an offset nor a range such as 10-12")
        spans.append(span)
    joined: list[range] = []
    for span in sorted(spans, key=lambda span: span.start):
        if joined and span.start <= joined[-1].stop:
            joined[-1] = range(joined[-1].start, max(span.stop, joined[-1].stop))
        else:
            joined.append(span)
    return joined


def _matcher(args: argparse.Namespace, partitions: list[TopicPartition]) -> Matcher | None:
    decoders = Decoders(args.key_decoder, args.value_decoder)
    if args.key is not None:
        schemas = chosen_schemas(args, "--registry", decoders.files, uses_registry=bool(args.registry))
        return KeyMatcher(os.fsencode(args.key), decoders.key, schemas.detect if schemas else None)
    if args.where is not None:
        load("odradek erase --where", "odradek.io.tools.erase.condition")
        from odradek.io.tools.erase.condition import ConditionMatcher  # noqa: PLC0415 - it needs the extra

        return ConditionMatcher(args.where, decoders, chosen_decoder(args, decoders.files))
    if args.offsets is None:
        return None
    if len(partitions) > 1:
        raise Usage(f"--offsets needs one partition, such as {partitions[0].topic}:0")
    return OffsetMatcher(args.offsets)


def _limit_retries(args: argparse.Namespace) -> float:
    """Return `--timeout`, which is the time to wait for the confirmation. Lower `args.timeout` to the usual limit, so
    that a single request is not retried for that long."""
    confirmation_s: float = args.timeout
    args.timeout = min(confirmation_s, PATIENCE_S)
    return confirmation_s


def _in_cluster(args: argparse.Namespace) -> int:
    confirmation_s = _limit_retries(args)
    with client(args) as connected, StatusLine() as line:
        if args.execute and connected.why_read_only:
            raise Failed(connected.why_read_only)
        partitions = _existing_partitions(connected, args.partitions)
        erasure = ClusterErasure(connected, partitions, _matcher(args, partitions))
        erasure.search(Progress("searched"), line)
        announce(connected, _step(args, erasure.found), preview=not args.execute)
        if args.execute:
            erasure.execute(confirmation_s)
    compacted = sorted({at.topic for at, found in erasure.found.items() if found.keys})
    notes = [KEY_REMAINS.format(named("topic", compacted))] if compacted else []
    notes += [] if args.execute else [f"Some {sentence}." for sentence in erasure.held_back]
    return _report(args, erasure, "the cluster", [*notes, NOT_COVERED.format("backups (--backup DIR)")])


def _existing_partitions(connected: Client, texts: list[str]) -> list[TopicPartition]:
    try:
        return partitions_named(connected, texts)
    except ClientError as error:
        # Saying only that the topic does not exist would suggest that its records are gone, but the trash may still
        # have them.
        if error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION and (left := remains(connected, topic_names(texts), {})):
            raise Failed(f"{error}; but {'; '.join(left)}") from None
        raise


def _in_backup(args: argparse.Namespace) -> int:
    _limit_retries(args)
    home = args.backup
    # Fail before the lock file is created if the directory is not a backup.
    read_manifest(home)
    with exclusive(home) if args.execute else nullcontext():
        manifest = read_manifest(home)
        if absent := [name for name in topic_names(args.partitions) if name not in manifest.topics]:
            raise Failed(f"{home} has no {named('topic', absent)}")
        partition_counts = {name: len(topic.logs) for name, topic in manifest.topics.items()}
        partitions = partitions_among(partition_counts, args.partitions)
        erasure = BackupErasure(home, manifest, partitions, _matcher(args, partitions))
        erasure.search(Progress("searched"))
        announce(f"Backup {home}", _step(args, erasure.found), preview=not args.execute)
        if args.execute:
            erasure.execute()
    notes = [f"Another backup still links the file that was {shown(str(file))}." for file in erasure.linked_elsewhere]
    return _report(args, erasure, "this backup", [*notes, NOT_COVERED.format("the cluster, other backups")])


def _step(args: argparse.Namespace, found: dict[TopicPartition, Found]) -> DestructiveStep | None:
    partitions = _concerned(args, found)
    what = "what is left of the deleted records" if args.purged else plural(_count(found.values()), "record")
    return DestructiveStep(f"This erases {what} of {named('partition', partitions)}.") if partitions else None


def _concerned(args: argparse.Namespace, found: dict[TopicPartition, Found]) -> list[TopicPartition]:
    return [at for at, each in sorted(found.items()) if (each.span.start > 0 if args.purged else each.ranges)]


def _count(found: Iterable[Found]) -> int:
    return sum(each.count for each in found)


def _report(args: argparse.Namespace, erasure: ClusterErasure | BackupErasure, where: str, notes: list[str]) -> int:
    """Print the matches, what is left, and what was not covered. Returns the exit code."""
    rows = []
    for at in _concerned(args, erasure.found):
        found = erasure.found[at]
        spans = [(0, found.span.start)] if args.purged else [(span.first, span.end) for span in found.ranges]
        texts = [f"{first}-{end - 1}" if end > first + 1 else str(first) for first, end in spans]
        offsets = [[first, end - 1] for first, end in spans] if args.output == "json" else listed(texts)
        state = "matched" if not args.execute else "erased" if at in erasure.confirmed else "unconfirmed"
        rows.append((*at, None if args.purged else found.count, state, offsets))
    if rows or args.output == "json":
        show_rows(args.output, "TOPIC PARTITION RECORDS STATE OFFSETS", rows)
    if not rows:
        verdict = "No record has been deleted." if args.purged else "Nothing matched."
        if erasure.problems:
            verdict += " Copies may be left all the same."
        elif args.execute:
            verdict += " No erasure is left unfinished."
    elif not args.execute:
        verdict = "Nothing was changed: add --execute to erase."
    else:
        verdict = "The erasure is incomplete." if erasure.problems else f"Confirmed: {where} has no copy left."
    sys.stdout.flush()
    print(verdict, *notes, sep="\n", file=sys.stderr if args.output == "json" else sys.stdout)
    return show_errors(erasure.problems)


def _show_status(args: argparse.Namespace) -> int:
    _limit_retries(args)
    with client(args) as connected:
        require_erasures(connected)
        chosen = partitions_named(connected, args.partitions)
        statuses = connected.retry(lambda: connected.erasure_statuses(topic_names(args.partitions) or None))
    rows = [
        (*at, status.counter.number, _state(status), "; ".join(map(str, status.obstacles)))
        for at, status in statuses.items()
        if status.counter.number and (at in chosen or not chosen)
    ]
    show_rows(args.output, "TOPIC PARTITION ERASURES STATE OBSTACLES", rows)
    unfinished = [TopicPartition(topic, number) for topic, number, _, state, _ in rows if state != "confirmed"]
    return show_errors([f"the erasure in {named('partition', unfinished)} is unfinished"] if unfinished else [])


def _state(status: ErasureStatus) -> str:
    if status.is_pending or status.obstacles:
        return "pending"
    return "confirmed" if status.is_confirmed(status.counter.number) else "abandoned"
