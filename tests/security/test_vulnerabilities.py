"""The table of known vulnerabilities stays true."""

import re
from pathlib import Path

HERE = Path(__file__).parent


def test_every_test_that_the_table_names_exists():
    named = re.findall(r"`([\w/.]+)::(\w+)`", (HERE / "README.md").read_text("utf-8"))
    assert len(named) > 20
    assert [test for file, test in named if f"def {test}(" not in (HERE.parent / file).read_text("utf-8")] == []
