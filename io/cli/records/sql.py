"""The command `odradek sql` queries topics with SQL.

Invariant: the engine is imported only after the check for its packages, so that `--help` works without them.
"""

import argparse
import gc
import json
import os
import sys
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from importlib import import_module
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from odradek.io.base.encodings import text_of
from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.cli.records.decoder_options import DECODERS_HELP, STRICT_HELP, chosen_schemas, format_name
from odradek.io.cli.records.sql_csv import copied_formulas
from odradek.io.cli.shared.listings import show_errors
from odradek.io.cli.shared.record_options import add_import_option
from odradek.io.cli.shared.registry_options import add_registry_options
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, put, run, warn_harmless
from odradek.io.tools.formats.formulas import CsvRows
from odradek.io.web.extras import require

if TYPE_CHECKING:
    from odradek.io.tools.sql.documents import RecordDecoder
    from odradek.io.tools.sql.engine import Session
    from odradek.io.tools.values.decoders import Decoders

EXAMPLES = f"""examples:
  odradek sql "select customer, sum(total) from orders where _timestamp > now() - interval 1 hour group by 1"
  odradek sql "select o.id, u.name from orders o join latest('users') u on o.customer = u._key" -o json
  odradek sql "copy (from orders) to 'orders.parquet'"
  odradek sql "select _key, _value from counts" --key-decoder long --value-decoder counts=long
  odradek sql "select sum(_value) from decoded('counts', value := 'long')"
  odradek sql

{DECODERS_HELP}"""


def main(argv: list[str]) -> int:
    """Run `odradek sql`; returns the exit code."""
    return run(sql, argv)


def sql(argv: list[str]) -> int:
    """Parse the arguments of `odradek sql [STATEMENTS]`, and run the statements. Returns the exit code."""
    parser = Parser("odradek sql", "Query topics with SQL: a topic is a table.", EXAMPLES)
    parser.add_argument("text", nargs="?", metavar="STATEMENTS", help="DuckDB's SQL (standard input, or a prompt)")
    text = "how many records to sample for a topic's JSON columns (1000)"
    parser.add_argument("--sample", metavar="N", type=int_range(1, 2**62), default=1000, help=text)
    add_registry_options(parser)
    for part in ("key", "value"):
        text = f"how {part}s are read, in one topic or in all; may be repeated (auto)"
        parser.add_argument(
            f"--{part}-decoder", type=_topic_decoder, action="append", default=[], metavar="[TOPIC=]NAME", help=text
        )
    add_import_option(parser)
    parser.add_argument("--strict", action="store_true", help=STRICT_HELP)
    text = "json: one object per row; csv: for a spreadsheet (text)"
    parser.add_argument("-o", "--output", choices=("text", "json", "csv"), default="text", help=text)
    parser.add_argument("--json", dest="output", action="store_const", const="json", help="the same as -o json")
    add_cluster_options(parser, streams=True)
    chosen = parser.parse_args(argv)
    load("odradek sql", "odradek.io.tools.sql.engine")
    from odradek.io.tools.sql.engine import Session  # noqa: PLC0415

    decoders = _decoders(chosen)
    decoder = chosen_decoder(chosen, [file for of_topic in decoders.values() for file in of_topic.files])
    with client(chosen) as connected, TemporaryDirectory(prefix="odradek-sql-") as spill:
        settings: dict[str, str | int | bool] = {"temp_directory": spill}
        with closing(
            Session(
                connected,
                decoder,
                strict=chosen.strict,
                sample=chosen.sample,
                settings=settings,
                decoders=decoders,
                load_files=partial(chosen_decoder, chosen),
            )
        ) as session:
            if chosen.text is None and sys.stdin.isatty():
                from odradek.io.cli.records.sql_prompt import converse  # noqa: PLC0415

                converse(session, lambda typed: _show(session, typed, chosen.output))
                return 0
            text = text_of(sys.stdin.buffer.read(), "standard input") if chosen.text is None else chosen.text
            return _show(session, text, chosen.output)


def load(command: str, module: str) -> None:
    """Import a module of the engine.  Raises `Failed` if its packages are missing."""
    require("sql", command)
    if module in sys.modules:
        return
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # NumPy would start a thread for each core, which we never use.
    gc.disable()  # The objects of an import stay.
    try:
        import_module(module)
    finally:
        gc.freeze()
        gc.enable()


def _topic_decoder(text: str) -> tuple[str, str]:
    """Parse `[TOPIC=]DECODER` into the topic and the decoder's name, as an argparse type. An empty topic means all
    topics."""
    topic, _, name = text.rpartition("=")
    return topic, format_name()(name)


def _decoders(args: argparse.Namespace) -> dict[str, Decoders]:
    from odradek.io.tools.values.decoders import Decoders  # noqa: PLC0415 - start-up time

    keys, values = {"": "auto", **dict(args.key_decoder)}, {"": "auto", **dict(args.value_decoder)}
    return {topic: Decoders(keys.get(topic, keys[""]), values.get(topic, values[""])) for topic in keys | values}


def chosen_decoder(chosen: argparse.Namespace, files: Sequence[str]) -> RecordDecoder | None:
    """Return a record decoder for these schema files and for the registry that the options name, or None if there are
    neither."""
    if (decoder := chosen_schemas(chosen, "--registry", files, uses_registry=bool(chosen.registry))) is None:
        return None
    from odradek.io.web.registry.columns import record_decoder  # noqa: PLC0415 - it needs the extra

    return record_decoder(decoder)


def _show(session: Session, text: str, output: str) -> int:
    """Run the SQL statements in `text`, and print their results in the format `output`. A table is aligned page by
    page, so that a long result can be streamed. Returns the exit code, which is 1 if a result may be wrong."""
    exit_code = 0
    for statement in session.statements(text):
        csv = CsvRows()
        for number, (columns, cells) in enumerate(session.run(statement, as_json=output == "json")):
            if output == "json":
                names = [json.dumps(name, ensure_ascii=False) for name in _distinct(columns)]
                rows = (zip(names, row, strict=True) for row in cells)
                put("".join("{" + ",".join(f"{name}:{cell or 'null'}" for name, cell in row) + "}\n" for row in rows))
            elif output == "csv":
                text = csv.text(cells if number else [columns, *cells])
                if session.strict and csv.guarded:
                    raise Failed(csv.warnings()[0])
                put(text)
            else:
                lines = table([shown(name) for name in columns], cells)
                put(lines.partition("\n")[2] if number else lines)
        warn_harmless(map(shown, [*session.warnings(), *csv.warnings(), *copied_formulas(statement.query)]))
        exit_code |= show_errors(map(shown, session.losses()))
    return exit_code


def _distinct(columns: list[str]) -> list[str]:
    """Return the column names made unique, because a JSON object cannot have a name twice. For example, a second `id`
    becomes `id_1`."""
    names: list[str] = []
    for column in columns:
        name, number = column, 0
        while name in names or (number and name in columns):
            number += 1
            name = f"{column}_{number}"
        names.append(name)
    return names
