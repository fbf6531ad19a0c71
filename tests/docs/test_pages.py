"""The form of all Markdown: lines are short, links lead somewhere, and the references say what the code does."""

from functools import cache
from urllib.parse import unquote

import pytest

from odradek.core.config import topic
from odradek.core.config.broker import BROKER
from tests.docs import reference, workloads
from tests.docs.markdown import COLUMNS, PARSER, ROOT, all_pages, anchors, links, long_lines, plain, table, wrapped


def test_lines_are_short_except_in_tables():
    pages = all_pages()
    long = [f"{page.relative_to(ROOT)}:{line}" for page in pages for line in long_lines(page.read_text("utf-8"))]

    assert len(pages) > 10
    assert long == [], f"longer than {COLUMNS} columns; `python -m tests.docs --wrap FILE` fills paragraphs"


def test_links_lead_to_files_and_headings_that_exist():
    headings = cache(lambda path: anchors(path.read_text("utf-8")))
    dead = []
    for page in all_pages():
        for link in links(page.read_text("utf-8")):
            name, _, anchor = unquote(link).partition("#")
            target = (page.parent / name).resolve() if name else page
            if not target.exists() or (anchor and target.suffix == ".md" and anchor not in headings(target)):
                dead.append(f"{page.relative_to(ROOT)}: {link}")

    assert dead == []


def test_the_index_lists_every_page_and_docs_has_no_code():
    index = ROOT / "docs" / "README.md"
    files = {path for path in index.parent.rglob("*") if path.is_file() and not path.name.startswith(".")} - {index}
    listed = {index.parent / link.partition("#")[0] for link in links(index.read_text("utf-8"))}

    assert {path for path in files - listed if path.suffix != ".png"} == set()


@pytest.mark.parametrize("name", reference.PAGES)
def test_a_reference_says_what_the_code_does(name):
    written = (reference.FOLDER / f"{name}.md").read_text("utf-8")

    assert written == reference.page(name), "run `python -m tests.docs`"


def test_the_table_of_workloads_says_what_their_modules_do():
    written = workloads.README.read_text("utf-8")

    assert written == workloads.with_table(written), "run `python -m tests.docs`"


def test_the_reference_names_every_setting_although_some_share_a_row():
    written = (reference.FOLDER / "settings.md").read_text("utf-8")

    assert [name for name in (*BROKER, *topic.ACCEPTED) if f"`{name}`" not in written] == []


def test_anchors_are_named_as_on_github():
    text = "# `log dump FILE…`\n## A, b\n## A, b\n```sh\n# no heading\n```\n"

    assert anchors(text) == {"log-dump-file", "a-b", "a-b-1"}


def test_a_long_line_counts_in_code_and_not_in_a_table_or_in_output():
    long = "x" * (COLUMNS + 1)

    assert long_lines(f"| a |\n|---|\n| {long} |\n\n```\n| {long}\n```\n{long[1:]}\n") == [6]
    assert long_lines(f"```console\n$ {long}\n{long}\n```\n") == [2]


@pytest.mark.parametrize("word", ["-", "+", "*", "#", ">", "1.", "`a b`"])
def test_filling_a_paragraph_does_not_change_what_it_shows(word):
    for width in range(COLUMNS - 8, COLUMNS + 1):
        text = f"* a {'x' * (width - 6)} b {word} and some more\n  words\n* next\n"

        assert PARSER.render(wrapped(text)).split() == PARSER.render(text).split()
        assert long_lines(wrapped(text)) == []


def test_text_from_the_code_stays_text_in_a_table():
    shown = PARSER.render(table(("a",), [(plain(r"__x__ *.log, a.* <b> a|b \n `c_*`"),)]))

    assert r"<td>__x__ *.log, a.* &lt;b&gt; a|b \n <code>c_*</code></td>" in shown
