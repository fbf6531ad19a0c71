"""This module attributes the effects in one target to inputs, and compares the effects of each input between runs.

An effect (a record, a row or a call) nearly always repeats the id of its input. So each field of the effects that
shares values with a unique field of the inputs is a candidate. Three runs without faults (the references) then test it.
Two of them have all inputs, with different timing, and the third lacks some. An input must have the same number of
effects in each run that has it, and none in the run that lacks it. A serial number or a count that equals an id by
chance fails this test, and so does a service that samples its input.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Final, NamedTuple

from odradek.sim.testing.judging.fields import (
    NUMBER,
    ORIGIN,
    PARTS,
    WHOLE,
    Fields,
    Selector,
    grouped,
    name_of,
    number_of,
    paths_of,
    words_of,
)
from odradek.sim.testing.judging.model import Difference, Input, Observation, References, Target
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS

Ids = dict[str, int]
"""The index of the input that has each value of a unique field."""
ByInput = dict[int, list[Fields]]
Content = tuple[tuple[str, ...], ...]
"""The values of some fields of one effect."""

DIAGNOSTIC: Final = re.compile(
    r"\b(errors?|exceptions?|reasons?|attempt(s|ed)?|retry(able)?|retrie[sd]|redeliver(ed|y|ies))\b"
    r"([^.]*(?<! fee)(?<! cents)(?<! amount)(?<! price)|\.(status|state))$"
    r"|(\berrors?|\bexceptions?|\.(reason|attempt|retry|retries))"
    r"\.(code|message|msg|text|type|class|name|kind|cause|details?|description|stack( ?trace)?|count|number)$"
)
"""This fits the words of a path such as `last_error`, `error.code` or `attempts`, but not `payment_attempt.cents`. Such
a field may describe the processing, which a fault rightly changes. See `_is_result`."""
VALUES_MAX: Final = 12
"""A field with more values than this holds data, and no state or code."""
CANDIDATES_MAX: Final = 200


class PerInput(NamedTuple):
    """This check knows the effects that each input must have in one target."""

    target: Target
    selector: Selector
    """Where an effect has the id of its input."""
    ids: Ids
    paths: list[str]
    """The fields that depend only on the input. Times and fresh ids are not among them."""
    expected: ByInput
    holds_back: bool
    """Whether the service keeps its last inputs until more arrive, as one does that writes only full batches."""
    offsets_show_waiting: bool
    """Whether it leaves all those inputs uncommitted. A committed input without its effects is then lost."""

    def inputs_of(self, effect: Fields) -> list[int]:
        """Return the inputs whose ids an effect has; none if this check does not cover it."""
        return list(_attributed([effect], self.selector, self.ids))

    def waiting(self, effects: list[Fields], observation: Observation) -> set[int]:
        """Return the inputs whose effects the service may still hold back."""
        if not self.holds_back:
            return set()
        if self.offsets_show_waiting:
            return set(observation.uncommitted)
        return _after_last_effect(_attributed(effects, self.selector, self.ids), observation) | observation.uncommitted

    def differences(self, effects: list[Fields], observation: Observation) -> Iterator[Difference]:
        by_input = _attributed(effects, self.selector, self.ids)
        due = observation.written.keys() - self.waiting(effects, observation)
        for index in sorted(due & self.expected.keys()):
            seen = _contents(by_input.get(index, []), self.paths)
            if seen != _contents(self.expected[index], self.paths):
                yield self._difference(index, seen, index in observation.redelivered)

    def without_fields(self, paths: Sequence[str]) -> PerInput:
        """Return this check, but without the comparison of these fields."""
        return self._replace(paths=[path for path in self.paths if path not in paths])

    def _difference(self, index: int, seen: Counter[Content], was_redelivered: bool) -> Difference:
        target = self.target
        name = target.name
        expected = _contents(self.expected[index], self.paths)
        missing = expected - seen
        if not seen:
            return Difference(LOSS, target, f"never reached {name}", index)
        if not missing:
            text = f"reached {name} {seen.total()} times instead of {expected.total()}"
            return Difference(DUPLICATE, target, text, index)
        unexpected = next((content for content in seen if content not in expected), None)
        if unexpected is None or seen.total() < expected.total():
            text = f"lacks {missing.total()} of its {expected.total()} effects in {name}"
            return Difference(LOSS, target, text, index)
        pairs = zip(self.paths, next(iter(missing)), unexpected, strict=True)
        changed = {path: (before, now) for path, before, now in pairs if before != now}
        # A number that each processing adds to, such as a balance, shows a duplicate by its value.
        is_repeated = all(_is_added_again(before, now, was_redelivered) for before, now in changed.values())
        path, (before, now) = next(iter(changed.items()))
        text = f"reached {name} with {shown(path, now)}, not {shown(path, before)}"
        return Difference(DUPLICATE if is_repeated else LOSS, target, text, index, tuple(changed), is_repeated)


def uncovered(effects: Sequence[Fields], checks: Sequence[PerInput]) -> list[Fields]:
    """Return the effects that none of these checks covers."""
    return [effect for effect in effects if not any(check.inputs_of(effect) for check in checks)]


def shown(path: str, values: tuple[str, ...]) -> str:
    """Return a field as text for a report."""
    text = f"{name_of(path)}={', '.join(values)[:80] if values else 'null'}"
    return text if text.isprintable() else ascii(text)


def unique_fields(inputs: Sequence[Input]) -> list[tuple[Selector, Ids]]:
    """Return the fields that can serve as ids: within one topic, most of their values belong to a single input. Each
    field is tried as a whole, as words, and as runs of digits (`PARTS`)."""
    found: list[tuple[Selector, Ids]] = []
    for topic in dict.fromkeys(record.topic for record in inputs):
        records = {index: record.fields for index, record in enumerate(inputs) if record.topic == topic}
        for path in paths_of(list(records.values())):
            for selector in (Selector(path, part) for part in PARTS):
                owners = grouped((value, index) for index in records for value in selector.values(records[index]))
                ids = {value: indexes[0] for value, indexes in owners.items() if len(set(indexes)) == 1}
                is_new = all(ids != known or path != other.path for other, known in found)
                if is_new and 2 * len(ids) > sum(path in fields for fields in records.values()):
                    found.append((selector, ids))
    return found


def learn_per_input(
    target: Target, effects: list[list[Fields]], references: References, unique: list[tuple[Selector, Ids]]
) -> PerInput | None:
    """Return the best check that the references confirm, if any. `effects` has a list for each reference."""
    candidates = _candidates(effects[0], unique)[:CANDIDATES_MAX]
    whole_ids = [(own.selector, own.ids) for own in candidates if not (own.is_numeric or own.is_run_of_digits)]
    for selector, ids, is_numeric, is_run_of_digits in candidates:
        runs = [_attributed(of_run, selector, ids) for of_run in effects]
        plain, retimed, thinned = runs
        # Where a whole id names the input, digits that name another one do so by chance, as `c-4` does `order-4`.
        if is_run_of_digits and any(_attributed(list(chain(*plain.values())), *whole) for whole in whole_ids):
            continue
        kept = references.thinned.written.keys()
        # An input that was left out must have no effect. Numbers agree by chance, so for them it must also be seen that
        # an effect disappears with its input, and that others stay.
        if not retimed or not thinned.keys() <= kept or (is_numeric and (plain.keys() <= kept or not thinned)):
            continue
        known = thinned | retimed | plain
        # The runs may differ only in their last inputs, which can wait for a batch to fill.
        written = zip(runs, references, strict=True)
        waiting = [{at for at in run.written if len(own.get(at, ())) != len(known.get(at, ()))} for own, run in written]
        last = map(_after_last_effect, runs, references, strict=False)
        if all(map(set.issubset, waiting, last, strict=False)) and 2 * max(map(len, waiting)) <= len(known):
            is_rare = 2 * len(known) <= len(ids)
            paths = [path for path in paths_of(effects[0]) if _is_result(path, target, is_rare, runs, references)]
            are_uncommitted = all(own <= run.uncommitted for own, run in zip(waiting, references, strict=True))
            return PerInput(target, selector, ids, paths, known, any(waiting), are_uncommitted)
    return None


class _Candidate(NamedTuple):
    selector: Selector
    ids: Ids
    is_numeric: bool
    is_run_of_digits: bool
    """Whether the effect or the input has the id only as some digits within a field."""


def _candidates(effects: list[Fields], unique: list[tuple[Selector, Ids]]) -> list[_Candidate]:
    """Return the parts of effects that have ids of inputs, the most convincing first."""
    ranked = []
    # Below an id, as in a map from ids, a field has only one input, and says nothing about the rest of its effect.
    text_ids = {
        text
        for source, ids in unique
        if source.part == WHOLE
        for text in ids
        if not (text.isalpha() or text.isdecimal())
    }
    paths = [path for path in paths_of(effects) if text_ids.isdisjoint(path.lower().split("."))]
    for selector in (Selector(path, part) for path in paths for part in PARTS):
        values = {value for effect in effects for value in selector.values(effect)}
        for source, ids in unique:
            if shared := values & ids.keys():
                is_numeric = all(map(NUMBER.fullmatch, shared))
                if not is_numeric or 2 * len(shared) > len(values):
                    rank = is_numeric, -len(shared), name_of(selector.path) != name_of(source.path), selector.part
                    ranked.append((rank, _Candidate(selector, ids, is_numeric, max(selector.part, source.part) >= 0)))
    return [candidate for _, candidate in sorted(ranked, key=lambda entry: entry[0])]


def _attributed(effects: list[Fields], selector: Selector, ids: Ids) -> ByInput:
    """Return the effects of each input. An effect with several ids, such as a key's list, belongs to each of them."""
    return grouped((ids[value], effect) for effect in effects for value in selector.values(effect) if value in ids)


