"""This module finds the headings, links, code blocks and long lines in the Markdown files of the repository.

It parses CommonMark with tables, and names anchors as GitHub does.
"""

import re
import textwrap
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from markdown_it import MarkdownIt

ROOT = Path(__file__).parents[2]
FOLDERS = (".github", "core", "docs", "io", "sim", "specs", "tests", "traces")
"""Not the whole checkout: it may hold a virtual environment."""
COLUMNS = 120

PARSER = MarkdownIt("commonmark").enable("table")
UNBROKEN = re.compile(r"`[^`]+`|(?<=\d) (?=%)| (?=(?:[-+*>#=]+|\d+[.)])(?: |$))")
"""No line ends inside these: short code, a percentage, and the space before what would begin a list or a heading."""


class Block(NamedTuple):
    """A fenced code block.  `file` is the name after `file=` in its first line, or empty."""

    heading: str
    line: int
    language: str
    file: str
    text: str


def without_front_matter(text: str) -> str:
    """The text without the block of YAML with which a skill file begins."""
    return re.sub(r"(?s)\A---\n.*?\n---\n+", "", text)


def all_pages() -> list[Path]:
    """Every Markdown file of the repository."""
    below = [page for folder in FOLDERS for page in (ROOT / folder).rglob("*.md") if "node_modules" not in page.parts]
    return sorted([*ROOT.glob("*.md"), *below])


def anchors(text: str) -> set[str]:
    """The anchors that GitHub gives the headings."""
    tokens, seen, found = PARSER.parse(without_front_matter(text)), Counter[str](), set()
    for at, token in enumerate(tokens):
        if token.type == "heading_open":
            title = "".join(child.content for child in tokens[at + 1].children or ())
            name = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            found.add(f"{name}-{seen[name]}" if seen[name] else name)
            seen[name] += 1
    return found


def links(text: str) -> list[str]:
    """The targets of links and pictures, without those on other sites."""
    children = [child for token in PARSER.parse(text) for child in token.children or ()]
    targets = [str(child.attrs.get("href") or child.attrs.get("src") or "") for child in children]
    return [target for target in targets if target and "://" not in target and not target.startswith("mailto:")]


def blocks(text: str) -> list[Block]:
    """The code blocks, each with the heading above it."""
    tokens, heading, found = PARSER.parse(text), "", []
    for at, token in enumerate(tokens):
        if token.type == "heading_open":
            heading = tokens[at + 1].content
        elif token.type in ("fence", "code_block") and token.map:
            language, _, file = token.info.partition(" file=")
            found.append(Block(heading, token.map[0] + 1, language.strip(), file, token.content))
    return found


def long_lines(text: str) -> list[int]:
    """The numbers of the lines that are too long, without those of tables and of the output of commands."""
    lines = text.split("\n")
    exempt = set()
    for token in PARSER.parse(text):
        if token.type == "table_open":
            exempt.update(range(*token.map))
        elif token.type == "fence" and token.info == "console":
            exempt.update(at for at in range(*token.map) if not lines[at].lstrip().startswith("$ "))
    return [at + 1 for at, line in enumerate(lines) if len(line) > COLUMNS and at not in exempt]


def wrapped(text: str) -> str:
    """The text, with each paragraph that has a long line filled again."""
    lines = text.split("\n")
    for first, end in reversed([token.map for token in PARSER.parse(text) if token.type == "paragraph_open"]):
        if any(len(line) > COLUMNS for line in lines[first:end]):
            lines[first:end] = _filled(lines[first:end])
    return "\n".join(lines)


def _filled(lines: Sequence[str]) -> list[str]:
    marker = re.match(r" *(?:(?:[-*]|\d+\.) +)?", lines[0])[0]
    words = " ".join(line.strip() for line in (lines[0][len(marker) :], *lines[1:]))
    words = UNBROKEN.sub(lambda found: found[0].replace(" ", "\0" if len(found[0]) <= COLUMNS // 2 else " "), words)
    indents = {"initial_indent": marker, "subsequent_indent": " " * len(marker)}
    filled = textwrap.wrap(words, COLUMNS, break_long_words=False, break_on_hyphens=False, **indents)
    return [line.replace("\0", " ") for line in filled]


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """A table of these cells."""
    return "\n".join([_row(head), "|---" * len(head) + "|", *map(_row, rows)])


def _row(cells: Sequence[object]) -> str:
    return "| " + " | ".join(" ".join(str(cell).split()).replace("|", "\\|") for cell in cells) + " |"


def plain(text: str) -> str:
    """Text from the source code, with nothing that Markdown would take for markup outside of its code spans."""
    return "".join(_escaped(re.split(r"(`[^`]*`)", text)))


def _escaped(parts: Sequence[str]) -> Iterator[str]:
    for at, part in enumerate(parts):
        yield part if at % 2 else re.sub(r"[\\*<]|(?<![A-Za-z0-9])_|_(?![A-Za-z0-9])", r"\\\g<0>", part)


def code(names: Iterable[str]) -> str:
    """Names as code, separated by commas."""
    return ", ".join(f"`{name}`" for name in names)
