"""The options for the partitions of keys and for the imports of schema files, which several commands share."""

import argparse

from odradek.io.base.paths import is_dir
from odradek.io.cli.shared.terminal import Parser
from odradek.io.tools.writing.partitioners import HASHES


def add_partitioner_option(parser: Parser) -> None:
    text = (
        "the hash for keys that the topic's newest records lack: Java's, librdkafka's or sarama's (the one they show)"
    )
    parser.add_argument("--partitioner", choices=tuple(HASHES), help=text)


def add_import_option(parser: Parser, text: str = "look here for the files that a schema file imports") -> None:
    options = ("-I", "--import-path")
    parser.add_argument(
        *options, metavar="DIR", type=_directory, action="append", default=[], help=f"{text}; may be repeated"
    )


def _directory(text: str) -> str:
    if not is_dir(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a directory")
    return text
