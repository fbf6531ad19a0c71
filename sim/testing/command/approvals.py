"""This module reads and writes the file of approved outcomes, which a team edits and commits.

    [POST shop/orders]
    usual:   201; row orders {status: paid}; topic paid
    allowed: 201; row orders {status: cancelled}; topic cancelled    # The provider was down.

A heading names a *source*: the topic or route to which inputs go. Each *entry* below it has a keyword, the HTTP status
if the input is a request, and the effects. A `usual` outcome must occur without faults, and has *vanished* if no such
run has had it. An `allowed` outcome may occur. A `lost` outcome is a loss that the team accepts.

Invariant: `updated` never adds a `lost` entry, and removes only the `usual` entries that have vanished.
"""

import os
import re
from collections.abc import Iterator, Set
from pathlib import Path
from typing import Final, NamedTuple

from odradek.sim.testing.command.samples import read_text
from odradek.sim.testing.judging.model import NOTHING, Approvals, Outcome
from odradek.sim.testing.judging.summaries import LIKE_FIELDS

SUFFIX: Final = ".outcomes"
USUAL: Final = "usual"
ALLOWED: Final = "allowed"
LOST: Final = "lost"
HEADER: Final = """\
# What can happen to an input. `sim service --approve` adds to this file, and any other outcome fails the test.
# A "usual" outcome must occur without faults, and an "allowed" one may occur. "lost" accepts a known loss.
"""
RESPONSE: Final = re.compile(r"(\d{3}|no response)( at step \d+)?")
WITH_FIELDS: Final = re.compile(r"(.*?) \{([^{}]*:[^{}]*)\}")
LINE_END: Final = re.compile(r"\r\n|\r|\n")
LINE_CHARS_MAX: Final = 10_000


class _Line(NamedTuple):
    """This is one line of the file. Only an entry has a keyword and an outcome."""

    text: str
    source: str
    """The name in the heading of its section."""
    keyword: str = ""
    outcome: Outcome | None = None


def read_approvals(path: str) -> Approvals:
    """Return the outcomes of a file. Raises ValueError."""
    lines = list(_lines(read_text(path), path))
    usual, allowed, lost = (
        frozenset(line.outcome for line in lines if line.outcome and line.keyword == keyword)
        for keyword in (USUAL, ALLOWED, LOST)
    )
    return Approvals(path, usual, allowed, lost)


def approve(path: str, usual: Set[Outcome], allowed: Set[Outcome], vanished: Set[Outcome]) -> list[str]:
    """Update a file or create it, and return the entries that have changed, each with `+` or `-`. Raises ValueError."""
    exists = os.path.exists(path)
    before = read_text(path) if exists else HEADER
    after = updated(before, usual, allowed, vanished, path)
    old, new = ([line for line in _lines(text, path) if line.outcome] for text in (before, after))
    changes = [f"- {line.text}" for line in old if line not in new]
    changes += [f"+ {line.text}" for line in new if line not in old]
    if changes or not exists:
        file = Path(path).resolve()
        draft = file.with_name(f".{file.name}.{os.getpid()}")
        try:
            draft.write_bytes(after.encode())
            draft.replace(file)
        except OSError as error:
            draft.unlink(missing_ok=True)
            raise ValueError(f"--approve cannot write {path}: {error.strerror}") from None
    return changes


def updated(text: str, usual: Set[Outcome], allowed: Set[Outcome], vanished: Set[Outcome], path: str) -> str:
    """Return `text` without the vanished entries, and with each new outcome added at the end of its section.

    An `allowed` entry whose outcome is in `usual` becomes usual only if an outcome of its section has vanished.
    `path` is used only in error messages.
    """
    lines = [line for line in _lines(text, path) if not (line.keyword == USUAL and line.outcome in vanished)]
    changed_sources = {outcome.source for outcome in vanished}
    for position, line in enumerate(lines):
        if line.keyword == ALLOWED and line.outcome in usual and line.source in changed_sources:
            lines[position] = line._replace(text=re.sub(rf"{ALLOWED}\s*:", f"{USUAL}:  ", line.text, count=1))
    known = {line.outcome for line in lines if line.keyword != LOST}
    for keyword, outcomes in ((USUAL, usual), (ALLOWED, allowed - usual)):
        for outcome in sorted(outcomes - known):
            source = outcome.source
            if all(line.source != source for line in lines):
                lines += [_Line("", ""), _Line(f"[{source}]", source)]
            last = max(at for at, line in enumerate(lines) if line.source == source and _content(line.text))
            lines.insert(last + 1, _Line(entry(keyword, outcome), source, keyword, outcome))
    line_end = "\r\n" if "\r\n" in text else "\n"
    return "".join(line.text + line_end for line in lines)


def entry(keyword: str, outcome: Outcome) -> str:
    """Return the line of the file for an outcome."""
    return f"{keyword + ':':<9}{outcome}"


def _lines(text: str, path: str) -> Iterator[_Line]:
    if "\0" in text:
        raise ValueError(f"{path} has zero bytes, as UTF-16 without a byte order mark has: save it as UTF-8")
    source = ""
    for number, line in enumerate(LINE_END.split(text.rstrip()), 1):
        content = _content(line)
        is_heading = content.startswith("[") and content.endswith("]")
        if is_heading:
            source = content[1:-1].strip()
        try:
            yield _Line(line, source) if is_heading or not content else _Line(line, source, *_entry(source, content))
        except ValueError as error:
            raise ValueError(f"{path}, line {number}: {error}: {content[:100]!r}") from None


def _content(line: str) -> str:
    return " ".join(line.partition("#")[0].split())


def _entry(source: str, content: str) -> tuple[str, Outcome]:
    keyword, _, text = map(str.strip, content.partition(":"))
    if keyword not in (USUAL, ALLOWED, LOST):
        raise ValueError(f"a line is a [heading], or begins with '{USUAL}:', '{ALLOWED}:', '{LOST}:' or '#'")
    if not source:
        raise ValueError("an outcome needs a heading above it that names its input, such as [topic orders]")
    if len(content) > LINE_CHARS_MAX:
        raise ValueError(f"a line has at most {LINE_CHARS_MAX:,} characters")
    parts = [part.strip() for part in text.removesuffix(";").split(";")]
    response = parts.pop(0) if RESPONSE.fullmatch(parts[0]) else ""
    if not parts:
        raise ValueError(f"the effects must follow the response, or else the word '{NOTHING}'")
    return keyword, Outcome.of(source, response, [] if parts == [NOTHING] else map(_effect, parts))


def _effect(text: str) -> str:
    """Return an effect as the command writes it, whatever the order of its fields and the blanks between them."""
    match = WITH_FIELDS.fullmatch(text)
    label = match[1] if match else text
    if " " not in label or LIKE_FIELDS.search(label):
        raise ValueError("an effect looks like 'topic paid' or 'row orders {status: paid}', and ';' separates two")
    if match is None:
        return label
    fields = sorted(tuple(map(str.strip, field.rpartition(":")[::2])) for field in match[2].split(","))
    if not all(map(all, fields)):
        raise ValueError("each field needs a name and a value, as in {status: paid, type: order}")
    return f"{label} {{{', '.join(map(': '.join, fields))}}}"
