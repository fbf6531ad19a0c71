"""This module reads and writes the file of approved outcomes, which a team edits and commits.

    # Written by Odradek 0.10.0.
    [POST shop/orders]
    usual:   201; row orders {status: paid}; topic paid
    allowed: 201; row orders {status: cancelled}; topic cancelled    # The provider was down.
    each:    topic paid [occurs once; carries cents as amount, id; has time]
    each:    201; row orders {status: cancelled}; topic cancelled [adds 0 to reserved in row stock]

A heading names a *source*: the topic or route to which inputs go. Each *entry* below it has a keyword, the HTTP status
if the input is a request, and the effects. A `usual` outcome must occur without faults, and has *vanished* if no such
run has had it. An `allowed` outcome may occur. A `lost` outcome is a loss that the team accepts.
An `each` line has an effect or an outcome, and in brackets the facts about it that must stay true (`details.py`).
The comment names the release whose faults and checks have produced the entries.

Invariant: `updated` never adds a `lost` entry, and removes only the `usual` entries that have vanished.
"""

import os
import re
from collections.abc import Iterable, Iterator, Set
from itertools import groupby
from pathlib import Path
from typing import Final, NamedTuple

from odradek.core.types import VERSION
from odradek.sim.testing.command.setup.samples import read_text
from odradek.sim.testing.judging.model import NOTHING, Approvals, Detail, Fact, Outcome, Verb
from odradek.sim.testing.judging.summaries import LIKE_FIELDS

SUFFIX: Final = ".outcomes"
USUAL: Final = "usual"
ALLOWED: Final = "allowed"
LOST: Final = "lost"
EACH: Final = "each"
HEADER: Final = """\
# What can happen to an input. `sim service --approve` adds to this file, and any other outcome fails the test.
# A "usual" outcome must occur without faults, and an "allowed" one may occur. "lost" accepts a known loss.
# "each" says what must stay true of an effect or an outcome.
"""
WRITTEN_BY: Final = re.compile(r"^[ \t]*# *Written by Odradek \d+\.\d+\.\d+[^\r\n]*", re.MULTILINE)
THIS_RELEASE: Final = f"# Written by Odradek {'.'.join(VERSION.split('.')[:3])}."
RESPONSE: Final = re.compile(r"(\d{3}|no response)( at step \d+)?( with (another )?[\w.@$-]+)?")
WITH_FACTS: Final = re.compile(r"([^\[\]]*)\[([^\[\]]*)\]")
FIELD: Final = r"[\w.@$-]+"
OBJECTS: Final = {
    Verb.OCCURS: re.compile(rf"(?P<value>once|\d+ times|once for each {FIELD})"),
    Verb.CARRIES: re.compile(rf"(?P<value>{FIELD})( as (?P<field>{FIELD}))?"),
    Verb.COMPUTES: re.compile(rf"(?P<field>{FIELD}) as (?P<value>[\w.+-]+ for input \w+)"),
    Verb.SETS: re.compile(rf"(?P<field>{FIELD}) to (?P<value>\w+)"),
    Verb.ADDS: re.compile(rf"(?P<value>[\w.@$+* -]+?) to (?P<field>{FIELD} in .+)"),
}
"""What may follow each verb. After the others stands a field."""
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
    facts: frozenset[Fact] = frozenset()


class DetailChanges(NamedTuple):
    """This is what a test has learned about the details."""

    constant: Set[Detail] = frozenset()
    """Those that were true in all runs."""
    broken: Set[Detail] = frozenset()
    """Those of the file that were false."""


NO_DETAIL_CHANGES: Final = DetailChanges()


def read_approvals(path: str) -> Approvals:
    """Return the outcomes of a file. Raises ValueError."""
    lines = list(_lines(read_text(path), path))
    usual, allowed, lost = (
        frozenset(line.outcome for line in lines if line.outcome and line.keyword == keyword)
        for keyword in (USUAL, ALLOWED, LOST)
    )
    details = frozenset(Detail(line.outcome, fact) for line in lines if line.outcome for fact in line.facts)
    return Approvals(path, usual, allowed, lost, details)


def approve(
    path: str,
    usual: Set[Outcome],
    allowed: Set[Outcome],
    vanished: Set[Outcome],
    details: DetailChanges = NO_DETAIL_CHANGES,
) -> list[str]:
    """Update a file or create it, and return the entries that have changed, each with `+` or `-`. Raises ValueError."""
    exists = os.path.exists(path)
    before = read_text(path) if exists else HEADER
    after = with_details(updated(before, usual, allowed, vanished, path), details, path)
    after, is_named = WRITTEN_BY.subn(THIS_RELEASE, after)
    after = after if is_named else _joined([_Line(THIS_RELEASE, "")], after) + after
    old, new = ([line for line in _lines(text, path) if line.outcome] for text in (before, after))
    changes = [f"- {line.text}" for line in old if line not in new]
    changes += [f"+ {line.text}" for line in new if line not in old]
    changes += [f"+ {THIS_RELEASE}"] * (exists and THIS_RELEASE not in before)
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
    known = {line.outcome for line in lines if line.keyword in (USUAL, ALLOWED)}
    for keyword, outcomes in ((USUAL, usual), (ALLOWED, allowed - usual)):
        for outcome in sorted(outcomes - known):
            _insert(lines, _Line(entry(keyword, outcome), outcome.source, keyword, outcome))
    return _joined(lines, text)


