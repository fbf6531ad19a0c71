"""This module learns from the runs without faults which outcomes each input may have.

An input may have several usual outcomes, as when a payment succeeds or fails by chance. Outcomes that one input has had
in different runs are *alternatives*, and an input that has had one of them may have any. So a filter, which drops the
same inputs in each run, does not excuse the loss of another input.

A target is *followed* if it is part of the outcomes. It is not if an input may lack its effect there without getting
another in its place, as with sampling, or with a row that a later input overwrites.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from typing import Final, NamedTuple

from odradek.sim.testing.judging.fields import ORIGIN, STATE_VALUE, Fields, grouped, name_of, paths_of
from odradek.sim.testing.judging.model import Difference, Observation, Outcome, Role, Target
from odradek.sim.testing.judging.origins import Origins
from odradek.sim.testing.judging.per_input import VALUES_MAX
from odradek.sim.testing.judging.responses import Shape
from odradek.sim.testing.judging.summaries import SAMPLES_MIN, Summaries, Summary, label_of, plain_text

RELIABLE_COUNT: Final = 24
"""An alternative that chance has chosen so often in the references will not vanish from them by chance."""

Effects = dict[Summary, list[Fields]]
"""The effects of one input in one run."""


class Result(NamedTuple):
    """A result is an outcome before it is turned into text."""

    source: str
    """The topic or the route of the input."""
    response: str
    is_confirmed: bool
    """False for a request that was refused, or got no response."""
    summaries: frozenset[Summary]


class Usual:
    """The usual outcomes of one test. Its methods take observations that `origins` has labelled.
    `abandoned` is the run in which journeys stop early, and `redact` masks secrets."""

    def __init__(self, origins: Origins, abandoned: Observation | None, redact: Callable[[str], str]) -> None:
        self.origins = origins
        self.inputs = inputs = origins.inputs
        self.roles = origins.roles
        self.references = references = origins.references
        self.withdrawn: dict[Target, list[Difference]] = {}
        """What has differed in a further run without faults, and is therefore no longer compared."""
        self.cleaned: list[Target] = []
        """The tables from which the service has removed old rows in such a run. They are no longer checked."""
        self._redact = redact
        self._texts: dict[Result, Outcome] = {}
        self._loose = {target for run in references for target in self._unattributable(run)}
        """The targets that are not followed, except for those of their effects that `origins.checks` cover."""
        self.summaries = Summaries(
            (target, effect, inputs[index]) for run in references for index, target, effect in self._attributed(run)
        )
        self._loose |= self._optional()
        self.targets = list(dict.fromkeys(target for run in references for target in self._judged_targets(run)))
        self.followed = [target for target in self.targets if target not in self._loose]
        self.stored_words = frozenset(word for run in references for word in run.stored_words)
        self.effects = list(map(self.effects_by_input, references))
        """The effects of each input in each reference."""
        alike = grouped(item for run in self.effects for effects in run.values() for item in effects.items())
        self.repetitions = {summary: set(map(len, lists)) for summary, lists in alike.items()}
        """How many effects with each summary an input has had."""
        self.passed_states = {
            own: self._passed_states(own, alike[own]) for own in alike if not own.target.is_append_only
        }
        self.unsplit = {target: paths for target in self.targets if (paths := self._unsplit_fields(target))}
        """The fields that vary among effects of several inputs that cannot be split. Their values are not compared."""
        self._learn_results()
        self._after_steps: dict[tuple[str, int], set[frozenset[Summary]]] = {}
        if abandoned is not None:
            for index, effects in self.effects_by_input(origins.labelled(abandoned)).items():
                steps = len(abandoned.responses.get(index, ()))
                self._after_steps.setdefault((inputs[index].topic, steps), set()).add(frozenset(effects))

    def _learn_results(self) -> None:
        self._results: dict[int, list[Result]] = {}
        self.outcomes: list[dict[int, Outcome]] = [{} for _ in self.references]
        """The outcome of each input in each reference, unless it has waited for its batch to fill."""
        responses: dict[tuple[Result, int], list[Fields]] = {}
        for run, effects, outcomes in zip(self.references, self.effects, self.outcomes, strict=True):
            for index in sorted(effects.keys() - self.waiting(run)):
                result = self.result(run, index, effects[index])
                self._results.setdefault(index, []).append(result)
                outcomes[index] = self.outcome(result)
                for step, response in enumerate(run.responses.get(index, ())):
                    responses.setdefault((result, step), []).append(response.fields)
        self._shapes = {result_and_step: Shape(own) for result_and_step, own in responses.items()}
        self.alternatives = _alternatives(list(self._results.values()))
        self.counts = Counter(self.outcome(result) for own in self._results.values() for result in own)
        """How often each outcome has occurred."""
        by_chance = {self.outcome(result) for result, others in self.alternatives.items() if len(others) > 1}
        self.reliable = {own for own, count in self.counts.items() if own not in by_chance or count >= RELIABLE_COUNT}
        """The outcomes that all future references will have too. `--approve` writes them as `usual`."""

    def outcome(self, result: Result) -> Outcome:
        """Return a result as text."""
        if result not in self._texts:
            effects = map(self.text, result.summaries)
            self._texts[result] = Outcome.of(self.text(label_of(result.source)), result.response, effects)
        return self._texts[result]

    def text(self, effect: Summary | str) -> str:
        """Mask the secrets in the path of a URL, as a webhook has them, because outcomes go into a committed file."""
        host, slash, path = str(effect).partition("/")
        return host + slash + plain_text(self._redact(path))

    def compared_fields(self, target: Target) -> set[str]:
        """Return the fields of a target that `per_input.py` compares. They depend only on the input."""
        return {path for check in self.origins.checks.get(target, ()) for path in check.paths}

    def _unsplit_fields(self, target: Target) -> set[str]:
        effects = [effect for run in self.references for effect in run.effects.get(target, ())]
        sources = ([self.inputs[index].topic for index in self.origins.inputs_of(effect)] for effect in effects)
        if all(len(topics) == len(set(topics)) for topics in sources):  # A join has one input of each topic.
            return set()
        varying = {path for path in paths_of(effects) if len({frozenset(own.get(path, ())) for own in effects}) > 1}
        return varying - self.compared_fields(target) - {ORIGIN}

    def _passed_states(self, summary: Summary, lists: list[list[Fields]]) -> dict[str, set[str]]:
        """Return the fields of a row that are states whatever their names, each with the values that it only passes
        through. Such a field ends with one of a few words or small numbers, and has had another on its way."""
        rows = [row for of_input in lists for row in of_input]
        states = {}
        for path in paths_of(rows):
            last = {value.lower() for row in rows for value in row.get(path, ())}
            is_state = len(rows) >= SAMPLES_MIN and len(last) <= VALUES_MAX and all(map(STATE_VALUE.fullmatch, last))
            if is_state and name_of(path) not in dict(summary.states):
                states[path] = {value for run in self.references for value in run.stored_values(path)} - last
        return {path: passed for path, passed in states.items() if passed}

    def refusal(self, index: int, run: Observation) -> tuple[int, str] | None:
        """Return the number of the steps before the first that was refused in the body of its response, and the field
        that shows it; None if there is no such step."""
        for step, response in enumerate(run.responses.get(index, ())):
            shapes = [self._shapes[own, step] for own in self.of_input(index) if (own, step) in self._shapes]
            fields = [shape.refusal_in(response.fields) for shape in shapes]
            if response.is_success and fields and all(fields):
                return step, fields[0]
        return None

    def of_input(self, index: int) -> list[Result]:
        """Return the usual results of an input; none if it has waited for its batch to fill in each reference."""
        return self.alternatives[self._results[index][0]] if index in self._results else []

    def of_source(self, source: str) -> list[Result]:
        """Return the usual results of all inputs of a topic or a route."""
        return [result for result in self.alternatives if result.source == source]

    def after_steps(self, index: int, steps: int) -> list[frozenset[Summary]]:
        """Return the effects that a request or a journey may have if only so many of its steps were carried out."""
        if steps == 0:
            return [frozenset()]
        if steps >= len(self.inputs[index].steps):
            return [result.summaries for result in self.of_input(index)]
        return sorted(self._after_steps.get((self.inputs[index].topic, steps), ()), key=sorted)

    def effects_by_input(self, run: Observation) -> dict[int, Effects]:
        """Return the effects in followed and in unusual targets, for each input that was sent."""
        by_input: dict[int, Effects] = {index: {} for index in sorted(run.written | run.unconfirmed)}
        for index, target, effect in self._attributed(run):
            if index in by_input:
                by_input[index].setdefault(self.summaries.of(target, effect, self.inputs[index]), []).append(effect)
        return by_input

    def result(self, run: Observation, index: int, effects: Effects) -> Result:
        """Return the result of an input. Of a journey's responses it has the last one."""
        source = self.inputs[index]
        text = ""
        if responses := run.responses.get(index):
            text = str(responses[-1].status or "no response")
            text += f" at step {len(responses)}" * (len(responses) < len(source.steps))
        return Result(source.topic, text, index in run.written, frozenset(effects))

    def waiting(self, run: Observation) -> dict[int, set[Target]]:
        """Return the inputs that a service rightly holds back until a batch is full, with the targets that wait."""
        waiting: dict[int, set[Target]] = {}
        for target in self._judged_targets(run):
            for check in self.origins.checks.get(target, ()):
                for index in check.waiting(run.effects.get(target, []), run):
                    waiting.setdefault(index, set()).add(target)
        return waiting

    def _judged_targets(self, run: Observation) -> list[Target]:
        targets = dict.fromkeys([*run.effects, *self.origins.checks])
        return [target for target in targets if self.roles.is_judged(target, run)]

    def _is_covered(self, target: Target, effect: Fields) -> bool:
        return any(check.inputs_of(effect) for check in self.origins.checks.get(target, ()))

    def _attributed(self, run: Observation) -> Iterator[tuple[int, Target, Fields]]:
        for target in self._judged_targets(run):
            is_loose = target in self._loose and self.roles.of(target, run).role is Role.OUTPUT
            for effect in run.effects.get(target, ()):
                if not is_loose or self._is_covered(target, effect):
                    yield from ((index, target, effect) for index in self.origins.inputs_of(effect))

    def _unattributable(self, run: Observation) -> Iterator[Target]:
        """Yield the targets with an effect that belongs to no input, or to one that was not sent."""
        sent = run.written.keys() | run.unconfirmed.keys()
        for target in self._judged_targets(run):
            owners = map(self.origins.inputs_of, run.effects.get(target, ()))
            if not all(inputs and sent.issuperset(inputs) for inputs in owners):
                yield target

    def _optional(self) -> set[Target]:
        """Return the targets that a confirmed input reaches in one alternative, and merely lacks in another."""
        by_input: dict[int, list[tuple[str, frozenset[tuple[Summary, bool]]]]] = {}
        for run in self.references:
            for index, effects in self.effects_by_input(run).items():
                sorts = {(own, self._is_covered(own.target, effect)) for own in effects for effect in effects[own]}
                # A state, such as a failed payment, may explain what is missing.
                reached = frozenset((own, is_covered) for own, is_covered in sorts if own.states or not is_covered)
                if index in run.written:
                    by_input.setdefault(index, []).append((self.inputs[index].topic, reached))
        alternatives = _alternatives(list(by_input.values()))
        pairs = ((more, fewer) for (_, more), others in alternatives.items() for _, fewer in others if fewer < more)
        return {target for more, fewer in pairs for target in _uncovered_targets(more) - _uncovered_targets(fewer)}


def _uncovered_targets(effects: frozenset[tuple[Summary, bool]]) -> set[Target]:
    return {summary.target for summary, is_covered in effects if not is_covered}


def _alternatives[Sort: Hashable](of_each_input: list[list[Sort]]) -> dict[Sort, list[Sort]]:
    """Return for each item all that occur together with it, directly or through others, including itself."""
    groups: dict[Sort, list[Sort]] = {}
    for items in dict.fromkeys(map(tuple, of_each_input)):
        merged = list(dict.fromkeys(other for item in items for other in groups.get(item, [item])))
        groups |= dict.fromkeys(merged, merged)
    return groups
