"""The command `odradek log` dumps, verifies and repairs a node's files without a broker.

`tools.offline` reads the files and yields output rows; this module has the options and prints the rows.

Invariant: one row is one line, whatever a record holds.  The exit code of dump and verify is 1 if they saw damage.
Repairs write only with --execute.
"""

import argparse
import json
import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from odradek.core.config.node import parse_voters
from odradek.core.config.setting import ConfigError
from odradek.core.controller.state.era import NO_ERA_ID
from odradek.core.controller.state.identity import id_bytes
from odradek.core.offline.fork import Fork
from odradek.core.offline.other_replicas import OtherReplica
from odradek.core.offline.ports import Row, StoppedNode
from odradek.core.offline.quorum import QuorumRecovery
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.offline.survey import Survey
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import plural, shown
from odradek.io.broker.storage.datadir import FORMAT, MARKER, Unusable
from odradek.io.broker.supervisor.directories import further_nodes
from odradek.io.cli.shared.configured import NodeFile
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option
from odradek.io.cli.shared.terminal import Parser, int_range, put, run, verbs
from odradek.io.tools.destructive.steps import DestructiveStep
from odradek.io.tools.formats.jsonlines import row_line
from odradek.io.tools.offline.decoding import DECODED_TOPICS
from odradek.io.tools.offline.directory import is_data_directory
from odradek.io.tools.offline.dump import Dump, NothingToDump, Selection
from odradek.io.tools.offline.durable import DurableFiles, claimed, owner, require_stopped, survey_of
from odradek.io.tools.offline.verify import verify as verified

PROG = "odradek log"
OFFSET_MAX = 2**63 - 1
WORD = re.compile(r"(?!(null|true|false)$)[\w./-]+")
"""Matches the values that `odradek log` can print without quotes."""

BUFFER_BYTES = 64 * 1024

KEPT_IN_TRASH = "The files that it replaces stay in the trash of the node."
UNCHANGED = "Nothing was changed: add --execute to do it."
QUORUM_WARNING = (
    "this can lose data.  Topics, settings, users and ACLs that only the lost voters knew of are lost, and a replica "
    "that lacks records may become a leader.  Do it on ONE node only, and only if the other voters will never return."
)


def main(argv: list[str]) -> int:
    """Run `odradek log …`; returns the exit code."""
    table = {
        "dump": (dump, "show batches and records"),
        "verify": (verify, "check a data directory for damage"),
        "repair": (repair, "bring back damaged partitions that have no other copy"),
        "recover-quorum": (recover_quorum, "rebuild a quorum that lost its majority for good"),
        "fork": (fork, "make copied, restored or moved disks a cluster of their own"),
    }
    return run(lambda rest: verbs(PROG, "Read and repair the files of a node, without a broker.", table, rest), argv)


def dump(argv: list[str]) -> int:
    """Run `odradek log dump`, which prints the content of segments, indexes, journals and snapshots."""
    parser = Parser(
        f"{PROG} dump",
        "Show segments, indexes, journals and snapshots.  It only reads, so the node may be running.",
        "examples:\n"
        "  odradek log dump odradek-data -t events -p 0 --records --from 100 --to 110\n"
        "  odradek log dump odradek-data -t __cluster_metadata -r -o json | jq 'select(.type == \"TopicRecord\")'\n"
        "  odradek log dump odradek-data/journal/*",
    )
    offset = int_range(0, OFFSET_MAX)
    parser.add_argument("paths", nargs="+", type=Path, metavar="FILE", help="or the directory of a log, or of a node")
    parser.add_argument(
        "-r", "--records", "--print-data-log", action="store_true", help="show the records of each batch"
    )
    text = "print only the committed records of producers, as the lines that odradek produce --json reads"
    parser.add_argument("--only-records", action="store_true", help=text)
    text = "with --only-records: read_uncommitted adds open and aborted transactions (read_committed)"
    parser.add_argument("--isolation", choices=("read_uncommitted", "read_committed"), help=text)
    parser.add_argument("-t", "--topic", help="of a node's directory, only this topic")
    parser.add_argument("-p", "--partition", type=int_range(0, 2**31 - 1), metavar="N", help="and only this partition")
    parser.add_argument("--from", dest="first", type=offset, default=0, metavar="OFFSET", help="the first offset")
    parser.add_argument("--to", dest="last", type=offset, default=OFFSET_MAX, metavar="OFFSET", help="the last offset")
    parser.add_argument("--decoder", choices=DECODED_TOPICS, help="for a segment outside of its data directory")
    args = _parsed(parser, argv)
    if args.first > args.last:
        raise Usage(f"--from {args.first} is after --to {args.last}")
    if (args.topic, args.partition) != (None, None):
        for path in args.paths:
            _require_data_directory(path)
    records = args.records or args.only_records or args.decoder is not None
    if args.isolation is not None and not args.only_records:
        raise Usage("--isolation needs --only-records")
    committed = args.only_records and args.isolation != "read_uncommitted"
    source = Dump(Selection(records, args.first, args.last, args.topic, args.partition, args.decoder, committed))
    rows = (row for path in args.paths for row in source.rows(path))
    if args.only_records:
        return _print(_producers_records(rows), "json", BUFFER_BYTES)
    return _print(rows, args.output, BUFFER_BYTES)


