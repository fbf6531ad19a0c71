"""This module says what is true of an effect or a response, such as `occurs once` or `carries cents as amount`.

Its results are *sightings*, each with the facts that were true for one input. `details.py` compares them with the
approved file. For a number that the service computes from its input, the fact is its value for one input. Faults
rightly repeat and vary effects, so of an effect that only they produce, only what it carries is a fact.
"""

import re
import zlib
from collections import Counter
from collections.abc import Iterator, Sequence, Set
from datetime import UTC, datetime
from typing import Final

from odradek.sim.testing.judging.fields import STATE_VALUE, Fields, field_label, name_of, number_of, paths_of
from odradek.sim.testing.judging.model import (
    CARRIES,
    COMPUTES,
    HAS,
    OCCURS,
    RESPONDS,
    SETS,
    Fact,
    Input,
    Observation,
    Outcome,
    Sighting,
)
from odradek.sim.testing.judging.origins import ORIGIN
from odradek.sim.testing.judging.per_input import PATHS_MAX
from odradek.sim.testing.judging.per_key import with_words
from odradek.sim.testing.judging.summaries import SAMPLES_MIN, Summary
from odradek.sim.testing.judging.usual import Effects, Usual
from odradek.sim.testing.reporting.redaction import is_secret_field

JSON_STARTS: Final = ("{", "[{", '["')
ISO_TIME: Final = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d")
TELLING_CHARS_MIN: Final = 3
"""A shorter value is in an effect by chance too often."""
TELLING_VALUES_MIN: Final = 3
"""Short values are no chance either if they agree for many inputs, and there are at least so many different ones."""


class Facts:
    """This class finds the facts in the effects and the responses of one test."""

    def __init__(self, inputs: Sequence[Input], usual: Usual) -> None:
        self._inputs = inputs
        self._usual = usual
        paths = paths_of([record.fields for record in inputs])[:PATHS_MAX]
        self._lists = [path for path in paths if any(len(record.fields.get(path, ())) > 1 for record in inputs)]
        self._varied = {
            field_label(path)
            for path in paths
            if len({record.fields.get(path) for record in inputs}) >= TELLING_VALUES_MIN
        }
        self._sources = [_sources(record) for record in inputs]
        self._digests = [f"{zlib.crc32(repr(sorted(record.fields.items())).encode()):08x}" for record in inputs]
        """These name the inputs by their content, so that an example is no longer checked once its sample changes."""
        self._examples: dict[tuple[Summary, str], str] = {}
        """The digest of the input that serves as the example for each computed number."""

    def without_faults(self, references: Sequence[Observation]) -> set[Sighting]:
        """Return the sightings in the labelled runs without faults."""
        effects: dict[tuple[int, Summary], list[list[Fields]]] = {}
        responses: dict[tuple[int, Outcome], list[set[Fact]]] = {}
        for run in references:
            waiting = self._usual.waiting(run)
            for index, own in self._usual.effects_by_input(run).items():
                if index in waiting:
                    continue
                for summary, alike in own.items():
                    effects.setdefault((index, summary), []).append(alike)
                if index in run.written and index in run.responses:
                    outcome = self._usual.outcome(self._usual.result(run, index, own))
                    last = run.responses[index][-1].fields
                    facts = {Fact(RESPONDS, "", label) for label in map(field_label, _paths(last))}
                    responses.setdefault((index, outcome), []).append(facts)
        sightings = {_merged(outcome, {RESPONDS}, runs, set()) for (_, outcome), runs in responses.items()}
        counts = Counter(summary for _, summary in effects)
        for (index, summary), runs in sorted(effects.items()):
            sightings.add(self._usual_sighting(index, summary, runs, counts[summary] >= SAMPLES_MIN))
        return sightings

    def with_faults(self, index: int, effects: Effects) -> Iterator[tuple[Summary, Sighting]]:
        """Yield the sightings of those effects of an input that only faults produce."""
        for summary, alike in effects.items():
            if alike and summary not in self._usual.repetitions:
                copies = [self._carried(index, effect) for effect in alike]
                unproven = {fact for facts in copies for fact, is_telling in facts.items() if not is_telling}
                # A sentence may explain the error, so that it names the input after one fault and not after another.
                sentences = {label for effect in alike for label in _sentences(effect)}
                unproven |= {fact for facts in copies for fact in facts if fact.field in sentences}
                subject = self._usual.subject(index, summary)
                yield summary, _merged(subject, self._carriable(index), list(map(set, copies)), unproven)

    def _usual_sighting(self, index: int, summary: Summary, runs: list[list[Fields]], is_common: bool) -> Sighting:
        """`runs` has the effects of an input with this summary, for each run in which it has any."""
        of_each_run = []
        unproven = set()
        for alike in runs:
            findings = [self._facts(index, summary, effect, is_common) for effect in alike]
            unproven |= {fact for facts in findings for fact, is_telling in facts.items() if not is_telling}
            common = set.intersection(*map(set, findings))
            of_each_run.append((common - self._partly_carried(index, alike)) | self._counts(index, len(alike)))
        if summary.target.allows_duplicates:
            unproven |= {fact for facts in of_each_run for fact in facts if fact.verb == OCCURS}
        examined = {OCCURS, HAS, SETS, f"{COMPUTES} {self._digests[index]}", *self._carriable(index)}
        return _merged(self._usual.subject(index, summary), examined, of_each_run, unproven)

    def _facts(self, index: int, summary: Summary, effect: Fields, is_common: bool) -> dict[Fact, bool]:
        """Return the facts about a usual effect, each with whether it is worth approving."""
        facts = {
            fact: is_telling or (is_common and fact.value in self._varied)
            for fact, is_telling in self._carried(index, effect).items()
        }
        copies = {fact.field for fact in facts}
        states = self._usual.passed_states(summary)
        determined = self._usual.determined_fields(summary) if is_common else set()
        digest = self._digests[index]
        for path in _paths(effect):
            label = field_label(path)
            value = effect[path][0]
            facts[Fact(HAS, "", label)] = path != "path"  # Each HTTP call has one.
            if is_secret_field(name_of(path)):  # Its value must not get into a committed file.
                continue
            if STATE_VALUE.fullmatch(value):
                facts[Fact(SETS, value, label)] = path in states and Fact(CARRIES, label, label) not in facts
            if number_of(effect[path]) is not None:
                is_computed = path in determined and label not in copies
                is_example = is_computed and self._examples.setdefault((summary, path), digest) == digest
                facts[Fact(COMPUTES, f"{value} for input {digest}", label)] = is_example
        return facts

    def _partly_carried(self, index: int, alike: list[Fields]) -> set[Fact]:
        """Return the facts about the lists of an input of which these effects together lack some items."""
        fields = self._inputs[index].fields
        lists = {field_label(path): set(fields[path]) for path in self._lists if path in fields}
        words: dict[str, set[str]] = {}
        for effect in alike:
            for path in _paths(effect):
                words.setdefault(field_label(path), set()).update(with_words(effect[path]))
        return {Fact(CARRIES, source, field) for source in lists for field in words if lists[source] - words[field]}

    def _counts(self, index: int, count: int) -> set[Fact]:
        fields = self._inputs[index].fields
        texts = [f"once for each {field_label(path)}" for path in self._lists if len(fields.get(path, ())) == count]
        return {Fact(OCCURS, text, "") for text in (*texts, "once" if count == 1 else f"{count} times")}

    def _carriable(self, index: int) -> set[str]:
        """Return the `Fact.aspect` of each fact that says that an effect carries a value of this input."""
        return {Fact(CARRIES, label, "").aspect for labels in self._sources[index].values() for label in labels}

    def _carried(self, index: int, effect: Fields) -> dict[Fact, bool]:
        """Return the facts about the input's values in an effect, each with whether chance is ruled out."""
        carried: dict[Fact, bool] = {}
        for path in _paths(effect):
            for word in with_words(effect[path]):
                for source in self._sources[index].get(word, ()):
                    fact = Fact(CARRIES, source, field_label(path))
                    is_long = len(word) >= TELLING_CHARS_MIN and word not in ("True", "False")
                    carried[fact] = carried.get(fact, False) or is_long or name_of(source) == name_of(path)
            # A time that was rounded is equal for a few inputs, so one sighting does not rule out chance.
            for time in _times(effect[path]):
                for source in self._sources[index].get(time, ()):
                    carried.setdefault(Fact(CARRIES, source, field_label(path)), False)
        return carried


