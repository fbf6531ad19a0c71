"""The command `odradek export` writes the records of a topic into Parquet files."""

from pathlib import Path

from odradek.io.base.text import shown
from odradek.io.cli.decoder_options import DECODERS_HELP, decoder_options
from odradek.io.cli.listings import output_option, show_result
from odradek.io.cli.registry_options import add_registry_options
from odradek.io.cli.sql import chosen_decoder, load
from odradek.io.cli.terminal import Parser, add_cluster_options, client, positive, run, warn


def main(argv: list[str]) -> int:
    """Run `odradek export`; returns the exit code."""
    return run(export, argv)


def export(argv: list[str]) -> int:
    """`export TOPIC DIR`."""
    parser = Parser(
        "odradek export",
        "Write the records of a topic into Parquet files, each record once.  A later run continues.",
        "examples:\n  odradek export orders lake/orders\n  odradek export orders lake/orders --follow\n\n"
        + DECODERS_HELP,
    )
    parser.add_argument("topic", metavar="TOPIC", help="the topic")
    parser.add_argument("home", type=Path, metavar="DIR", help="the directory for this topic's files")
    parser.add_argument("-f", "--follow", action="store_true", help="go on with new records, until interrupted")
    text = "with --follow: every how many seconds new files are written (60)"
    parser.add_argument("--interval", metavar="S", type=positive, default=60.0, help=text)
    add_registry_options(parser)
    decoder_options(parser, "auto")
    output_option(parser, "one object per file")
    add_cluster_options(parser, streams=True)
    chosen = parser.parse_args(argv)
    load("odradek export", "odradek.io.tools.sql.export")
    from odradek.io.tools.sql.export import Export  # noqa: PLC0415 - after the check for its packages
    from odradek.io.tools.values.decoders import Decoders  # noqa: PLC0415 - start-up time

    decoder = chosen_decoder(chosen)
    decoders = Decoders(chosen.key_decoder or "auto", chosen.value_decoder or "auto")
    with client(chosen) as connected:
        job = Export(connected, chosen.topic, chosen.home, decoder, strict=chosen.strict, decoders=decoders, warn=_warn)
        for path, records, warnings in job.run(chosen.interval if chosen.follow else None):
            show_result(
                chosen.output, f"{path}: {records} record{'s' * (records > 1)}", file=str(path), records=records
            )
            warn(map(shown, warnings))
    return 0


def _warn(warning: str) -> None:
    warn([shown(warning)])