def _producers_records(rows: Iterable[Row]) -> Iterator[Row]:
    """Yield the records among the rows of a dump, without their field `kind`. Transaction markers and the decoded
    records of internal topics have no headers, and are left out. Raises `Failed` at the end if there was damage, or if
    the outcome of a transaction is not known."""
    is_damaged = False
    undecided = 0
    for row in rows:
        if "damage" in row:
            is_damaged = True
        elif row["kind"] == "undecided":
            undecided += row["records"]
        elif row["kind"] == "record" and "headers" in row:
            yield {name: value for name, value in row.items() if name != "kind"}
    if is_damaged:
        raise Failed("there is damage, so records may be missing or wrong: --records shows where it is")
    if undecided:
        raise Failed(
            f"the files do not show whether the transactions of {plural(undecided, 'record')} were committed, so these "
            "are left out: --records shows them, and --isolation read_uncommitted prints all records"
        )


def verify(argv: list[str]) -> int:
    """Run `odradek log verify`, which reads a data directory and reports damage."""
    parser = Parser(
        f"{PROG} verify",
        "Read every record of a data directory, and check that all that was durable is there.  It changes nothing.",
        "examples:\n  odradek log verify odradek-data\n  odradek log verify odradek-data -v -o json",
    )
    parser.add_argument("directory", type=Path, metavar="DIR", help="the data directory of a node")
    parser.add_argument("-v", "--verbose", action="store_true", help="also list the logs that are intact")
    args = _parsed(parser, argv)
    _require_data_directory(args.directory)
    roots = _node_directories(args.directory)
    return _print((row for root in roots for row in _summed(root, args.verbose)), args.output, 0)


def repair(argv: list[str]) -> int:
    """Run `odradek log repair`, which discards the damaged records of a stopped node, so that the remaining records of
    their partitions can be served again."""
    parser = Parser(
        f"{PROG} repair",
        "Give up the damaged records of partitions that have no other copy, so that the rest is served again.  All "
        "other records keep their offsets.  The node must be stopped.",
        "examples:\n  odradek log repair odradek-data\n  odradek log repair odradek-data -t events -p 0 --execute\n"
        "  odradek log repair data1 --from copy-of-data2 --from copy-of-data3 --execute",
    )
    _repair_options(parser)
    parser.add_argument("-t", "--topic", help="only this topic, even if other nodes have a copy of it")
    parser.add_argument("-p", "--partition", type=int_range(0, 2**31 - 1), metavar="N", help="and only this partition")
    text = "how a transaction ends whose marker may be lost (abort)"
    parser.add_argument("--in-doubt", choices=("abort", "commit"), default="abort", help=text)
    text = "copy lost records from this data directory of another node, which is only read; may be repeated"
    parser.add_argument("--from", dest="sources", action="append", default=[], type=Path, metavar="DIR", help=text)
    text = "the node's server.properties; needed if the damage has taken the records that name the voters"
    parser.add_argument("-c", "--config", metavar="FILE", help=text)
    args = _parsed(parser, argv)
    if args.partition is not None and args.topic is None:
        raise Usage("--partition needs --topic")
    _require_data_directory(args.directory)
    choice = RepairChoice(args.topic, args.partition, args.in_doubt == "commit")
    for source in args.sources:
        _require_data_directory(source)
    config = None if args.config is None else NodeFile(args.config).topology()
    first, *further = _node_directories(args.directory)
    plans = [_repair(first, choice._replace(config=config), args), *(_repair(root, choice, args) for root in further)]
    if args.topic is not None and not any(plan.selected for plan in plans):
        raise Failed(f"{args.directory} has no such log: `odradek log verify {args.directory} -v` lists its logs")
    if not args.execute and any(plan.patches for plan in plans):
        print(UNCHANGED, file=sys.stderr)
    if any(plan.refused for plan in plans):
        raise Failed("some logs cannot be repaired yet: see the lines of the kind skipped")
    return 0