def with_details(text: str, changes: DetailChanges, path: str) -> str:
    """Return `text` with the new details, and without the broken ones and those about effects that no entry has."""
    lines = list(_lines(text, path))
    effects = {
        (own.source, part) for own in lines if own.outcome and own.keyword != EACH for part in own.outcome.effects
    }
    listed = {Detail(line.outcome, fact) for line in lines if line.outcome for fact in line.facts} - changes.broken
    # An amount or a count may have several true descriptions, of which one is enough.
    described = {(subject, fact.aspect) for subject, fact in listed if fact.verb in (Verb.OCCURS, Verb.ADDS)}
    added: dict[Outcome, set[Fact]] = {}
    for subject, fact in sorted(changes.constant - listed):
        if (subject, fact.aspect) not in described:
            added.setdefault(subject, set()).add(fact)
    for subject in added:
        if not any(line.keyword == EACH and line.outcome == subject for line in lines):
            _insert(lines, _Line("", subject.source, EACH, subject))
    kept = []
    for line in lines:
        if line.keyword != EACH or line.outcome is None:
            kept.append(line)
            continue
        facts = {fact for fact in line.facts if Detail(line.outcome, fact) in listed} | added.pop(line.outcome, set())
        if facts and all((line.source, part) in effects for part in line.outcome.effects):
            comment = "".join(re.findall(r"\s*#.*", line.text))
            kept.append(line if facts == line.facts else line._replace(text=_each_line(line.outcome, facts) + comment))
    return _joined(kept, text)


def _each_line(subject: Outcome, facts: Iterable[Fact]) -> str:
    """Return the line of the file for the facts about an effect or an outcome."""
    by_verb = groupby(sorted(facts, key=lambda fact: fact.rank), lambda fact: fact.verb)
    clauses = (f"{verb} {', '.join(fact.object for fact in own)}" for verb, own in by_verb)
    return f"{entry(EACH, subject)} [{'; '.join(clauses)}]"


def _insert(lines: list[_Line], new: _Line) -> None:
    """Add a line at the end of its section, but an entry before the `each` lines."""
    if all(line.source != new.source for line in lines):
        lines += [_Line("", ""), _Line(f"[{new.source}]", new.source)]
    own = (at for at, line in enumerate(lines) if line.source == new.source and (line.keyword or _content(line.text)))
    last = max(at for at in own if new.keyword == EACH or lines[at].keyword != EACH)
    lines.insert(last + 1, new)


def _joined(lines: list[_Line], text: str) -> str:
    """Join lines with the line end that `text` has."""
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


def _entry(source: str, content: str) -> tuple[str, Outcome, frozenset[Fact]]:
    keyword, _, text = map(str.strip, content.partition(":"))
    if keyword not in (USUAL, ALLOWED, LOST, EACH):
        raise ValueError(f"a line is a [heading], or begins with '{USUAL}:', '{ALLOWED}:', '{LOST}:', '{EACH}:' or '#'")
    if not source:
        raise ValueError("an outcome needs a heading above it that names its input, such as [topic orders]")
    if len(content) > LINE_CHARS_MAX:
        raise ValueError(f"a line has at most {LINE_CHARS_MAX:,} characters")
    facts: frozenset[Fact] = frozenset()
    if keyword == EACH:
        if (match := WITH_FACTS.fullmatch(text)) is None:
            raise ValueError(f"a line with '{EACH}:' ends with its facts, as in 'topic paid [occurs once; carries id]'")
        text = match[1].strip()
        facts = frozenset(fact for clause in match[2].split(";") if clause.strip() for fact in _facts(clause.strip()))
    parts = [part.strip() for part in text.removesuffix(";").split(";")]
    response = parts.pop(0) if RESPONSE.fullmatch(parts[0]) else ""
    if not parts:
        raise ValueError(f"the effects must follow the response, or else the word '{NOTHING}'")
    return keyword, Outcome.of(source, response, [] if parts == [NOTHING] else map(_effect, parts)), facts


def _facts(clause: str) -> Iterator[Fact]:
    verb = next((verb for verb in Verb if clause.startswith(f"{verb} ")), None)
    if verb is None:
        raise ValueError(f"a fact begins with one of: {', '.join(Verb)}")
    for text in map(str.strip, re.split(r",(?: |$)" if verb == Verb.ADDS else ",", clause.removeprefix(verb))):
        match = re.fullmatch(OBJECTS.get(verb, f"(?P<field>{FIELD})"), text)
        if match is None:
            raise ValueError(f"'{verb} {text[:60]}' is no fact. Delete it, and let --approve write it again")
        value = match.groupdict().get("value", "")
        yield Fact(verb, value, match.groupdict().get("field") or (value if verb == Verb.CARRIES else ""))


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
