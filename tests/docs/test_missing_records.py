"""The page on discarded data names log lines that exist, with their levels."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]
CONSTANT = re.compile(r'^([A-Z_]+): Final = "(.+)"$', re.MULTILINE)
SHARED_TEXTS = dict(CONSTANT.findall((ROOT / "core/base/notes.py").read_text()))


def notes_in(source: str) -> Iterator[tuple[str, str | None]]:
    """The text and the level of each call of `note` in a module.  The level is None if the code computes it."""
    constants = dict(CONSTANT.findall(source))
    for call in ast.walk(ast.parse(source)):
        if isinstance(call, ast.Call) and getattr(call.func, "attr", "") == "note" and call.args:
            level = next((keyword.value for keyword in call.keywords if keyword.arg == "level"), ast.Constant("info"))
            first = call.args[0]
            if isinstance(first, ast.Constant):
                texts = [first.value]
            elif isinstance(first, ast.Name) and first.id in constants:
                texts = [constants[first.id]]
            elif isinstance(first, ast.Name) and first.id in SHARED_TEXTS:
                texts = [SHARED_TEXTS[first.id]]
            else:
                texts = list(constants.values())  # A variable that holds one of the module's texts.
            for text in texts:
                yield text, level.value if isinstance(level, ast.Constant) else None


def test_each_log_line_of_the_tables_is_in_the_source_with_its_level():
    page = (ROOT / "docs/operating/trash.md").read_text("utf-8").partition("## Missing records")[2].partition("###")[0]
    rows = [line for line in page.splitlines() if line.startswith("| ")]
    documented = [line for row in rows for line in re.findall(r"`([^`]+)`(?: \((\w+))?", row.split("|")[-2])]
    sources = [path.read_text() for path in (ROOT / "core").rglob("*.py")]
    marks = ["core.base.notes", *(f'"{beginning}' for beginning, _ in documented)]
    wanted = [source for source in sources if any(mark in source for mark in marks)]
    notes = [note for source in wanted for note in notes_in(source)]

    assert len(documented) > 10
    for beginning, level in documented:
        levels = {found for text, found in notes if text.startswith(beginning)}
        assert level, f"the page gives no level for {beginning!r}"
        assert level in levels or None in levels, beginning
