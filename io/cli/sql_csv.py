"""This module prints the result of a query as CSV, and looks for text that a spreadsheet would run as a formula.

The producers of a topic choose its text, and a spreadsheet runs a cell that begins with `=`. `-o csv` puts an
apostrophe before such a cell. `copy … to` writes the exact data, so its file is only checked. Both are reported.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from odradek.io.tools.formulas import is_formula

NUMBER = re.compile(r"-([0-9]+(\.[0-9]+)?(e[-+]?[0-9]+)?|inf|nan)")
NEEDS_QUOTES = re.compile(r'[",;\t\r\n]|^$|^\s|\s$')
COPY_TARGET = re.compile(r"^\s*copy\b.*\bto\s*'((?:[^']|'')+\.[ct]sv)'", re.IGNORECASE | re.DOTALL)
FORMULA_CELL = re.compile(rb'(?:^|[,;\t|])"?(?:[=+@]|-(?![0-9.e+-]*(?:inf|nan)?(?:[,;\t|"\r]|$)))')


class CsvRows:
    """The printer of one result. NULL is an empty cell, and an empty string is in quotes."""

    def __init__(self) -> None:
        self.guarded = 0
        """The number of cells that have got an apostrophe."""

    def text(self, rows: Sequence[Sequence[str | None]]) -> str:
        return "".join(",".join(map(self._cell, row)) + "\n" for row in rows)

    def warnings(self) -> list[str]:
        cells = "1 cell begins" if self.guarded == 1 else f"{self.guarded} cells begin"
        return [f"{cells} like a formula, and got a ' in front; `copy … to` writes the exact text"] * bool(self.guarded)

    def _cell(self, text: str | None) -> str:
        if text is None:
            return ""
        if is_formula(text) and not NUMBER.fullmatch(text):
            self.guarded += 1
            text = f"'{text}"
        return '"' + text.replace('"', '""') + '"' if NEEDS_QUOTES.search(text) else text


def copied_formulas(statement: str) -> list[str]:
    """A warning if the statement has written a CSV file with cells that begin like a formula."""
    count = 0
    if (target := COPY_TARGET.match(statement)) and (path := Path(target[1].replace("''", "'"))).is_file():
        with suppress(OSError), path.open("rb") as file:
            count = sum(FORMULA_CELL.search(line) is not None for line in file)
    lines = "1 line has" if count == 1 else f"{count} lines have"
    return [f"{lines} text that a spreadsheet would run as a formula: for a spreadsheet, use -o csv"] * bool(count)
