"""The page on discarded data names log lines that exist."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_each_log_line_of_the_table_is_in_the_source():
    rows = [line for line in (ROOT / "docs/operating/discarding.md").read_text().splitlines() if line.startswith("| ")]
    texts = [text for row in rows for text in re.findall("`([^`]+)`", row.split("|")[-2])]
    source = "".join(path.read_text() for folder in ("core", "io") for path in (ROOT / folder).rglob("*.py"))

    assert len(texts) > 10
    assert [text for text in texts if f'"{text}' not in source] == []
