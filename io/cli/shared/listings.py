"""This module prints tables, results and errors for all commands, as text or as JSON according to `-o`.

Invariant: with `-o json`, standard output has only JSON, one object on a line.  Errors and warnings are text on
standard error.  Once a part of the result is noted as missing, each object names it in its field `incomplete`.
"""

import argparse
import sys
from collections.abc import Iterable, Sequence

from odradek.io.base.text import shown
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import put, warn_harmless, with_connection
from odradek.io.client import missing
from odradek.io.client.coverage import Vanished
from odradek.io.tools.formats.jsonlines import row_line


def output_option(parser: argparse.ArgumentParser, what: str = "one object per line") -> None:
    """Add `-o json`, and `--json` as another spelling."""
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text", help=f"json: {what} (text)")
    parser.add_argument("--json", dest="output", action="store_const", const="json", help="the same as -o json")


def show_rows(
    output: str, head: str | Sequence[str], rows: Iterable[Sequence[object]], fields: Sequence[str] | None = None
) -> None:
    """Print rows as a table, or as JSON lines if `output` is "json". `head` has the column names, as a sequence or
    separated by blanks. The JSON fields are named after them, unless `fields` are given. A table shows a list with
    commas between its items."""
    columns = head.split() if isinstance(head, str) else head
    if output == "json":
        fields = fields or [column.lower().replace("-", "_") for column in columns]
        mark = _incomplete()
        lines = [row_line(dict(zip(fields, row, strict=True)) | mark) for row in rows]
        # No line at all would say that there is nothing.
        put(row_line(mark) if not lines and missing.has_essential(missing.noted()) else "".join(lines))
    else:
        put(table(columns, [[_cell(value) for value in row] for row in rows]))


def _incomplete() -> dict[str, object]:
    """The field with which a JSON object names the missing parts of the result; empty if there are none."""
    subjects = [("hidden " if part.impact is missing.Impact.HIDDEN else "") + part.subject for part in missing.noted()]
    return {"incomplete": subjects} if subjects else {}


def _cell(value: object) -> object:
    return ",".join(map(str, value)) if isinstance(value, list) else value


def show_result(output: str, text: str, /, **fields: object) -> None:
    """Print one result: `text` as a line or, if `output` is "json", an object with these fields."""
    put(row_line(fields | _incomplete()) if output == "json" else f"{text}\n")


def show_errors(errors: Iterable[object]) -> int:
    """Print errors to standard error, each text once. Returns the exit code: 1 if there are any."""
    texts = dict.fromkeys(map(str, errors))
    sys.stdout.flush()
    for text in texts:
        print(f"odradek: {with_connection(text)}", file=sys.stderr)
    return 1 if texts else 0


def show_vanished(vanished: Vanished) -> None:
    """Warn of a topic or a group that is left out, because it was deleted while the command worked on it."""
    warn_harmless([shown(str(vanished))])