def _merged(subject: Outcome, examined: Set[str], alternatives: list[set[Fact]], unproven: Set[Fact]) -> Sighting:
    certain = set.intersection(*alternatives) - unproven
    return Sighting(subject, frozenset(examined), frozenset(certain), frozenset().union(*alternatives))


def _sources(record: Input) -> dict[str, list[str]]:
    """Return the labels of the fields of an input, by their values. A key that repeats a field is left out."""
    sources: dict[str, list[str]] = {}
    for path in sorted(list(record.fields)[:PATHS_MAX], key=lambda path: path.startswith("key")):
        for value in (*record.fields[path], *_times(record.fields[path])):
            if not (path.startswith("key") and value in sources):
                sources.setdefault(value, []).append(field_label(path))
    return sources


def _times(values: Sequence[str]) -> Iterator[str]:
    """Yield the ISO 8601 times among these values in one notation, since a database returns a time in its own. A time
    without a zone counts as UTC."""
    for value in filter(ISO_TIME.match, values):
        try:
            time = datetime.fromisoformat(value)
        except ValueError:
            continue
        yield f"{time.replace(tzinfo=time.tzinfo or UTC).timestamp():.6f} s since the epoch"


def _paths(fields: Fields) -> list[str]:
    """Return the fields that have facts. The words of a text are no fields of their own here."""
    return [path for path in fields if path != ORIGIN.path and ".word " not in path][:PATHS_MAX]


def _sentences(effect: Fields) -> list[str]:
    """Return the labels of the fields with several words, apart from those that hold JSON."""
    return [
        field_label(path) for path, (text, *_) in effect.items() if " " in text and not text.startswith(JSON_STARTS)
    ]
