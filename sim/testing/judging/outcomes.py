"""This module decides what the outcome of each input in a run means. The first rule that fits gives its `Kind`.

1. A request that was refused or got no response may have none of its effects. If only the body of its response shows
   the refusal (`responses.py`), that is a new outcome.
2. An input that has newly reached a target for dead letters is a dead letter.
3. An input with a *replacement* has a new outcome. That is an unusual result in an output, such as the record that
   cancels an order. Only the user knows whether it is right.
4. An input that waits for its batch to fill is not compared.
5. An input that lacks some of its usual effects is lost.
6. Any other outcome that the input does not have without faults is new.

An outcome shows neither amounts nor how often an effect has occurred. `per_input.py` compares those, and its
differences stand unless one of the first three rules explains them. A changed constant (`values.py`) makes a usual
outcome new.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from odradek.sim.testing.judging.fields import IDENTIFIER, field_label, grouped
from odradek.sim.testing.judging.model import REFUSED_WITH, Difference, Judged, Kind, Observation, Outcome, Role, Target
from odradek.sim.testing.judging.origins import Orphans
from odradek.sim.testing.judging.roles import DESCRIBES_ERRORS
from odradek.sim.testing.judging.summaries import UNDER_WAY, Summary, label_of, meanings
from odradek.sim.testing.judging.usual import Result, Usual
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, NEW_OUTCOME

OF_ANOTHER_INPUT: Final = "unusual for this input"


class RunOutcomes:
    """This class judges the inputs of one `run`, in which `Origins.labelled` has marked each effect with its inputs.
    `allowed` has the outcomes that the approved file allows."""

    def __init__(self, usual: Usual, run: Observation, allowed: Collection[Outcome]) -> None:
        self.effects = usual.effects_by_input(run)
        self.replaced: set[int] = set()
        """The inputs for which `judge` has found a replacement. A total may rightly lack them."""
        self.excused: set[int] = set()
        """The inputs that `judge` has not compared, since what they lack varies without faults."""
        self._usual = usual
        self.roles = {target: usual.roles.of(target, run) for target in run.effects}
        self._run = run
        self._waiting = usual.waiting(run)
        self.adopters: set[int] = set()
        """The requests that were given *orphans*: effects whose id was in a response that never came. Those may belong
        to another request, so the values that depend on the input are not compared."""
        self._allowed = allowed
        self._refusals = {index: refusal for index in run.responses if (refusal := usual.refusal(index, run))}
        self._failed = {index: steps for index, (steps, _) in self._refusals.items()}
        """The requests that have failed, each with the number of its steps before that."""
        self._failed |= {index: self._steps_sent(index) - 1 for index in run.unconfirmed}
        self.orphans = usual.origins.orphans(run, usual.followed)
        """The groups of effects with a made id that no request can account for."""
        for must_complete in (True, False):
            self.orphans = [group for group in self.orphans if not self._adopt(group, must_complete)]
        if usual.cleaned:
            self._restore_cleaned()

    def _restore_cleaned(self) -> None:
        """Give each input the rows that the service has cleaned up, if they are all that it lacks."""
        for index, effects in self.effects.items():
            for lacking in (usual - effects.keys() for usual in self._expected(index) if effects.keys() < usual):
                if all(own.target in self._usual.cleaned for own in lacking) and not self.is_undone(index):
                    effects.update({summary: [] for summary in lacking})
                    break

    def _adopt(self, orphans: Orphans, must_complete: bool) -> bool:
        """Give orphans to a request whose response may have had their id, but never came; False if there is none.
        With `must_complete`, that request must then have all of its effects."""
        # A process can also end between the status and the body of its response.
        without_body = [index for index, responses in self._run.responses.items() if not responses[-1].body]
        for index in dict.fromkeys([*sorted(self._run.written.keys() & without_body), *sorted(self._failed)]):
            if index in self.adopters:
                continue
            request = self._usual.inputs[index]
            added = grouped((self._usual.summaries.of(target, effect, request), effect) for target, effect in orphans)
            merged = self.effects[index] | added
            expected = self._expected(index)
            lacking = {summary.target for own in expected for summary in own - self.effects[index].keys()}
            is_lacking = all(target in lacking for target, _ in orphans if target in self._usual.roles.assignments)
            if is_lacking and (not must_complete or frozenset(merged) in expected):
                self.effects[index] = merged
                self.adopters.add(index)
                return True
        return False

    def is_undone(self, index: int) -> bool:
        """Return whether a request has failed, and has none of the effects of the step that failed."""
        steps = self._failed.get(index)
        return steps is not None and frozenset(self.effects[index]) in self._usual.after_steps(index, steps)

    def is_finished(self, index: int) -> bool:
        """Return whether an input should have all of its effects."""
        is_last_step = self._steps_sent(index) >= len(self._usual.inputs[index].steps)
        return (index in self._run.written or is_last_step) and not self.is_undone(index)

    def is_refused_in_body(self, index: int) -> bool:
        """Return whether only the body of a response shows that a request without effects has failed."""
        return self.is_undone(index) and index not in self._run.unconfirmed

    def compared_targets(self, index: int) -> set[Target]:
        """Return the targets in which an input is held to its usual effects."""
        if self.is_undone(index):
            return set()
        summaries = set(self.effects[index]).union(*self._expected(index))
        return {summary.target for summary in summaries} - self._waiting.get(index, set())

    def judge(self, index: int, found: list[Difference]) -> tuple[Judged, list[Difference]]:
        """Return the outcome of an input, and its differences. `found` are those that `per_input.py` has found."""
        result = self._usual.result(self._run, index, self.effects[index])
        kind, differences = self._kind(index, result, [] if index in self.adopters else found)
        remarks = []
        if self.is_refused_in_body(index):
            _, field = self._refusals[index]
            result = result._replace(response=result.response + REFUSED_WITH + field)
        elif kind is Kind.LOSS:
            as_usual = {summary.target for own in self._expected(index) for summary in own & result.summaries}
            damaged = {difference.target for difference in differences if difference.rule == LOSS} & as_usual
            remarks = [f"with a loss in {label_of(target.name)}" for target in damaged]
            if not result.is_confirmed and result.summaries:
                differences = [_with_reached_target(own, min(result.summaries).target) for own in differences]
        elif kind is Kind.NEW and result in self._usual.of_source(result.source):
            remarks = [OF_ANOTHER_INPUT]
        source, response, effects = self._usual.outcome(result)
        outcome = Outcome.of(source, response, [*effects, *map(self._usual.text, remarks)])
        return Judged(outcome, kind, result.is_confirmed), differences

    def with_changes(self, index: int, judged: Judged, changed: Mapping[Summary, set[str]]) -> Judged | None:
        """Return an outcome with the `changed` constants of its effects and responses; None if they add nothing."""
        source, response, effects = judged.outcome
        texts = [self._usual.text(own.with_changes(changed.get(own, ()))) for own in self.effects[index]]
        if paths := [path for summary in changed.keys() - self.effects[index].keys() for path in changed[summary]]:
            response += f"{REFUSED_WITH}another {field_label(min(paths))}"
        outcome = Outcome.of(source, response, [*texts, *{OF_ANOTHER_INPUT}.intersection(effects)])
        if outcome == judged.outcome or judged.kind in (Kind.LOSS, Kind.UNCOMPARED) or not self.is_finished(index):
            return None
        kind = Kind.DEAD_LETTER if judged.kind is Kind.DEAD_LETTER else Kind.NEW
        return Judged(outcome, kind, judged.is_confirmed, only_values_differ=judged.kind is Kind.USUAL)

    def novelty(self, index: int, judged: Judged, changed: Collection[Summary]) -> Difference:
        """Return the difference that an unusual outcome is. Its target is the first one that differs."""
        summaries = frozenset(self.effects[index])
        nearest = min(self._expected(index), key=lambda own: len(own ^ summaries), default=frozenset())
        differing = sorted(summaries - nearest) or sorted(summaries.intersection(changed)) or sorted(nearest)
        target = differing[0].target if differing else Target(self._usual.inputs[index].topic, is_append_only=True)
        return Difference(NEW_OUTCOME, target, f"has the outcome '{judged.outcome}'", index)

    def _kind(self, index: int, result: Result, found: list[Difference]) -> tuple[Kind, list[Difference]]:
        is_usual = result in self._usual.of_input(index)
        if self.is_refused_in_body(index):
            return Kind.UNCONFIRMED if is_usual else Kind.NEW, []
        if self.is_undone(index):
            return Kind.USUAL if is_usual else Kind.UNCONFIRMED, []
        expected = self._expected(index)
        unusual = result.summaries.difference(*expected)
        if any(self._is_dead_letter(summary, result, expected) for summary in unusual):
            return Kind.DEAD_LETTER, [difference for difference in found if difference.rule == DUPLICATE]
        if expected and any(self._is_replacement(summary, result, expected) for summary in unusual):
            self.replaced.add(index)
            if not any(own <= result.summaries for own in expected):
                return Kind.NEW, list(self._duplicates(index, set()))
        elif not expected or (index in self._waiting and not is_usual):
            return Kind.LOSS if _has_loss(found) else Kind.UNCOMPARED, found
        missing = [own for own in _missing(result.summaries, expected) if own.target not in self._usual.cleaned]
        # To the comparison of one target, a further effect of another sort looks like a duplicate.
        extended = {summary.target for summary in unusual}
        found = [own for own in found if own.rule != DUPLICATE or own.inflates_total or own.target not in extended]
        found = [self._as_state(index, own, missing) for own in found]
        found += self._duplicates(index, {difference.target for difference in found})
        found += self._losses(index, missing, {own.target for own in found if own.rule == LOSS})
        if _has_loss(found):
            return Kind.LOSS, found
        if missing:
            self.excused.add(index)
            return Kind.UNCOMPARED, found
        if not is_usual and not result.is_confirmed and result.summaries in expected:
            return Kind.UNCONFIRMED, found
        return Kind.USUAL if is_usual else Kind.NEW, found

    def _as_state(self, index: int, difference: Difference, missing: list[Summary]) -> Difference:
        """Return a number that seems to count an input twice as a loss, if it is a state that has not been reached."""
        if not difference.inflates_total:
            return difference
        is_state = any(summary.target == difference.target for summary in missing)
        for summary, effects in self.effects[index].items():
            for path, passed in self._usual.passed_states.get(summary, {}).items():
                if summary.target == difference.target and path in difference.paths:
                    is_state |= any(passed.intersection(row.get(path, ())) for row in effects)
        return difference._replace(rule=LOSS, inflates_total=False) if is_state else difference

    def _steps_sent(self, index: int) -> int:
        return len(self._run.responses.get(index, ())) or 1

    def _expected(self, index: int) -> list[frozenset[Summary]]:
        """Return the alternatives for all effects of an input."""
        if index in self._run.unconfirmed:
            undone = self._usual.after_steps(index, self._failed[index])
            done = self._usual.after_steps(index, self._failed[index] + 1)
            return [summaries for summaries in done if summaries not in undone] or done
        usual = self._usual.of_input(index)
        if usual and not any(result.is_confirmed for result in usual):  # Without faults, this request is refused.
            usual = self._usual.of_source(self._usual.inputs[index].topic)
        return [result.summaries for result in usual if result.is_confirmed]

    def _is_dead_letter(self, summary: Summary, result: Result, expected: list[frozenset[Summary]]) -> bool:
        """An effect that merely describes an error is no dead letter if its input has all usual effects besides."""
        role, reason = self.roles[summary.target]
        is_complete = any(usual and usual <= result.summaries for usual in expected)
        return role is Role.DEAD_LETTERS and not (reason == DESCRIBES_ERRORS and is_complete)

    def _is_replacement(self, summary: Summary, result: Result, expected: list[frozenset[Summary]]) -> bool:
        """Return whether an unusual effect is a result. A log line or a notification is none, and neither is unfinished
        work: an entry in a queue, or a row that has stayed in a state which all rows pass through."""
        usual = [other for summaries in expected for other in summaries if other.target == summary.target]
        states = set(summary.states).difference(*(other.states for other in usual))
        if summary.is_log_line or any(map(UNDER_WAY.search, meanings(states))):
            return False
        if Judged(self._usual.outcome(result), Kind.NEW, result.is_confirmed).is_among(self._allowed):
            return True
        if not usual:
            return self._usual.roles.can_replace(summary.target, self._run)
        if summary.target.is_append_only:
            return bool(states) or "false" in meanings(summary.departures)
        words = {word for _, value in states for word in (value.lower(), *IDENTIFIER.findall(value.lower()))}
        is_final_for_others = bool(states) and result in self._usual.of_source(result.source)
        return (
            is_final_for_others or "true" in words or bool((words & self._run.stored_words) - self._usual.stored_words)
        )

    def _losses(self, index: int, missing: list[Summary], reported: set[Target]) -> Iterator[Difference]:
        reached = {summary.target for summary in self.effects[index]}
        for target, summary in {summary.target: summary for summary in missing}.items():
            varies = any(target in reached or not own.paths for own in self._usual.withdrawn.get(target, ()))
            if target not in reported and not varies:
                text = f"lacks its effect '{summary}'" if target in reached else f"never reached {target.name}"
                yield Difference(LOSS, target, text, index)

    def _duplicates(self, index: int, reported: set[Target]) -> Iterator[Difference]:
        """Yield the effects that occur more often than for any input without faults. Of an effect that only faults
        produce, only equal copies count."""
        for summary, effects in self.effects[index].items():
            distinct = len({tuple(effect.items()) for effect in effects})
            usual, *others = self._usual.repetitions.get(summary, [distinct])
            if len(effects) > usual and not (others or summary.target in reported):
                text = f"reached {summary.target.name} {len(effects)} times instead of {usual}"
                yield Difference(DUPLICATE, summary.target, text, index)


def _has_loss(differences: list[Difference]) -> bool:
    return any(difference.rule == LOSS for difference in differences)


def _missing(summaries: frozenset[Summary], expected: list[frozenset[Summary]]) -> list[Summary]:
    """Return what these effects lack of the nearest alternative that has all their usual ones. If none has, they mix
    several alternatives, which is new, but no loss."""
    present = {summary.without_departures for summary in summaries} & frozenset().union(*expected)
    lacking = [sorted(own - present) for own in expected if present <= own]
    return min(lacking, key=len, default=[])


def _with_reached_target(difference: Difference, reached: Target) -> Difference:
    """Add to the loss of a failed request which target it has reached, since it might rightly have reached none."""
    if difference.rule != LOSS or reached == difference.target:
        return difference
    # A topic and a table often have the same name. Only the names of topics are single words.
    present, lacking = (name if " " in name else f"the topic {name}" for name in (reached.name, difference.target.name))
    text = difference.text.replace(f"reached {difference.target.name}", f"reached {lacking}", 1)
    return difference._replace(text=f"reached {present}, but {text}")
