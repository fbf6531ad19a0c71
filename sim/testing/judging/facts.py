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
from itertools import product
from typing import Final

from odradek.sim.testing.judging.fields import (
    ORIGIN,
    PATHS_MAX,
    STATE_VALUE,
    Fields,
    field_label,
    grouped,
    name_of,
    number_of,
    paths_of,
)
from odradek.sim.testing.judging.model import Fact, Input, Outcome, Sighting, Verb
from odradek.sim.testing.judging.per_key import with_words
from odradek.sim.testing.judging.summaries import SAMPLES_MIN, Summary
from odradek.sim.testing.judging.usual import Result, Usual
from odradek.sim.testing.reporting.redaction import is_secret_field

JSON_STARTS: Final = ("{", "[{", '["')
ISO_TIME: Final = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d")
TELLING_CHARS_MIN: Final = 3
"""A shorter value is in an effect by chance too often."""
TELLING_VALUES_MIN: Final = 3
"""Short values are no chance either if they agree for many inputs, and there are at least so many different ones."""

Findings = dict[Fact, bool]
"""Facts that are true, each with whether it is worth approving. One that may be true by chance is not."""


class Facts:
    """This class finds the facts in the effects and the responses of one test."""

    def __init__(self, usual: Usual) -> None:
        self._inputs = inputs = usual.inputs
        self._usual = usual
        paths = paths_of([record.fields for record in inputs])
        self._lists = [path for path in paths if any(len(record.fields.get(path, ())) > 1 for record in inputs)]
        varied = (path for path in paths if len({record.fields.get(path) for record in inputs}) >= TELLING_VALUES_MIN)
        self._varied = set(map(field_label, varied))
        self._sources = [_sources(record) for record in inputs]
        self._digests = [f"{zlib.crc32(repr(sorted(record.fields.items())).encode()):08x}" for record in inputs]
        """These name the inputs by their content, so that an example is no longer checked once its sample changes."""
        self._examples: dict[tuple[Summary, str], str] = {}
        """The digest of the input that serves as the example for each computed number."""

    def without_faults(self) -> Iterator[Sighting]:
        """Yield the sightings in the runs without faults."""
        usual = self._usual
        effects: dict[tuple[int, Summary], list[list[Fields]]] = {}
        responses: dict[tuple[int, Outcome], list[Findings]] = {}
        for run, by_input, outcomes in zip(usual.references, usual.effects, usual.outcomes, strict=True):
            for index, outcome in outcomes.items():
                for summary, alike in by_input[index].items():
                    effects.setdefault((index, summary), []).append(alike)
                if index in run.written and index in run.responses:
                    labels = map(field_label, _paths(run.responses[index][-1].fields))
                    responses.setdefault((index, outcome), []).append(
                        {Fact(Verb.RESPONDS, "", own): True for own in labels}
                    )
        yield from (_sighting(outcome, {Verb.RESPONDS}, runs) for (_, outcome), runs in responses.items())
        counts = Counter(summary for _, summary in effects)
        for (index, summary), runs in sorted(effects.items()):
            examined = {Verb.OCCURS, Verb.HAS, Verb.SETS, f"{Verb.COMPUTES} {self._digests[index]}"}
            findings = [self._of_all(index, summary, alike, counts[summary] >= SAMPLES_MIN) for alike in runs]
            yield self._of_effect(index, summary, examined, findings)

    def with_faults(self, index: int, summary: Summary, alike: list[Fields]) -> Sighting:
        """Return the sighting of the effects of an input with a summary that only faults produce."""
        copies = [self._carried(index, effect) for effect in alike]
        sighting = self._of_effect(index, summary, set(), copies)
        # A sentence may explain the error, so that it names the input after one fault and not after another.
        texts = ((path, values[0]) for effect in alike for path, values in effect.items())
        sentences = {field_label(path) for path, text in texts if " " in text and not text.startswith(JSON_STARTS)}
        return sighting._replace(certain=frozenset(fact for fact in sighting.certain if fact.field not in sentences))

    def _of_all(self, index: int, summary: Summary, alike: list[Fields], is_common: bool) -> Findings:
        """Return the facts about all effects with a usual summary that an input has in one run."""
        facts = _common([self._of_one(index, summary, effect, is_common) for effect in alike])
        fields = self._inputs[index].fields
        lists = {field_label(path): fields[path] for path in self._lists if path in fields}
        # The effects carry a list only if together they have all of its items.
        words = grouped((field_label(path), with_words(effect[path])) for effect in alike for path in _paths(effect))
        for source, field in product(lists, words):
            if set(lists[source]).difference(*words[field]):
                facts.pop(Fact(Verb.CARRIES, source, field), None)
        counts = [f"once for each {source}" for source, items in lists.items() if len(items) == len(alike)]
        counts.append("once" if len(alike) == 1 else f"{len(alike)} times")
        return facts | {Fact(Verb.OCCURS, count, ""): not summary.target.allows_duplicates for count in counts}

    def _of_one(self, index: int, summary: Summary, effect: Fields, is_common: bool) -> Findings:
        """Return the facts about one usual effect. It `is_common` if many inputs have such an effect."""
        facts = {
            fact: is_telling or (is_common and fact.value in self._varied)
            for fact, is_telling in self._carried(index, effect).items()
        }
        copies = {fact.field for fact in facts}
        states = self._usual.passed_states.get(summary, {})
        constants = self._usual.summaries.constants.get((summary.target, summary.states), {})
        determined = self._usual.compared_fields(summary.target) - constants.keys()
        digest = self._digests[index]
        for path in _paths(effect):
            label = field_label(path)
            value = effect[path][0]
            facts[Fact(Verb.HAS, "", label)] = path != "path"  # Each HTTP call has one.
            if is_secret_field(name_of(path)):  # Its value must not get into a committed file.
                continue
            if STATE_VALUE.fullmatch(value):
                facts[Fact(Verb.SETS, value, label)] = path in states and Fact(Verb.CARRIES, label, label) not in facts
            if number_of(effect[path]) is not None:
                is_computed = is_common and path in determined and label not in copies
                is_example = is_computed and self._examples.setdefault((summary, path), digest) == digest
                facts[Fact(Verb.COMPUTES, f"{value} for input {digest}", label)] = is_example
        return facts

    def _of_effect(self, index: int, summary: Summary, examined: set[str], findings: list[Findings]) -> Sighting:
        """Return the sighting of an effect. Besides the `examined` aspects, it decides what the effect carries."""
        subject = self._usual.outcome(
            Result(self._inputs[index].topic, "", is_confirmed=True, summaries=frozenset([summary]))
        )
        carried = {Fact(Verb.CARRIES, label, "").aspect for labels in self._sources[index].values() for label in labels}
        return _sighting(subject, examined | carried, findings)

    def _carried(self, index: int, effect: Fields) -> Findings:
        """Return the facts about the input's values in an effect."""
        carried: Findings = {}
        for path in _paths(effect):
            for word in with_words(effect[path]):
                for source in self._sources[index].get(word, ()):
                    fact = Fact(Verb.CARRIES, source, field_label(path))
                    is_long = len(word) >= TELLING_CHARS_MIN and word not in ("True", "False")
                    carried[fact] = carried.get(fact, False) or is_long or name_of(source) == name_of(path)
            # A time that was rounded is equal for a few inputs, so one sighting does not rule out chance.
            for time in _times(effect[path]):
                for source in self._sources[index].get(time, ()):
                    carried.setdefault(Fact(Verb.CARRIES, source, field_label(path)), False)
        return carried


def _common(findings: list[Findings]) -> Findings:
    """Return the facts that all these findings have."""
    return {fact: all(own[fact] for own in findings) for fact in set(findings[0]).intersection(*findings)}


def _sighting(subject: Outcome, examined: Set[str], findings: list[Findings]) -> Sighting:
    certain = frozenset(fact for fact, is_worth_approving in _common(findings).items() if is_worth_approving)
    return Sighting(subject, frozenset(examined), certain, frozenset().union(*findings))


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
    return [path for path in fields if path != ORIGIN and ".word " not in path][:PATHS_MAX]
