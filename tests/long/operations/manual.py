"""This module takes single commands and files from the pages of the manual, so that a test runs what a reader reads."""

import re
from collections.abc import Mapping

from tests.docs.markdown import ROOT, blocks

BOOTSTRAP_OPTION = re.compile(r" -b \w+:9092")
COMMENT = re.compile(r"\s+# .*")


def command(page: str, beginning: str, replacements: Mapping[str, object] | None = None, connection: str = "") -> str:
    """Return the first command of a page that has this beginning: from its code blocks, or else from its sentences.

    `replacements` has the reader's own values for whole words of the example.  `connection` takes the place of the
    option `-b`; it is empty for a reader whose profile names the brokers.
    """
    text = _read(page)
    lines = [line for block in blocks(text) for line in block.text.replace("\\\n", "").splitlines()]
    spans = [" ".join(span.split()) for span in re.findall(r"`(odradek\s[^`]+)`", text)]
    found = [line.strip() for line in (*lines, *spans) if line.strip().startswith(beginning)]
    assert found, f"{page} has no command that begins with {beginning!r}"
    example = BOOTSTRAP_OPTION.sub(connection and f" {connection}", COMMENT.sub("", found[0]))
    if not replacements:
        return example
    words = re.compile(rf"(?<!\w)(?:{'|'.join(map(re.escape, replacements))})(?!\w)")
    assert set(words.findall(example)) == set(replacements), f"`{example}` of {page} lacks one of {list(replacements)}"
    return words.sub(lambda word: str(replacements[word[0]]), example)


def settings(page: str, file: str) -> dict[str, str]:
    """Return the settings of a file that a page shows."""
    (text,) = [block.text for block in blocks(_read(page)) if block.file == file]
    return dict(line.split("=", 1) for line in text.splitlines())


def _read(page: str) -> str:
    (path,) = [path for folder in ("operating", "using") if (path := ROOT / "docs" / folder / page).exists()]
    return path.read_text("utf-8")
