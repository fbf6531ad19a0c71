"""This module learns from the runs without faults which outcomes each input may have.

An input may have several usual outcomes, as when a payment succeeds or fails by chance. Outcomes that one input has had
in different runs are *alternatives*, and an input that has had one of them may have any. So a filter, which drops the
same inputs in each run, does not excuse the loss of another input.

A target is *followed* if it is part of the outcomes. It is not if an input may lack its effect there without getting
another in its place, as with sampling, or with a row that a later input overwrites.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeVar

from odradek.sim.testing.judging.fields import STATE_VALUE, Fields, name_of, paths_of
from odradek.sim.testing.judging.model import Input, Observation, Outcome, Role, Target
from odradek.sim.testing.judging.origins import Origins
from odradek.sim.testing.judging.per_input import PerInput
from odradek.sim.testing.judging.responses import Shape
from odradek.sim.testing.judging.roles import Roles
from odradek.sim.testing.judging.summaries import SAMPLES_MIN, VALUES_MAX, Summaries, Summary, label_of, masked_label

RELIABLE_COUNT: Final = 24
"""An alternative that chance has chosen so often in the references will not vanish from them by chance."""

Effects = dict[Summary, list[Fields]]
"""The effects of one input in one run."""
Sort = TypeVar("Sort", bound=Hashable)


class Result(NamedTuple):
    """A result is an outcome before it is turned into text."""

    source: str
    """The topic or the route of the input."""
    response: str
    is_confirmed: bool
    """False for a request that was refused, or got no response."""
    summaries: frozenset[Summary]


class Usual:
    """This class holds the usual outcomes of one test. All observations that it gets are labelled by `origins`.
    `abandoned` is the run in which journeys stop early."""

    def __init__(
        self,
        inputs: Sequence[Input],
        references: Sequence[Observation],
        abandoned: Observation | None,
        origins: Origins,
        checks: Mapping[Target, Sequence[PerInput]],
        roles: Roles,
        redact: Callable[[str], str],
    ) -> None:
        self._inputs = inputs
        self._origins = origins
        self._roles = roles
        self._redact = redact
        self._outcomes: dict[tuple[Result, tuple[str, ...]], Outcome] = {}
        self._checks = {target: tuple(own) for target, own in checks.items()}
        self._loose: set[Target] = set()
        """The targets that are not followed, except for those of their effects that `checks` cover."""
        self._loose = self._unattributable(references)
        self.summaries = Summaries(
            (target, effect, inputs[index]) for run in references for index, target, effect in self._attributed(run)
        )
        self._loose |= self._optional(references)
        written = dict.fromkeys(target for run in references for target in self._judged_targets(run))
        self.targets = set(written)
        self.followed = [target for target in written if target not in self._loose]
        self.repetitions: dict[Summary, set[int]] = {}
        """How many effects with each summary an input has had."""
        self._results: dict[int, list[Result]] = {}
        self.outcomes: list[dict[int, Outcome]] = []
        """The outcome of each input in each reference."""
        self._rows: dict[Summary, list[Fields]] = {}
        """The rows with each summary in all references."""
        self._passed_states: dict[Summary, dict[str, set[str]]] = {}
        responses: dict[tuple[Result, int], list[Fields]] = {}
        for run in references:
            waiting = self.waiting(run)
            self.outcomes.append({})
            for index, effects in self.effects_by_input(run).items():
                for summary, own in effects.items():
                    self.repetitions.setdefault(summary, set()).add(len(own))
                    if not summary.target.is_log:
                        self._rows.setdefault(summary, []).extend(own)
                if index not in waiting:
                    result = self.result(run, index, effects)
                    self._results.setdefault(index, []).append(result)
                    self.outcomes[-1][index] = self.outcome(result)
                    for step, response in enumerate(run.responses.get(index, ())):
                        responses.setdefault((result, step), []).append(response.fields)
        self._shapes = {result_and_step: Shape.of(own) for result_and_step, own in responses.items()}
        self.stored_words = frozenset(word for run in references for word in run.stored_words)
        self._stored_states: dict[str, set[str]] = {}
        """The values that the stores have had in the fields with each name."""
        for name, is_state, value in (word.partition("=") for word in self.stored_words):
            if is_state:
                self._stored_states.setdefault(name, set()).add(value)
        self._alternatives = _alternatives(list(self._results.values()))
        self.counts = Counter(self.outcome(result) for own in self._results.values() for result in own)
        """How often each outcome has occurred."""
        self._after_steps: dict[tuple[str, int], set[frozenset[Summary]]] = {}
        if abandoned is not None:
            for index, effects in self.effects_by_input(abandoned).items():
                steps = len(abandoned.responses.get(index, ()))
                self._after_steps.setdefault((inputs[index].topic, steps), set()).add(frozenset(effects))

    @property
    def reliable(self) -> set[Outcome]:
        """The outcomes that any runs without faults will have, as long as the system stays the same."""
        choices = {self.outcome(result): len(alternatives) for result, alternatives in self._alternatives.items()}
        return {outcome for outcome, count in self.counts.items() if choices[outcome] == 1 or count >= RELIABLE_COUNT}

    @property
    def notable(self) -> set[Outcome]:
        """The outcomes that need approval."""
        return {self.outcome(result) for result in self._alternatives if result.is_confirmed or result.summaries}

    def outcome(self, result: Result, *remarks: str) -> Outcome:
        """Return a result as text. `remarks` stand among its effects."""
        if (result, remarks) not in self._outcomes:
            texts = label_of(result.source), *map(str, result.summaries), *remarks
            source, *effects = (masked_label(text, self._redact) for text in texts)
            self._outcomes[result, remarks] = Outcome.of(source, result.response, effects)
        return self._outcomes[result, remarks]

    def subject(self, index: int, summary: Summary) -> Outcome:
        """Return one effect of an input as the subject of a detail."""
        return self.outcome(Result(self._inputs[index].topic, "", True, frozenset([summary])))

    def determined_fields(self, summary: Summary) -> set[str]:
        """Return the fields of an effect that depend on its input, and on nothing else."""
        paths = {path for check in self._checks.get(summary.target, ()) for path in check.paths}
        return paths - self.summaries.constants(summary).keys()

    def passed_states(self, summary: Summary) -> dict[str, set[str]]:
        """Return the fields of a row that are states whatever their names, each with the values that it only passes
        through. Such a field ends with one of a few words or small numbers, and has had another on its way."""
        if summary not in self._passed_states:
            rows = self._rows.get(summary, [])
            self._passed_states[summary] = {}
            for path in paths_of(rows) if len(rows) >= SAMPLES_MIN else []:
                last = {value.lower() for row in rows for value in row.get(path, ())}
                earlier = self._stored_states.get(name_of(path).lower(), set()) - last
                is_shown = any(name == name_of(path) for name, _ in summary.states)
                if earlier and len(last) <= VALUES_MAX and all(map(STATE_VALUE.fullmatch, last)) and not is_shown:
                    self._passed_states[summary][path] = earlier
        return self._passed_states[summary]

    def refusal(self, index: int, run: Observation) -> tuple[int, str] | None:
        """Return the number of the steps before the first that was refused in the body of its response, and the field
        that shows it; None if there is no such step."""
        for step, response in enumerate(run.responses.get(index, ())):
            shapes = [self._shapes[own, step] for own in self.of_input(index) if (own, step) in self._shapes]
            fields = [shape.refusal_in(response.fields) for shape in shapes]
            if response.is_success and fields and all(fields):
                return step, fields[0]
        return None

    def responses_of(self, run: Observation, index: int) -> Effects:
        """Return the successful responses to an input, as if they were effects."""
        target = Target(f"the responses of {label_of(self._inputs[index].topic)}", True)
        steps = enumerate(run.responses.get(index, ()))
        return {Summary(target, (("step", str(at)),)): [own.fields] for at, own in steps if own.is_success and own.body}

    def sources_with_alternatives(self) -> dict[str, Summary]:
        """Return the sources whose inputs have alternatives, each with an effect in which those differ."""
        return {
            self.outcome(result).source: min(result.summaries ^ other.summaries)
            for result, others in self._alternatives.items()
            for other in others
            if result.summaries != other.summaries
        }

    def of_input(self, index: int) -> list[Result]:
        """Return the usual results of an input; none if it has waited for its batch to fill in each reference."""
        return self._alternatives[self._results[index][0]] if index in self._results else []

    def of_source(self, source: str) -> list[Result]:
        """Return the usual results of all inputs of a topic or a route."""
        return [result for result in self._alternatives if result.source == source]

    def after_steps(self, index: int, steps: int) -> list[frozenset[Summary]]:
        """Return the effects that a request or a journey may have if only so many of its steps were carried out."""
        if steps == 0:
            return [frozenset()]
        if steps >= len(self._inputs[index].steps):
            return [result.summaries for result in self.of_input(index)]
        return sorted(self._after_steps.get((self._inputs[index].topic, steps), ()), key=sorted)

    def effects_by_input(self, run: Observation) -> dict[int, Effects]:
        """Return the effects in followed and in unusual targets, for each input that was sent."""
        by_input: dict[int, Effects] = {index: {} for index in sorted(run.written | run.unconfirmed)}
        for index, target, effect in self._attributed(run):
            if index in by_input:
                by_input[index].setdefault(self.summaries.of(target, effect, self._inputs[index]), []).append(effect)
        return by_input

    def result(self, run: Observation, index: int, effects: Effects) -> Result:
        """Return the result of an input. Of a journey's responses it has the last one."""
        source = self._inputs[index]
        text = ""
        if responses := run.responses.get(index):
            text = str(responses[-1].status or "no response")
            text += f" at step {len(responses)}" * (len(responses) < len(source.steps))
        return Result(source.topic, text, index in run.written, frozenset(effects))

    def waiting(self, run: Observation) -> dict[int, set[Target]]:
        """Return the inputs that a service rightly holds back until a batch is full, with the targets that wait."""
        waiting: dict[int, set[Target]] = {}
        for target in self._judged_targets(run):
            for check in self._checks.get(target, ()):
                for index in check.waiting(run.effects.get(target, []), run):
                    waiting.setdefault(index, set()).add(target)
        return waiting

    def _judged_targets(self, run: Observation) -> list[Target]:
        targets = dict.fromkeys([*run.effects, *self._checks])
        return [target for target in targets if self._roles.is_judged(target, run)]

    def _is_covered(self, target: Target, effect: Fields) -> bool:
        return any(check.inputs_in([effect]) for check in self._checks.get(target, ()))

    def _attributed(self, run: Observation) -> Iterator[tuple[int, Target, Fields]]:
        for target in self._judged_targets(run):
            is_loose = target in self._loose and self._roles.of(target, run).role is Role.OUTPUT
            for effect in run.effects.get(target, ()):
                if not is_loose or self._is_covered(target, effect):
                    yield from ((index, target, effect) for index in self._origins.inputs_of(effect))

    def _unattributable(self, references: Sequence[Observation]) -> set[Target]:
        """Return the targets with an effect that belongs to no input, or to one that was not sent."""
        found = set()
        for run in references:
            sent = run.written.keys() | run.unconfirmed.keys()
            for target in self._judged_targets(run):
                owners = map(self._origins.inputs_of, run.effects.get(target, ()))
                if not all(inputs and sent.issuperset(inputs) for inputs in owners):
                    found.add(target)
        return found

    def _optional(self, references: Sequence[Observation]) -> set[Target]:
        """Return the targets that a confirmed input reaches in one alternative, and merely lacks in another."""
        by_input: dict[int, list[tuple[str, frozenset[tuple[Summary, bool]]]]] = {}
        for run in references:
            reached: dict[int, set[tuple[Summary, bool]]] = {}
            for index, target, effect in self._attributed(run):
                summary = self.summaries.of(target, effect, self._inputs[index])
                is_covered = self._is_covered(target, effect)
                if summary.states or not is_covered:  # A state, such as a failed payment, may explain what is missing.
                    reached.setdefault(index, set()).add((summary, is_covered))
            for index in run.written:
                by_input.setdefault(index, []).append((self._inputs[index].topic, frozenset(reached.get(index, ()))))
        optional: set[Target] = set()
        for (_, more), others in _alternatives(list(by_input.values())).items():
            for _, fewer in others:
                if fewer < more:
                    optional |= _uncovered_targets(more) - _uncovered_targets(fewer)
        return optional


def _uncovered_targets(effects: frozenset[tuple[Summary, bool]]) -> set[Target]:
    return {summary.target for summary, is_covered in effects if not is_covered}


def _alternatives(of_each_input: list[list[Sort]]) -> dict[Sort, list[Sort]]:
    """Return for each item all that occur together with it, directly or through others, including itself."""
    groups: dict[Sort, list[Sort]] = {}
    for items in dict.fromkeys(map(tuple, of_each_input)):
        merged = list(dict.fromkeys(other for item in items for other in groups.get(item, [item])))
        groups |= dict.fromkeys(merged, merged)
    return groups
