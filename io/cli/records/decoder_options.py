"""The options with which commands choose a decoder or an encoder for keys and for values, and the schemas that
these need."""

import argparse
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from odradek.io.cli.shared.record_options import add_import_option
from odradek.io.cli.shared.registry_options import registry_client
from odradek.io.cli.shared.terminal import Parser
from odradek.io.tools.values.names import DECODERS, checked_name
from odradek.io.web.extras import require

if TYPE_CHECKING:
    from odradek.io.web.registry.decoding import Decoder

STRICT_HELP = "fail if anything is rounded, replaced by NULL, or not read"
FORMATS_HELP = (
    "  schema (of the registry), raw (unchanged); as Java's serializers: string, short, int, long, float, double,\n"
    "  boolean, uuid; uuid-bytes, hex, base64; keys of Kafka Streams: time-window, session-window, window-store,\n"
    "  each also with the format of the key inside, as in time-window:long;\n"
    "  FILE[:TYPE], a .proto, .avsc or .json schema, for data without a schema id, as in order.proto:Order"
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
    add_import_option(parser)


def chosen_schemas(
    chosen: argparse.Namespace, command: str, files: Sequence[str], *, uses_registry: bool
) -> Decoder | None:
    """Return a decoder that has these schema files and, with `uses_registry`, the schemas of the chosen registry.
    Return None if it would have neither. `command` names what needs them."""
    if not (files or uses_registry):
        return None
    require("registry", files[0] if files else command)
    from odradek.io.web.registry.client import NoRegistry  # noqa: PLC0415 - they need the extra
    from odradek.io.web.registry.decoding import Decoder  # noqa: PLC0415

    readers = {}
    if files:
        from odradek.io.web.registry.file_readers import file_readers  # noqa: PLC0415 - start-up time

        readers = file_readers(files, chosen.import_path)
    return Decoder(registry_client(chosen) if uses_registry else NoRegistry(), files=readers)
