"""The tables of promises and checkers in `sim/walkthroughs/` agree with the manual and with the simulator."""

import re
from pathlib import Path

import pytest

from odradek.sim.canaries import CANARIES
from odradek.sim.walkthroughs.table import WALKTHROUGHS

ROOT = Path(__file__).parents[2]
TABLE = "sim/walkthroughs/*/README.md"
TABLES = [
    table
    for readme in sorted(ROOT.glob(TABLE))
    for table in re.findall(r"(?m)^## .*/docs/(.*)\)\n\n((?:\|.*\n)+)", readme.read_text("utf-8"))
]
"""Each table's page of the manual, and its text."""
PAGES = sorted({page for page, _ in TABLES})
WHOLE_PAGES = (
    "using/consumer-groups.md",
    "using/queues.md",
    "operating/moving-from-kafka.md",
    "operating/tiered-storage.md",
)


def rows_of(page):
    """Yield the section, the quotation and the checkers of each row. An empty first cell repeats the section."""
    lines = [line for quoted_page, table in TABLES if quoted_page == page for line in table.splitlines()[2:]]
    section = ""
    for line in lines:
        heading, quotation, checkers = (cell.strip() for cell in line.split("|")[1:-1])
        section = heading or section
        yield section, quotation, [name.strip("`") for name in checkers.split(", ")]


def sections_of(page):
    """Return the text under each heading, without code blocks, emphasis and line breaks."""
    text = re.sub(r"(?s)```.*?```|\*", "", (ROOT / "docs" / page).read_text("utf-8"))
    parts = re.split(r"(?m)^#+ (.*)", text)
    return {
        title: " ".join(body.replace("`", "").split()) for title, body in zip(parts[1::2], parts[2::2], strict=True)
    }


CHECKERS = {name for page in PAGES for _, _, names in rows_of(page) for name in names}


@pytest.mark.parametrize("page", PAGES)
def test_each_quoted_promise_stands_in_its_section(page):
    sections = sections_of(page)

    gone = [quotation for section, quotation, _ in rows_of(page) if quotation not in sections.get(section, "")]

    assert gone == [], f"check that the checker still fits the manual, and quote the new words in {TABLE}"


@pytest.mark.parametrize("page", WHOLE_PAGES)
def test_each_section_below_the_title_has_a_row(page):
    _, *sections = sections_of(page)

    assert set(sections) - {section for section, _, _ in rows_of(page)} == set(), f"add rows to {TABLE}"


def test_each_checker_is_a_walkthrough_or_a_rule_or_a_test_file():
    source = "".join(path.read_text("utf-8") for path in (ROOT / "sim").rglob("*.py") if path.parent.name != "canaries")
    others = CHECKERS - WALKTHROUGHS.keys()

    assert {name for name in others if f'"{name}"' not in source and not (ROOT / name).is_file()} == set()


def test_each_walkthrough_has_a_row():
    assert WALKTHROUGHS.keys() - CHECKERS == set()


def test_each_walkthrough_has_a_planted_bug():
    assert WALKTHROUGHS.keys() - {rule for canary in CANARIES for rule in canary.rules} == set()
