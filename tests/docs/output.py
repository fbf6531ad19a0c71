"""This module compares the output that a page shows with what a command has printed, and updates the page.

A page shows real output. A line that has only `...` stands for any number of whole lines. In the other lines, the
comparison ignores the widths of columns, and the kinds of values that can differ between two runs (`VARYING`). It goes
by their form, so it also ignores a constant of such a form, such as a simulated duration.

Invariant: `renewed` returns printed lines in their order, with `...` for every gap. So `matches` accepts its result.
"""

import os
import re
import textwrap
from collections.abc import Sequence
from difflib import SequenceMatcher
from itertools import groupby
from pathlib import Path

ELLIPSIS = "..."
RENEWING = "RENEW_OUTPUT"
"""`python -m tests.docs --output` sets this variable. The tests then write what they see into the pages."""

VARYING = (
    r"(?<![\w-])[\w-]{22}(?![\w-])|\b[0-9a-f]{32}\b",  # the random id of a cluster, a topic or a directory
    r"(?<=:)\d{5}\b",  # a port that the system has chosen
    r"\d{4}-\d\d-\d\d[T ][\d:.]+(?:Z|\+00:00)?",  # an instant
    r"\b\d{8,}\b",  # an instant in milliseconds, or the free bytes of a disk
    r"(?<=node )\d+(?= leads)",  # the winner of an election
    r"\b\d+(?:\.\d+)? ?(?:ms|s|CPU s \(\d+x\))(?!\w)",  # a duration
    r"(?<![\d.])\d+\.\d+\.\d+(?:\.dev\d+)?(?![\d.])",  # a release
    r"/tmp/\S+",
)


def is_renewing() -> bool:
    return RENEWING in os.environ


def masked(line: str, varying: Sequence[str] = ()) -> str:
    """Return a line with single spaces, and with `#` for each match of `VARYING` and of these further patterns."""
    for pattern in (*VARYING, *varying):
        line = re.sub(pattern, "#", line)
    return " ".join(line.split())


def matches(shown: str, printed: str, varying: Sequence[str] = ()) -> bool:
    """Return whether the lines of a page are the printed ones."""
    lines = shown.splitlines()
    pattern = "".join(r"(?:.*\n)*" if line == ELLIPSIS else re.escape(f"{masked(line, varying)}\n") for line in lines)
    return bool(re.fullmatch(pattern, "".join(f"{masked(line, varying)}\n" for line in printed.splitlines())))


def renewed(shown: str, printed: str) -> str:
    """Return the printed lines that correspond to the passages which the page shows, with `...` for each gap.

    Each passage between two ellipses becomes the printed lines from the one that is most like its first line, to the
    one that is most like its last line. If the page does not begin or end with `...`, it keeps that end of the output.
    """
    remaining = [line.rstrip() for line in printed.splitlines()]
    groups = [list(lines) for _, lines in groupby(shown.splitlines(), ELLIPSIS.__eq__)]
    if not groups:
        return "".join(f"{line}\n" for line in remaining)
    kept: list[str] = []
    for number, passage in enumerate(groups):
        if passage[0] == ELLIPSIS or not remaining:
            continue
        first = 0 if number == 0 else _most_similar(passage[0], remaining)
        if number == len(groups) - 1:
            end = len(remaining)
        else:
            end = first + 1 + _most_similar(passage[-1], remaining[first:])
        kept += [ELLIPSIS] * (first > 0) + remaining[first:end]
        remaining = remaining[end:]
    kept += [ELLIPSIS] * bool(remaining)
    return "".join(f"{line}\n" for line in kept)


def _most_similar(line: str, candidates: Sequence[str]) -> int:
    """Return the index of the candidate that is most like the line. Digits are ignored, except to break a tie."""

    def likeness(candidate: str) -> list[float]:
        without_numbers = [masked(text, [r"\d+"]) for text in (line, candidate)]
        return [SequenceMatcher(None, *pair, autojunk=False).ratio() for pair in (without_numbers, (line, candidate))]

    return candidates.index(max(candidates, key=likeness))


def transcript(block: str) -> list[tuple[str, str]]:
    """Return each command of a `console` block, with the lines that stand below it."""
    parts = [re.split(r"(?<!\\)\n", part, maxsplit=1) for part in re.split(r"(?m)^\$ ", block) if part]
    return [(command, shown) for command, shown in parts]


def write_output(page: Path, block: str, outputs: Sequence[str]) -> None:
    """Renew a `console` block of a page with what each of its commands has printed."""
    pairs = zip(transcript(block), outputs, strict=True)
    new_block = "".join(f"$ {command}\n{renewed(shown, printed)}" for (command, shown), printed in pairs)
    text = page.read_text("utf-8")
    for margin in re.findall(r"(?m)^( *)```console$", text):  # The block may be in a step of a list.
        old, new = (textwrap.indent(f"```console\n{lines}```", margin) for lines in (block, new_block))
        if f"\n{old}" in f"\n{text}":
            page.write_text(text.replace(old, new, 1), "utf-8")
            return
    raise AssertionError(f"{page} has changed, and lacks this block:\n{block}")
