"""The command `odradek export` writes the records of a topic into Parquet files, or into an Iceberg table."""

import argparse
import re
from pathlib import Path
from typing import TYPE_CHECKING

from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import shown
from odradek.io.cli.records.decoder_options import DECODERS_HELP, decoder_options
from odradek.io.cli.records.sql import chosen_decoder, load
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.registry_options import add_registry_options
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, positive, run, warn_harmless
from odradek.io.web.extras import require

if TYPE_CHECKING:
    from odradek.io.tools.values.decoders import Decoders

EXAMPLES = f"""examples:
  odradek export orders lake/orders
  odradek export orders lake/orders --follow
  odradek export orders --iceberg shop.orders --catalog lake --follow

{DECODERS_HELP}"""
DIRECTORY_INTERVAL_S = 60.0
ICEBERG_INTERVAL_S = 300.0
ICEBERG_OPTIONS = ("catalog", "partition_column", "keep_offsets", "resume_at")


def main(argv: list[str]) -> int:
    """Run `odradek export`; returns the exit code."""
    return run(export, argv)


def export(argv: list[str]) -> int:
    """Run `odradek export TOPIC DIR`, which writes Parquet files, or `odradek export TOPIC --iceberg NAMESPACE.TABLE`,
    which writes to an Iceberg table."""
    parser = Parser(
        "odradek export",
        "Write a topic into Parquet files or an Iceberg table, each record once.  A later run continues.",
        EXAMPLES,
    )
    parser.add_argument("topic", metavar="TOPIC", help="the topic")
    parser.add_argument("home", nargs="?", type=Path, metavar="DIR", help="the directory for this topic's files")
    text = "append to this Iceberg table instead of a directory; it is created if necessary"
    parser.add_argument("--iceberg", metavar="NAMESPACE.TABLE", type=_table_name, help=text)
    text = "with --iceberg: the catalog's name in pyiceberg's configuration (its default catalog)"
    parser.add_argument("--catalog", metavar="NAME", help=text)
    text = "with --iceberg: the name of the column with the partition (_kafka_partition; Spark cannot read _partition)"
    parser.add_argument("--partition-column", metavar="NAME", type=_column_name, help=text)
    text = "export a record whose schema is not available, with NULL in its fields"
    parser.add_argument("--allow-undecoded", action="store_true", help=text)
    decision = parser.add_mutually_exclusive_group()
    text = "with --iceberg, if the export cannot verify where the table ends: continue at the stored offsets"
    decision.add_argument("--keep-offsets", action="store_true", help=text)
    text = "with --iceberg, if the export cannot verify where the table ends: continue at these offsets"
    decision.add_argument("--resume-at", metavar="PARTITION:OFFSET,...", type=_offsets, help=text)
    parser.add_argument("-f", "--follow", action="store_true", help="continue with new records, until interrupted")
    text = "with --follow: seconds between writes of new files (60; with --iceberg, 300)"
    parser.add_argument("--interval", metavar="S", type=positive, help=text)
    add_registry_options(parser)
    decoder_options(parser, "auto")
    output_option(parser, "one object per file")
    add_cluster_options(parser, streams=True)
    chosen = parser.parse_args(argv)
    if (chosen.home is None) == (chosen.iceberg is None):
        raise Usage("name either a directory DIR or --iceberg NAMESPACE.TABLE")
    if chosen.iceberg is not None:
        has_gaps = _into_iceberg(chosen)
    elif given := [name for name in ICEBERG_OPTIONS if getattr(chosen, name) not in (None, False)]:
        raise Usage(f"--{given[0].replace('_', '-')} needs --iceberg NAMESPACE.TABLE")
    else:
        has_gaps = _into_directory(chosen)
    if has_gaps:
        raise Failed(f"records of {shown(chosen.topic)} were deleted before their export; the others are exported")
    return 0


