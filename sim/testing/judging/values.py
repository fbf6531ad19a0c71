"""This module compares the values that `per_input.py` leaves out: constants, and what timing decides.

A *constant* is a field that has one value in all runs without faults, or that they all lack. Any change of it is a new
outcome, such as `topic payouts {account: another}`.

Timing *decides* an outcome, or a field with a few values, if one input has had different ones without faults. Any input
may then have any of them. So only their numbers can be compared, and only if two runs with all inputs agree on them.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence, Set
from typing import NamedTuple

from odradek.sim.testing.judging.fields import Fields, field_label, paths_of
from odradek.sim.testing.judging.model import Judged, Observation, Target
from odradek.sim.testing.judging.origins import ORIGIN
from odradek.sim.testing.judging.per_input import PATHS_MAX
from odradek.sim.testing.judging.summaries import SAMPLES_MIN, VALUES_MAX, Summary, label_of
from odradek.sim.testing.judging.usual import Effects, Usual


class Constants(NamedTuple):
    """These are the constants of some effects."""

    values: dict[str, frozenset[str]]
    varying: Set[str]
    """The other fields of these effects."""
    is_complete: bool
    """Whether any further field is a change. It is not if the names of fields vary, as in a map with ids as keys."""

    @classmethod
    def of(cls, effects: Sequence[Fields], varying: Set[str] = frozenset(), names_vary: bool = False) -> "Constants":
        seen = {path: _values(effects, path) for path in paths_of(effects)[:PATHS_MAX]}
        names_vary |= len(seen) == PATHS_MAX
        varying = varying | {ORIGIN.path} | {path for path in seen if len(seen[path]) > 1}
        is_complete = not names_vary and all(sum(path in effect for effect in effects) > 1 for path in seen)
        return cls({path: min(seen[path]) for path in seen if path not in varying}, varying, is_complete)

    def changed_in(self, effects: Sequence[Fields]) -> set[str]:
        """Return the constants that have another value in these effects. A word of a text stands for that text."""
        changed = {path for path, value in self.values.items() if _values(effects, path) - {value}}
        if self.is_complete:
            changed.update(path for path in paths_of(effects) if path not in self.values and path not in self.varying)
        return {path.partition(".word ")[0] for path in changed}


class Decision(NamedTuple):
    """A decision is what timing chooses for each input: its outcome, or the value of a field in one of its effects."""

    name: str
    """Such as `outcomes of topic orders`, or `seat in topic tickets`."""
    summary: Summary
    path: str
    """The field; empty for the outcome."""
    counts: Counter[Hashable] | None
    """How many inputs get each choice; None if that varies too."""


class Values:
    """This class learns from the labelled `references` of one test. It skips the fields in `compared`."""

    def __init__(self, usual: Usual, references: Sequence[Observation], compared: Mapping[Target, Set[str]]) -> None:
        self.decisions: list[Decision] = []
        self._usual = usual
        self._constants: dict[tuple[Summary, int | None], Constants] = {}
        """The constants of the effects with each summary, for each input. Under None are those of all inputs."""
        runs = [self.with_responses(run, usual.effects_by_input(run)) for run in references]
        for summary in sorted({summary for run in runs for effects in run.values() for summary in effects}):
            alike = [{index: own[summary] for index, own in run.items() if summary in own} for run in runs]
            self._learn(summary, alike, compared.get(summary.target, frozenset()))
        for source, summary in usual.sources_with_alternatives().items():
            plain, retimed, _ = (Counter(own for own in run.values() if own.source == source) for run in usual.outcomes)
            self._add(Decision(f"outcomes of {source}", summary, "", Counter(plain)), plain == retimed)

    def with_responses(self, run: Observation, by_input: Mapping[int, Effects]) -> dict[int, Effects]:
        """Return the effects of each input, with its successful responses among them."""
        return {index: effects | self._usual.responses_of(run, index) for index, effects in by_input.items()}

    def changed(self, index: int | None, effects: Effects) -> dict[Summary, set[str]]:
        """Return the constants that have changed in the effects of an input, which is None if it is in doubt."""
        changed = {}
        for summary, alike in effects.items():
            usual = summary.without_departures
            constants = self._constants.get((usual, index)) or self._constants.get((usual, None))
            if constants is not None and (paths := constants.changed_in(alike)):
                changed[summary] = paths
        return changed

    def exceeded(
        self, by_input: Mapping[int, Effects], usual: Mapping[int, Judged], excused: int
    ) -> Iterator[tuple[Decision, str]]:
        """Yield the decisions in which more of the `usual` inputs get one choice than without faults, each with a
        description. Each of the `excused` inputs may have changed the choice of one other input."""
        for decision in self.decisions:
            _, summary, path, expected = decision
            counts: Counter[Hashable] = Counter()
            for index, judged in usual.items():
                if path and summary in by_input[index]:
                    counts[_values(by_input[index][summary], path)] += 1
                elif not path and decision.name == f"outcomes of {judged.outcome.source}":
                    counts[judged.outcome] += 1
            for choice, excess in (counts - expected).most_common(1) if expected is not None else ():
                if excess > excused:
                    text = f"the same {decision.name}" if path else f"the outcome '{choice}'"
                    yield decision, f"{counts[choice]} inputs instead of {counts[choice] - excess} have {text}"

    def _learn(self, summary: Summary, runs: list[dict[int, list[Fields]]], compared: Set[str]) -> None:
        """`runs` has the effects with this summary, for each reference and input."""
        effects = [effect for run in runs for own in run.values() for effect in own]
        by_input = {index: [run[index] for run in runs if index in run] for index in set().union(*runs)}
        repeated = {index: own for index, own in by_input.items() if len(own) > 1}
        varying = {
            path
            for path in paths_of(effects)[:PATHS_MAX]
            if any(len({_values(alike, path) for alike in own}) > 1 for own in repeated.values())
        }
        common = Constants.of(effects, compared)
        if len(effects) >= SAMPLES_MIN:
            self._constants[summary, None] = common
        for index, own in repeated.items():
            of_input = [effect for alike in own for effect in alike]
            self._constants[summary, index] = Constants.of(of_input, varying | compared, not common.is_complete)
        is_batch = any(len(effect.get(ORIGIN.path, ())) > 1 for effect in effects)
        for path in [] if is_batch else sorted(varying - compared):
            plain, retimed, _ = (Counter(_values(alike, path) for alike in run.values()) for run in runs)
            # Ids and times have many values, or other ones in each run.
            if len(plain & retimed) > 1 and len(plain | retimed) <= min(VALUES_MAX, plain.total() // 2):
                name = f"{field_label(path)} in {label_of(summary.target.name)}"
                self._add(Decision(name, summary, path, Counter(plain)), plain == retimed)

    def _add(self, decision: Decision, has_fixed_counts: bool) -> None:
        self.decisions.append(decision if has_fixed_counts else decision._replace(counts=None))


def _values(effects: Collection[Fields], path: str) -> frozenset[frozenset[str]]:
    """Return what these effects have in a field. The order and the repetitions within a list do not count."""
    return frozenset(frozenset(effect.get(path, ())) for effect in effects)
