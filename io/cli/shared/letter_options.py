"""The option with which a user names the dead-letter headers of a framework, for a replay and for the console."""

import argparse

from odradek.io.tools.replay.letter_headers import Convention, parse_convention


def add_letter_option(parser: argparse.ArgumentParser) -> None:
    """Add `--letter-headers`, whose value is a list of `Convention`."""
    parser.add_argument(
        "--letter-headers",
        type=_convention,
        action="append",
        default=[],
        metavar="topic=HEADER,…",
        help="the dead-letter headers of another framework: topic, and optionally partition, offset, reason, and "
        "drop=PREFIX for further headers to remove; may be repeated",
    )


def _convention(text: str) -> Convention:
    try:
        return parse_convention(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