def _into_directory(chosen: argparse.Namespace) -> bool:
    """Export into Parquet files, and return whether deleted records were passed over."""
    load("odradek export", "odradek.io.tools.sql.export")
    from odradek.io.tools.sql.export import Export  # noqa: PLC0415 - after the check for its packages

    decoders = _decoders(chosen)
    decoder = chosen_decoder(chosen, decoders.files)
    with client(chosen) as connected:
        job = Export(
            connected,
            chosen.topic,
            chosen.home,
            decoder,
            strict=chosen.strict,
            decoders=decoders,
            warn=_warn,
            allow_undecoded=chosen.allow_undecoded,
        )
        for path, records, warnings in job.run((chosen.interval or DIRECTORY_INTERVAL_S) if chosen.follow else None):
            show_result(chosen.output, f"{path}: {_counted(records)}", file=str(path), records=records)
            warn_harmless(map(shown, warnings))
    if job.unreadable:
        raise Failed(f"the records of {job.unreadable[0]} are missing: restore that file, or use a new directory")
    return job.has_gaps


def _into_iceberg(chosen: argparse.Namespace) -> bool:
    """Export into an Iceberg table, and return whether deleted records were passed over."""
    require("iceberg", "odradek export --iceberg")
    load("odradek export", "odradek.io.tools.iceberg.export")
    from odradek.io.tools.iceberg.destination import open_catalog  # noqa: PLC0415 - after the check for its packages
    from odradek.io.tools.iceberg.export import IcebergExport  # noqa: PLC0415
    from odradek.io.tools.iceberg.progress import Decision  # noqa: PLC0415

    decoders = _decoders(chosen)
    decoder = chosen_decoder(chosen, decoders.files)
    catalog = open_catalog(chosen.catalog)
    table = chosen.iceberg
    with client(chosen) as connected:
        job = IcebergExport(
            connected,
            chosen.topic,
            catalog,
            table,
            decoder,
            strict=chosen.strict,
            decoders=decoders,
            warn=_warn,
            partition_column=chosen.partition_column,
            allow_undecoded=chosen.allow_undecoded,
            decision=Decision(chosen.keep_offsets, chosen.resume_at),
        )
        for snapshot, records, warnings in job.run((chosen.interval or ICEBERG_INTERVAL_S) if chosen.follow else None):
            # The id is text, because many readers of JSON would round a number of 19 digits.
            line = f"{table}: {_counted(records)}"
            show_result(chosen.output, line, table=table, snapshot=str(snapshot), records=records)
            warn_harmless(map(shown, warnings))
    return job.has_gaps


def _table_name(text: str) -> str:
    """Validate the name of an Iceberg table, NAMESPACE.TABLE, as an argparse type. The namespace may have several
    levels, separated by dots."""
    if "." not in text or not all(text.split(".")) or "/" in text:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAMESPACE.TABLE, as in shop.orders")
    return text


def _column_name(text: str) -> str:
    if not text.isidentifier() or text.lower() in ("_key", "_value", "_headers", "_offset", "_timestamp"):
        raise argparse.ArgumentTypeError(f"{text!r} is taken, or is not a name of letters, digits and _")
    return text


def _offsets(text: str) -> dict[int, int]:
    if not re.fullmatch(r"([0-9]{1,9}:[0-9]{1,18},)+", f"{text},"):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of PARTITION:OFFSET, as in 0:120,1:98")
    return {int(partition): int(offset) for partition, offset in (pair.split(":") for pair in text.split(","))}


def _decoders(chosen: argparse.Namespace) -> Decoders:
    from odradek.io.tools.values.decoders import Decoders  # noqa: PLC0415 - start-up time

    return Decoders(chosen.key_decoder or "auto", chosen.value_decoder or "auto")


def _counted(records: int) -> str:
    return f"{records} record{'s' * (records > 1)}"


def _warn(warning: str) -> None:
    warn_harmless([shown(warning)])
