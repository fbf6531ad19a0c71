"""`odradek manual` prints the pages that are installed with the package."""

import shlex
from random import Random

import pytest

from odradek.io.base.errors import Failed
from odradek.io.cli.operate import health
from odradek.io.tools import manual
from odradek.io.tools.health.findings import NODE_DOWN, Finding, Health

PAGE = "# Title\n\n## First\n\n```sh\n# A comment\n```\n\n### Below\n\ntext\n\n## Second\n\nlast\n"


@pytest.fixture
def small_manual(monkeypatch, tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/README.md").write_text("# The manual\n")
    (tmp_path / "docs/page.md").write_text(PAGE, newline="\r\n")
    (tmp_path / "secret.md").write_text("# No page\n")
    monkeypatch.setattr(manual, "ROOT", tmp_path)


def test_the_list_has_the_present_pages_with_their_titles(odradek):
    listed = dict(line.split(maxsplit=1) for line in odradek.ok("manual").lines)

    assert listed["docs/reference/benchmarks.md"] == "Benchmarks"


@pytest.mark.parametrize("name", ["docs/operating/disk-full.md", "../operating/disk-full.md", "Disk-Full"])
def test_a_page_is_found_by_its_address_a_link_and_its_name(odradek, name):
    assert odradek.ok("manual", name).bytes == (manual.ROOT / "docs/operating/disk-full.md").read_bytes()


def test_a_name_that_two_pages_have_is_refused_with_both(odradek, small_manual, tmp_path):
    (tmp_path / "docs/using").mkdir()
    (tmp_path / "docs/using/page.md").write_text(PAGE)

    ran = odradek("manual", "page")

    assert (ran.code, "choose docs/page.md or docs/using/page.md" in ran.err) == (1, True)


def test_an_anchor_selects_a_section_with_its_subsections(odradek, small_manual):
    assert odradek.ok("manual", "page#first").out == "## First\n\n```sh\n# A comment\n```\n\n### Below\n\ntext\n"
    assert odradek.ok("manual", "page#second").out == "## Second\n\nlast\n"
    assert odradek.ok("manual", "page#title").out == PAGE


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("docs/operating/helth.md", "try docs/operating/health.md"),
        ("decommission", "try docs/operating/add-remove-nodes.md"),
        ("health#node-down", "try #a-node-is-down"),
        ("xyzzy", "no page 'xyzzy': list all pages with `odradek manual`"),
    ],
)
def test_a_wrong_name_gets_the_nearest_ones(odradek, name, advice):
    ran = odradek("manual", name)

    assert (ran.code, ran.out) == (1, "")
    assert advice in ran.err


def test_any_text_gets_a_page_of_the_manual_or_a_short_error(small_manual):
    random = Random(1)
    pieces = ("docs", "page", "secret", "README", ".md", "..", "/", "\\", "#", "first", "*", "\0", "\udc80", "x" * 999)
    answers = set()
    for _ in range(500):
        try:
            answers.add(manual.read("".join(random.choices(pieces, k=random.randrange(5)))).partition("\n")[0])
        except Failed as error:
            assert len(str(error)) < 400

    assert {"# Title", "# The manual"} <= answers <= {"# Title", "# The manual", "## First"}


def test_an_installation_without_the_pages_says_so(odradek, monkeypatch, tmp_path):
    monkeypatch.setattr(manual, "ROOT", tmp_path)

    assert "this installation lacks the manual" in odradek("manual", "health").err


def test_health_ends_with_the_command_that_prints_its_page(odradek):
    text = health._text(Health(0, findings=[Finding(NODE_DOWN, "broker 3 is down", "Start it.")]))
    command = shlex.split(text.splitlines()[-1].partition(": odradek ")[2])

    assert odradek.ok(*command).lines[0] == "### A node is down"
    assert "odradek manual" not in health._text(Health(0))
