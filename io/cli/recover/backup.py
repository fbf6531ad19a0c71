"""The command `odradek backup` saves topics, group offsets, ACLs and quotas of a running cluster to files."""

import argparse
import sys
from functools import partial
from pathlib import Path

from odradek.io.base.text import plural, shown, sized
from odradek.io.cli.shared.choices import choice_options, groups_of
from odradek.io.cli.shared.listings import output_option, show_errors, show_result
from odradek.io.cli.shared.progress import Progress, StatusLine
from odradek.io.cli.shared.registry_options import add_registry_options
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, run, warn_harmless
from odradek.io.client import Client
from odradek.io.tools.backup.applications import inconsistencies
from odradek.io.tools.backup.archive import Manifest, read_manifest, require_unused
from odradek.io.tools.backup.increments import EarlierBackup
from odradek.io.tools.backup.save import BackupOptions, save
from odradek.io.tools.backup.schema_scan import scan_files


def main(argv: list[str]) -> int:
    """Run `odradek backup`; returns the exit code."""
    return run(backup, argv)


def backup(argv: list[str]) -> int:
    """Parse the options of `odradek backup DIR`, write the backup, and print its totals."""
    parser = Parser(
        "odradek backup",
        "Save topics with their records, schemas and settings, the offsets of groups, ACLs and quotas, while the "
        "cluster runs.\n"
        "The backup is one consistent cut: it has each transaction wholly or not at all.",
        "examples:\n  odradek backup monday\n  odradek backup tuesday --since monday\n"
        "  odradek backup monday --topic 'orders.*'",
    )
    parser.add_argument("home", type=Path, metavar="DIR", help="a new or empty directory")
    topic_option(parser)
    choice_options(parser, "group")
    parser.add_argument(
        "--allow-inconsistent",
        action="store_true",
        help="accept, and mark, a backup without a consistent cut or with a part of a Streams application",
    )
    parser.add_argument("--since", type=Path, metavar="DIR", help="read only what this backup lacks, and link the rest")
    parser.add_argument("--no-schemas", action="store_true", help="leave out the schemas that the records use")
    add_registry_options(parser)
    output_option(parser, "one object")
    add_cluster_options(parser, streams=True)
    args = parser.parse_args(argv)
    require_unused(args.home)
    earlier = None if args.since is None else EarlierBackup(args.since, read_manifest(args.since))
    progress = Progress("saved", quiet=not sys.stderr.isatty())
    with client(args) as connected:
        add_schemas = None if args.no_schemas else partial(_add_schemas, args, connected)
        options = BackupOptions(args.topic, groups_of(args), earlier, args.allow_inconsistent, add_schemas)
        try:
            with StatusLine() as status:
                manifest, errors, linked_bytes = save(connected, args.home, options, progress, status)
        finally:
            progress.end()
    counts = {"topics": len(manifest.topics), "groups": len(manifest.groups), "bytes": progress.bytes}
    text = f"Saved {len(manifest.topics)} topics with {sized(progress.bytes)}, and {len(manifest.groups)} groups."
    if manifest.schemas:
        counts["schemas"] = len(manifest.schemas)
        text += f" The backup has the {plural(len(manifest.schemas), 'schema')} of their records."
    if earlier is not None:
        counts["linked_bytes"] = linked_bytes
        text += f" Another {sized(linked_bytes)} came from {args.since}."
    marks = {"omitted": manifest.omitted, "inconsistent": list(manifest.inconsistent)}
    show_result(args.output, text, **counts, **marks, why_no_cut=manifest.why_no_cut or None, result="saved")
    warn_harmless(shown(omission) for omission in manifest.omitted if omission not in errors)
    doubts = [*map(shown, inconsistencies(manifest, "make a backup with all its topics"))]
    if not args.allow_inconsistent:
        return show_errors([*errors, *doubts])
    warn_harmless(doubts)
    return show_errors(errors)


def _add_schemas(args: argparse.Namespace, connected: Client, manifest: Manifest, errors: list[str]) -> Manifest:
    scans = {name: scan_files(args.home, name, topic) for name, topic in manifest.topics.items()}
    if not any(any(scan.schemas()) for scan in scans.values()):
        return manifest
    from odradek.io.cli.recover.saved_schemas import with_schemas  # noqa: PLC0415 - start-up time

    return with_schemas(args, connected, manifest, scans, errors)


def topic_option(parser: Parser) -> None:
    text = "only these topics; * stands for any text; may be repeated (all)"
    parser.add_argument("--topic", action="append", default=[], metavar="PATTERN", help=text)
