"""This module checks the CSV file that a SQL `copy … to` statement wrote, for text that a spreadsheet would run as a
formula.

Any producer can put such text into a topic, and a spreadsheet runs a cell that begins with `=`. The output format `-o
csv` puts an apostrophe before such a cell. `copy … to` must write the exact data, so its file is only checked. In both
cases the user gets a warning.
"""

import re
from contextlib import suppress
from pathlib import Path

from odradek.io.base.paths import is_file

COPY_TARGET = re.compile(r"^\s*copy\b.*\bto\s*'((?:[^']|'')+\.[ct]sv)'", re.IGNORECASE | re.DOTALL)
FORMULA_CELL = re.compile(rb'(?:^|[,;\t|])"?(?:[=+@]|-(?![0-9.e+-]*(?:inf|nan)?(?:[,;\t|"\r]|$)))')


def copied_formulas(statement: str) -> list[str]:
    """A warning if the statement has written a CSV file with cells that begin like a formula."""
    count = 0
    with suppress(OSError):
        if (target := COPY_TARGET.match(statement)) and is_file(path := Path(target[1].replace("''", "'"))):
            with path.open("rb") as file:
                count = sum(FORMULA_CELL.search(line) is not None for line in file)
    lines = "1 line has" if count == 1 else f"{count} lines have"
    return [f"{lines} text that a spreadsheet would run as a formula: for a spreadsheet, use -o csv"] * bool(count)
