"""This module formats aligned tables for a terminal, as wide as their content.

Invariant: no line ends in blanks, and columns are separated by at least two, so that `awk` and `grep` work.
"""

import unicodedata
from collections.abc import Iterable, Sequence

from odradek.io.base.text import shown

GAP = "  "


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """The lines of a table, its header first, ending with a newline.  None shows as `-`."""
    lines = [list(head), *([_cell(value) for value in row] for row in rows)]
    widths = [max(width(line[column]) for line in lines) for column in range(len(head))]
    return "".join(_line(line, widths) for line in lines)


def width(text: str) -> int:
    """How many columns a text takes on a terminal: wide characters take two, combining ones none."""
    if text.isascii():
        return len(text)
    return sum(0 if unicodedata.combining(c) else 2 if unicodedata.east_asian_width(c) in "WF" else 1 for c in text)


def _cell(value: object) -> str:
    return "-" if value is None or value == "" else shown(str(value))


def _line(cells: list[str], widths: list[int]) -> str:
    padded = [cell + " " * (wide - width(cell)) for cell, wide in zip(cells, widths, strict=True)]
    return GAP.join(padded).rstrip() + "\n"
