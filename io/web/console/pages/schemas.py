"""The pages of the schema registry: subjects, one version, the differences between two."""

import re
from collections import Counter
from difflib import Match, SequenceMatcher
from itertools import accumulate

from starlette.responses import Response

from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.listing import listing
from odradek.io.web.console.visit import INT32_MAX, Visit
from odradek.io.web.registry.client import RegistryClient
from odradek.io.web.registry.source import Source, pretty

KINDS = {"AVRO": "Avro", "JSON": "JSON Schema", "PROTOBUF": "Protobuf"}
COMPARED_LINES_MAX = 10_000
COMPARED_PAIRS_MAX = 10_000_000
AT_ONCE_MAX = 1000
"""The most subjects for which the list fetches all schemas at once. With more, that takes longer than one request for
each row of the page."""

GUID = re.compile(r"[0-9a-f-]{36}")


def listed(visit: Visit) -> Response:
    registry = registry_of(visit)
    subjects = sorted(registry.subjects())
    table = listing(visit, subjects, name=str)
    known = {version.subject: version for version in registry.latest()} if len(subjects) <= AT_ONCE_MAX else {}
    rows = [known.get(subject) or registry.version(subject) for subject in table.rows]
    return visit.render("schemas", table=table._replace(rows=rows), kinds=KINDS)


def single(visit: Visit) -> Response:
    """A version of a subject, or the schema with an id, as a message names it."""
    registry = registry_of(visit)
    if visit.text("id"):
        number = visit.text("id") if GUID.fullmatch(visit.text("id")) else visit.number("id", 0, INT32_MAX)
        source = registry.source(number, subject=visit.text("used_by") if isinstance(number, int) else "")
        return visit.render("schema", shown=None, id=number, source=source, text=pretty(source), kinds=KINDS)
    subject = visit.required("subject")
    versions = registry.versions(subject)
    shown = registry.version(subject, visit.number("version", 1, INT32_MAX, 0) or "latest")
    against = visit.number("against", 1, INT32_MAX, 0)
    visit.given["version"] = str(shown.version)
    return visit.render(
        "schema",
        shown=shown,
        id=shown.id,
        source=shown.source,
        text=pretty(shown.source),
        kinds=KINDS,
        versions=versions,
        level=registry.level(subject),
        against=against,
        changes=_changes(registry.version(subject, against).source, shown.source) if against else None,
    )


class BoundedMatcher(SequenceMatcher[str]):
    """A `SequenceMatcher` with a limit on its work, because repeated lines make its search take cubic time. After
    `COMPARED_PAIRS_MAX` pairs of lines it finds no more matches, so the diff shows the remaining lines as removed and
    added."""

    def __init__(self, before: list[str], after: list[str]) -> None:
        super().__init__(None, before, after)
        self.pairs = 0
        counts = Counter(after)
        often = len(after) // 100 + 1 if len(after) >= 200 else len(after)  # It skips lines that repeat more often.
        self._pairs_before = [0, *accumulate(1 + counts[line] * (counts[line] <= often) for line in before)]

    def find_longest_match(self, alo: int = 0, ahi: int | None = None, blo: int = 0, bhi: int | None = None) -> Match:
        if self.pairs > COMPARED_PAIRS_MAX:
            return Match(alo, blo, 0)
        self.pairs += self._pairs_before[-1 if ahi is None else ahi] - self._pairs_before[alo]
        return super().find_longest_match(alo, ahi, blo, bhi)


def _changes(old: Source, new: Source) -> list[tuple[str, str]]:
    """Return the diff of two schemas as (mark, line), where the mark is `-`, `+` or a blank. Lines that differ only in
    a trailing comma count as equal."""
    before, after = _lines(old), _lines(new)
    if max(len(before), len(after)) > COMPARED_LINES_MAX:
        raise Rejected(f"Schemas with more than {COMPARED_LINES_MAX:,} lines are not compared.")
    matcher = BoundedMatcher([line.rstrip(",") for line in before], [line.rstrip(",") for line in after])
    found = []
    for what, old_start, old_end, start, end in matcher.get_opcodes():
        if what != "equal":
            found += [("-", line) for line in before[old_start:old_end]]
        found += [(" " if what == "equal" else "+", line) for line in after[start:end]]
    return found


def _lines(source: Source) -> list[str]:
    references = [f"// {ref.name}: {ref.subject}, version {ref.version}" for ref in source.references]
    return references + pretty(source).splitlines()


def registry_of(visit: Visit) -> RegistryClient:
    if visit.backend.registry is None:
        raise Rejected("This console has no schema registry: start it with --registry URL.", 404)
    return visit.backend.registry
