"""This module recognizes text that a spreadsheet would run as a formula, and writes CSV in which no cell is one."""

import re
from collections.abc import Sequence

NUMBER = re.compile(r"-([0-9]+(\.[0-9]+)?(e[-+]?[0-9]+)?|inf|nan)", re.IGNORECASE)
NEEDS_QUOTES = re.compile(r'[",;\t\r\n]|^$|^\s|\s$')
FORMULA = ("=", "+", "-", "@", "＝", "＋", "－", "＠")
"""The characters with which a formula begins in a spreadsheet."""


def is_formula(text: str) -> bool:
    """Whether a spreadsheet would run this text as a formula, so that a CSV cell with it needs an apostrophe in
    front."""
    return text.startswith(("\t", "\r", "\n")) or text.lstrip().startswith(FORMULA)


class CsvRows:
    """`CsvRows` formats the rows of one query result as CSV. NULL is an empty cell, and an empty string is in
    quotes."""

    def __init__(self) -> None:
        self.guarded = 0
        """The number of cells that were prefixed with an apostrophe, so that a spreadsheet does not run them as
        formulas."""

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