def _after_last_effect(by_input: ByInput, observation: Observation) -> set[int]:
    """Return the inputs that come after the last input of their partition that has an effect."""
    last = dict(sorted(location for index, location in observation.written.items() if index in by_input))
    return {index for index, (partition, offset) in observation.written.items() if offset > last.get(partition, -1)}


def _is_result(path: str, target: Target, is_rare: bool, runs: list[ByInput], references: References) -> bool:
    """Return whether another value in a field means a loss. In the other fields it is a new outcome (`values.py`).
    A target `is_rare` if most inputs do not reach it."""
    known = runs[2] | runs[1] | runs[0]
    values = {effect.get(path, ()) for effects in known.values() for effect in effects}
    has_sentences = any(" " in text for texts in values for text in texts)
    # A constant in a row is a result, since it may be all that shows the last step, as `step = 2` does.
    if path == ORIGIN or (target.is_append_only and len(values) == 1) or (is_rare and has_sentences):
        return False
    # Only the name distinguishes `attempts = 2` from a quantity that was added twice. The name does not count for data,
    # such as amounts, nor for the state of a row, which passes through more words than it ends with.
    path_in_words = ".".join(" ".join(words_of(name)) for name in path.partition(".word ")[0].split("."))
    if DIAGNOSTIC.search(path_in_words) and (len(values) <= VALUES_MAX or has_sentences):
        words = {word for word in references.plain.stored_values(path) if not word.isdecimal()}
        if target.is_append_only or len(words) <= len(values):
            return False
    return all(_contents(run[index], [path]) == _contents(known[index], [path]) for run in runs for index in run)


def _contents(effects: list[Fields], paths: list[str]) -> Counter[Content]:
    return Counter(content_of(effect, paths) for effect in effects)


def content_of(effect: Fields, paths: Sequence[str]) -> Content:
    """Return the values of these fields. The order within a list does not count."""
    return tuple(tuple(sorted(effect.get(path, ()))) for path in paths)


def _is_added_again(before: tuple[str, ...], now: tuple[str, ...], was_redelivered: bool) -> bool:
    expected = number_of(before)
    seen = number_of(now)
    return expected is not None and seen is not None and seen != 0 and (was_redelivered or abs(seen) > abs(expected))