def _repair(root: Path, choice: RepairChoice, args: argparse.Namespace) -> Repair:
    with _surveyed(root, args.execute) as (survey, files):
        plan = Repair(survey, choice._replace(replicas=tuple(_other_replicas(survey.node, args.sources))))
        _print(plan.rows, args.output, 0)
        lost = sum(row["offsets"] for row in plan.rows if row["kind"] == "lost")
        total: Row = {"kind": "plan", "directory": str(root), "logs": len(plan.patches), "lost_offsets": lost}
        if lost:
            step = DestructiveStep(f"This gives up the damaged records at {lost:,} offsets.", KEPT_IN_TRASH)
            announce(f"Data directory {root}", step, preview=files is None)
        if files is not None:
            total |= {"kind": "repaired", "kept_in": plan.apply(files) if plan.patches else None}
        _print([total], args.output, 0)
        return plan


def _node_directories(directory: Path) -> list[Path]:
    """Return a data directory, and those of the further nodes that `odradek cluster serve` keeps inside it."""
    return [directory, *map(Path, further_nodes(str(directory)).values())]


def _other_replicas(node: StoppedNode, sources: list[Path]) -> Iterator[OtherReplica]:
    """Open the directories of `--from` for the repair of `node`. Raises `Unusable` for one of another cluster, and for
    one that has no node but `node` itself."""
    for source in sources:
        roots = _node_directories(source)
        for root in roots:
            node_id, identity = owner(root)
            if identity.cluster_id != node.identity.cluster_id:
                raise Unusable(
                    f"--from {root} belongs to the cluster {identity.cluster_id}, but {node.path} to "
                    f"{node.identity.cluster_id}: name a node of the same cluster"
                )
            if node_id != node.node_id:
                yield OtherReplica(node_id, DurableFiles(root))
            elif len(roots) == 1:
                raise Unusable(f"--from {root} belongs to node {node_id}, which is being repaired: name another node")


def recover_quorum(argv: list[str]) -> int:
    """Run `odradek log recover-quorum`, which makes a stopped controller the only voter."""
    parser = Parser(
        f"{PROG} recover-quorum",
        f"Make this stopped controller the only voter, with the metadata that it has.  Warning: {QUORUM_WARNING}",
        "example:\n  odradek log recover-quorum /var/lib/odradek --config node1.properties --execute",
    )
    _repair_options(parser)
    parser.add_argument("-c", "--config", metavar="FILE", help="the node's server.properties; static voters need it")
    args = _parsed(parser, argv)
    _require_data_directory(args.directory)
    config = None if args.config is None else NodeFile(args.config).topology()
    with _surveyed(args.directory, args.execute) as (survey, files):
        plan = QuorumRecovery(survey, config)
        _print(plan.rows, args.output, 0)
        if not plan.needed:
            print("This node is the only voter already: start it.", file=sys.stderr)
            return 0
        step = DestructiveStep(f"This makes the node the only voter: {QUORUM_WARNING}", KEPT_IN_TRASH)
        announce(f"Data directory {args.directory}", step, preview=files is None)
        if files is None:
            print(UNCHANGED, file=sys.stderr)
        else:
            _print(
                [{"kind": "recovered", "voters": [survey.node.node_id], "kept_in": plan.apply(files)}], args.output, 0
            )
    return 0


