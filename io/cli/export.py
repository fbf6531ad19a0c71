"""The command `odradek export` writes the records of a topic into Parquet files."""

from pathlib import Path

from odradek.io.base.text import shown
from odradek.io.cli.listings import output_option, show_result
from odradek.io.cli.sql import chosen_decoder, decoding_options, load
from odradek.io.cli.terminal import Parser, client, positive, reaching, run, warn


def main(argv: list[str]) -> int:
    """Run `odradek export`; returns the exit code."""
    return run(export, argv)


def export(argv: list[str]) -> int:
    """`export TOPIC DIR`."""
    parser = Parser(
        "odradek export",
        "Write the records of a topic into Parquet files, each record once.  A later run continues.",
        "examples:\n  odradek export orders lake/orders\n  odradek export orders lake/orders --follow",
    )
    parser.add_argument("topic", metavar="TOPIC", help="the topic")
    parser.add_argument("home", type=Path, metavar="DIR", help="the directory for this topic's files")
    parser.add_argument("-f", "--follow", action="store_true", help="go on with new records, until interrupted")
    text = "with --follow: every how many seconds new files are written (60)"
    parser.add_argument("--interval", metavar="S", type=positive, default=60.0, help=text)
    decoding_options(parser)
    output_option(parser, "one object per file")
    reaching(parser, streams=True)
    chosen = parser.parse_args(argv)
    load("odradek export", "odradek.io.tools.sql.export")
    from odradek.io.tools.sql.export import Export  # noqa: PLC0415 - after the check for its packages

    decoder = chosen_decoder(chosen)
    with client(chosen) as connected:
        job = Export(connected, chosen.topic, chosen.home, decoder, strict=chosen.strict)
        for path, records, warnings in job.run(chosen.interval if chosen.follow else None):
            show_result(
                chosen.output, f"{path}: {records} record{'s' * (records > 1)}", file=str(path), records=records
            )
            warn(shown(warning) for warning in warnings)
    return 0
