"""The options with which commands choose a decoder or an encoder for keys and for values."""

import argparse
from collections.abc import Callable

from odradek.io.cli.shared.terminal import Parser
from odradek.io.tools.values.names import DECODERS, checked_name

STRICT_HELP = "fail if anything is rounded, replaced by NULL, or not read"
FORMATS_HELP = (
    "  schema (of the registry), raw (unchanged); as Java's serializers: string, short, int, long, float, double,\n"
    "  boolean, uuid; uuid-bytes, hex, base64; keys of Kafka Streams: time-window, session-window, window-store,\n"
    "  each also with the format of the key inside, as in time-window:long"
)
DECODERS_HELP = (
    "decoders: auto (what names a schema, and Kafka's internal topics), internal (a copy of __consumer_offsets),\n"
    "  connect (as auto, and the JSON envelopes, decimals, dates and times of Kafka Connect and Debezium),\n"
    f"{FORMATS_HELP}"
)


def format_name(choices: tuple[str, ...] = DECODERS) -> Callable[[str], str]:
    """A type for argparse: the name of a decoder, or of an encoder."""

    def checked(text: str) -> str:
        try:
            return checked_name(text, choices)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return checked


def decoder_options(parser: Parser, default: str) -> None:
    """Add the options `--key-decoder`, `--value-decoder` and `--strict`. The argument `default` appears only in the
    help text: a decoder option that is not given has the value None."""
    for part in ("key", "value"):
        text = f"how {part}s are read, see below ({default})"
        parser.add_argument(f"--{part}-decoder", type=format_name(), metavar="NAME", help=text)
    parser.add_argument("--strict", action="store_true", help=STRICT_HELP)
