"""A page shows real output: the comparison masks only what varies, and a renewal keeps the page's ellipses."""

import re
from contextlib import ExitStack

import pytest

from tests.docs import output
from tests.docs.examples import Page
from tests.docs.markdown import ROOT, blocks
from tests.docs.test_examples import NAMES


@pytest.mark.parametrize(
    ("shown", "printed"),
    [
        ("a\n...\nd\n", "a\nb\nc\nd\n"),
        ("...\na\n...\n", "a\n"),
        ("A  B\n", "A     B\n"),
        ("ready on 127.0.0.1:41234 after 0.52s\n", "ready on 127.0.0.1:38001 after 11.7s\n"),
        (
            "cluster iQP1adzDSAGbWzcmcAidyQ at 2027-01-03T12:00:07Z\n",
            "cluster WaF8_Kj9RFOBqwdlgLvMb- at 2027-01-04 08:15:00.123\n",
        ),
    ],
)
def test_whole_lines_may_be_left_out_and_ports_times_and_ids_may_differ(shown, printed):
    assert output.matches(shown, printed)


@pytest.mark.parametrize(
    ("shown", "printed"),
    [
        ("1 record\n", "2 record\n"),
        ("localhost:9092\n", "localhost:9094\n"),
        ("a ...\n", "a b\n"),
        ("...\nb\n", "a b\n"),
        ("a\n", "a\nb\n"),
        ("b\n...\na\n", "a\nb\n"),
    ],
)
def test_everything_else_must_be_as_printed(shown, printed):
    assert not output.matches(shown, printed)


@pytest.mark.parametrize(
    ("shown", "expected"),
    [
        ("", "seed 8\nfaults 12\nlost: order-5\nkilled\nCause: a commit\ntimeline\n"),
        ("seed 7\n...\n", "seed 8\n...\n"),
        ("...\nlost: order-1\nCause: the commit\n...\n", "...\nlost: order-5\nkilled\nCause: a commit\n...\n"),
        ("seed 7\n...\nfaults 3\n...\ntimeline\n", "seed 8\nfaults 12\n...\ntimeline\n"),
    ],
)
def test_a_renewal_shows_the_passages_that_the_page_has_shown(shown, expected):
    printed = "seed 8\nfaults 12\nlost: order-5\nkilled\nCause: a commit\ntimeline\n"

    assert output.renewed(shown, printed) == expected
    assert output.matches(expected, printed)


def test_a_renewal_distinguishes_lines_that_differ_only_in_their_numbers():
    assert output.renewed("...\n0 tries left\n...\n", "9 tries left\n0 tries left\nend\n") == "...\n0 tries left\n...\n"


def test_a_renewal_writes_the_addresses_and_commands_of_the_page(tmp_path, monkeypatch):
    monkeypatch.setenv(output.RENEWING, "1")
    file = tmp_path / "page.md"
    file.write_text("Text.\n\n```console\n$ echo kafka:9094 NAME\nold\n$ true\n```\n")

    with ExitStack() as stack:
        page = Page("page.md", stack, tmp_path)
        page.replace("NAME", "reader")
        page.run()

    assert file.read_text() == "Text.\n\n```console\n$ echo kafka:9094 NAME\nkafka:9094 NAME\n$ true\n```\n"


def test_an_ellipsis_in_a_transcript_is_a_whole_line():
    """This also covers the transcripts that no test runs."""
    pages = {name: blocks((ROOT / name).read_text("utf-8")) for name in NAMES}
    transcripts = [
        (name, block.text) for name, found in pages.items() for block in found if block.language == "console"
    ]
    within_a_line = [
        (name, line) for name, text in transcripts for line in re.findall(r"(?m)^.+\.\.\..*|^\.\.\..+", text)
    ]

    assert len(transcripts) > 30
    assert within_a_line == []
