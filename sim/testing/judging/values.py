"""This module compares the values that `per_input.py` leaves out: constants, and what timing decides.

A *constant* is a field that has one value in all runs without faults, or that they all lack. Any change of it is a new
outcome, such as `topic payouts {account: another}`.

Timing *decides* an outcome, or the value of a field, if one input has had different ones without faults. Any input may
then have any of them. So only their numbers can be compared, and only if two runs with all inputs agree on them.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence, Set
from itertools import chain
from typing import NamedTuple

from odradek.sim.testing.judging.fields import ORIGIN, PATHS_MAX, Fields, field_label, grouped, paths_of
from odradek.sim.testing.judging.model import Judged, Kind, Observation, Outcome, Role, Target
from odradek.sim.testing.judging.per_input import VALUES_MAX
from odradek.sim.testing.judging.per_key import PerKey
from odradek.sim.testing.judging.summaries import SAMPLES_MIN, Summary, label_of
from odradek.sim.testing.judging.usual import Effects, Usual


class Constants:
    """The fields on which several `samples` agree. A sample is some effects, such as those of one input in one run."""

    def __init__(self, samples: Sequence[list[Fields]], names_vary: bool = False) -> None:
        effects = list(chain(*samples))
        seen = {path: {_values(sample, path) for sample in samples} for path in paths_of(effects)}
        self.varying = {ORIGIN, *(path for path in seen if len(seen[path]) > 1)}
        self.values = {path: seen[path].pop() for path in seen if path not in self.varying}
        has_unique_name = any(sum(path in effect for effect in effects) == 1 for path in seen)
        self.names_vary = names_vary or has_unique_name or len(seen) == PATHS_MAX
        """Whether the names of the fields vary, as in a map with ids as keys. A further field is then no change."""

    def changed_in(self, effects: Sequence[Fields]) -> set[str]:
        """Return the constants that have another value in these effects. A word of a text stands for that text."""
        changed = {path for path, usual in self.values.items() if _values(effects, path) - usual}
        if not self.names_vary:
            changed.update(path for effect in effects for path in effect if path not in self.values)
        return {path.partition(".word ")[0] for path in changed - self.varying}


class Decision(NamedTuple):
    """What timing chooses for each input: its outcome, or the value of a field in one of its effects."""

    name: str
    """Such as `outcomes of topic orders`, or `seat in topic tickets`."""
    summary: Summary
    """The effect with that field, or one in which the outcomes differ."""
    path: str = ""
    """The field; empty for the outcome."""

    def counts(self, outcomes: Mapping[int, Outcome], effects: Mapping[int, Effects]) -> Counter[Hashable]:
        """Return how many of the inputs in `outcomes` have got each choice."""
        if not self.path:
            return Counter(outcome for outcome in outcomes.values() if self.name == f"outcomes of {outcome.source}")
        return Counter(_values(alike, self.path) for index in outcomes if (alike := effects[index].get(self.summary)))


class Values:
    """The constants and the decisions of one test, apart from the fields that `per_input.py` or `states` compare."""

    def __init__(self, usual: Usual, states: list[PerKey]) -> None:
        self._usual = usual
        self._constants: dict[tuple[Summary, int | None], Constants] = {}
        """The constants of the effects with each summary, for each input. Under None are those of all inputs."""
        self.decisions: dict[Decision, Counter[Hashable] | None] = {}
        """How many inputs get each choice without faults; None if that varies too."""
        final = [state for state in states if not state.is_running_total]
        rest = grouped((own.target, [row]) for own in final for run in usual.references for row in own.effects_in(run))
        self.of_keys = {target: Constants(samples) for target, samples in rest.items()}
        """The constants of the effects that belong to no single input."""
        totals = {state.target: state.trends for state in states if state.is_running_total}
        self._runs = list(map(self.with_responses, usual.references, usual.effects, strict=False))
        for summary in sorted({summary for run in self._runs for effects in run.values() for summary in effects}):
            if summary.target not in usual.roles.targets(Role.DEAD_LETTERS):
                self._learn(summary, usual.compared_fields(summary.target).union(totals.get(summary.target, ())))
        choices = {result.source: others for result, others in usual.alternatives.items() if len(others) > 1}
        for source, (first, second, *_) in choices.items():
            summary = min(first.summaries ^ second.summaries, default=Summary(Target(source, is_append_only=True)))
            self._add(Decision(f"outcomes of {usual.outcome(first).source}", summary))

    def with_responses(self, run: Observation, by_input: Mapping[int, Effects]) -> dict[int, Effects]:
        """Return the effects of each input, with its successful responses among them."""
        merged = {index: dict(effects) for index, effects in by_input.items()}
        for index, effects in merged.items():
            for step, response in enumerate(run.responses.get(index, ())):
                if response.is_success and response.body:
                    target = Target(
                        f"the responses of {label_of(self._usual.inputs[index].topic)}", is_append_only=True
                    )
                    effects[Summary(target, (("step", str(step)),))] = [response.fields]
        return merged

    def changed(self, index: int | None, effects: Effects) -> Iterator[tuple[Summary, set[str]]]:
        """Yield the constants that have changed in the effects of an input, which is None if it is in doubt."""
        for summary, alike in effects.items():
            usual = summary.without_departures
            constants = self._constants.get((usual, index)) or self._constants.get((usual, None))
            unsplit = self._usual.unsplit.get(summary.target, set())
            if constants is not None and (paths := constants.changed_in(alike) - unsplit):
                yield summary, paths

    def exceeded(self, judged: Mapping[int, Judged], effects: Mapping[int, Effects]) -> Iterator[tuple[Decision, str]]:
        """Yield the decisions in which more inputs get one choice than without faults, each with a description. Each
        input with an unusual outcome may have changed the choice of one other input, as by leaving it a seat."""
        usual = {index: own.outcome for index, own in judged.items() if own.kind is Kind.USUAL}
        for decision, expected in self.decisions.items():
            counts = decision.counts(usual, effects)
            allowed = Counter(counts.keys()) if expected and _are_serial(expected) else expected or counts
            for choice, excess in (counts - allowed).most_common(1):
                if excess > len(judged) - len(usual):
                    text = f"the same {decision.name}" if decision.path else f"the outcome '{choice}'"
                    yield decision, f"{counts[choice]} inputs instead of {counts[choice] - excess} have {text}"

    def _learn(self, summary: Summary, compared: Set[str]) -> None:
        by_input = grouped((index, own[summary]) for run in self._runs for index, own in run.items() if summary in own)
        samples = list(chain(*by_input.values()))
        common = Constants(samples)
        learned = {index: Constants(runs, common.names_vary) for index, runs in by_input.items() if len(runs) > 1}
        varying = {path for constants in learned.values() for path in constants.varying}
        if (
            summary.target.is_append_only
        ):  # To `per_input.py`, a further record with another constant is only a duplicate.
            compared = compared - common.values.keys()
        for index, constants in [*learned.items(), (None, common)]:
            constants.varying.update(varying, compared)
            if index is not None or sum(map(len, samples)) >= SAMPLES_MIN:
                self._constants[summary, index] = constants
        for path in sorted(varying - compared - {ORIGIN, *self._usual.unsplit.get(summary.target, ())}):
            self._add(Decision(f"{field_label(path)} in {label_of(summary.target.name)}", summary, path))

    def _add(self, decision: Decision) -> None:
        plain, retimed, _ = map(decision.counts, self._usual.outcomes, self._runs, strict=False)
        # Random ids and times are no choices: they have many values, and other ones in each run.
        is_choice = len(plain & retimed) > 1 and len(plain | retimed) <= min(VALUES_MAX, plain.total() // 2)
        if is_choice or (plain == retimed and _are_serial(plain)) or not decision.path:
            self.decisions[decision] = plain if plain == retimed else None


def _are_serial(counts: Counter[Hashable]) -> bool:
    """Return whether each input has a value of its own, as from a counter. A fault may skip some, but repeat none."""
    return len(counts) == counts.total() >= SAMPLES_MIN


def _values(effects: Collection[Fields], path: str) -> frozenset[frozenset[str]]:
    """Return what these effects have in a field. The order and the repetitions within a list do not count."""
    return frozenset(frozenset(effect.get(path, ())) for effect in effects)