def fork(argv: list[str]) -> int:
    """Run `odradek log fork`, which makes a stopped node a member of a copy of its cluster."""
    parser = Parser(
        f"{PROG} fork",
        "Make copied, restored or moved disks a cluster of their own, with the voters of their settings.  Run it on "
        "every disk, with the same id.  The nodes then refuse those of the original cluster.",
        'example:\n  odradek log fork /var/lib/odradek --config node1.properties --id "$ID" --execute',
    )
    _repair_options(parser)
    parser.add_argument("--id", required=True, help="a new id from 'odradek random-uuid', the same on each disk")
    parser.add_argument("-c", "--config", metavar="FILE", help="the node's new settings; a single node needs none")
    parser.add_argument(
        "--voters",
        metavar="ID@HOST:PORT,...",
        help="the voters, if controller.quorum.bootstrap.servers does not list them in the order of their ids",
    )
    args = _parsed(parser, argv)
    era_id = id_bytes(args.id)
    if era_id is None or era_id == NO_ERA_ID:
        raise Usage(f"--id {args.id!r} is not an id: take one from 'odradek random-uuid'")
    try:
        voters = () if args.voters is None else parse_voters("--voters", map(str.strip, args.voters.split(",")))
    except ConfigError as error:
        raise Usage(f"--voters: {error}") from None
    _require_data_directory(args.directory)
    config = None if args.config is None else NodeFile(args.config).topology()
    with _surveyed(args.directory, args.execute) as (survey, files):
        plan = Fork(survey, era_id, config, voters)
        step = DestructiveStep("This separates the node from its original cluster.", KEPT_IN_TRASH)
        announce(f"Data directory {args.directory}", step, preview=files is None)
        _print(plan.rows, args.output, 0)
        if files is None:
            print(UNCHANGED, file=sys.stderr)
        else:
            _print([{"kind": "forked", "kept_in": plan.apply(files)}], args.output, 0)
    return 0


def _repair_options(parser: Parser) -> None:
    parser.add_argument("directory", type=Path, metavar="DIR", help="the data directory of a stopped node")
    parser.add_argument("--execute", "--apply", action="store_true", help="do it; without this, only show the plan")


@contextmanager
def _surveyed(root: Path, writes: bool) -> Iterator[tuple[Survey, DurableFiles | None]]:
    try:
        require_stopped(root)
        with ExitStack() as stack:
            files = stack.enter_context(claimed(root)) if writes else None
            yield survey_of(root), files
    except Unusable as error:
        raise Failed(str(error)) from None


def _parsed(parser: Parser, argv: list[str]) -> argparse.Namespace:
    output_option(parser)
    return parser.parse_args(argv)


def _require_data_directory(path: Path) -> None:
    path.stat()
    if not is_data_directory(path) or FORMAT.encode() not in (path / MARKER).read_bytes():
        raise Failed(f"{path} is not a data directory of odradek: name the one whose {MARKER} has format={FORMAT}")


def _summed(root: Path, verbose: bool) -> Iterator[Row]:
    total: Row = {"kind": "verified", "directory": str(root), "logs": 0, "bytes": 0, "damaged": 0}
    for row in verified(root):
        total["damaged"] += "damage" in row
        if row["kind"] == "log":
            total["logs"] += 1
            total["bytes"] += row["bytes"]
        if verbose or row["kind"] != "log" or "damage" in row:
            yield row
    yield total


def _print(rows: Iterable[Row], form: str, buffer_bytes: int) -> int:
    line = row_line if form == "json" else _text_line
    waiting, damaged = bytearray(), 0
    try:
        for row in rows:
            damaged += "damage" in row
            waiting += line(row).encode(errors="replace")
            if len(waiting) > buffer_bytes:
                data, waiting = bytes(waiting), bytearray()
                put(data)
    except (NothingToDump, Unusable) as error:
        raise Failed(str(error)) from None
    finally:
        put(bytes(waiting))
    if damaged:
        raise Failed(f"damage in {damaged} place{'s' * (damaged > 1)}: see the lines with the field damage")
    return 0


def _text_line(row: Row) -> str:
    pairs = [f"{name}={_text(value)}" for name, value in row.items() if name != "kind" and value != []]
    return f"{'  ' * (row['kind'] in ('record', 'entry'))}{row['kind']} {' '.join(pairs)}\n"


def _text(value: object) -> str:
    if type(value) is int or (isinstance(value, str) and WORD.fullmatch(value)):
        return str(value)
    text = json.dumps(value, ensure_ascii=False)
    return text if text.isprintable() else shown(text)
