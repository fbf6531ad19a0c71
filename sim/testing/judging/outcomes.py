"""This module decides what the outcome of each input in a run means. The first rule that fits gives its `Kind`.

1. A request that was refused or got no response may have none of its effects.
2. An input that has newly reached a target for dead letters is a dead letter.
3. An input that lacks some of its usual effects is lost, unless it has a *replacement*: an unusual effect in an output,
   such as the record that cancels an order.
4. Any other outcome that the input does not have without faults is new. Only the user knows whether it is right.

An outcome shows neither amounts nor how often an effect has occurred. `per_input.py` compares those, and its
differences stand unless rule 1, rule 2 or a replacement explains them.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from odradek.sim.testing.judging.fields import words_of
from odradek.sim.testing.judging.model import Difference, Input, Judged, Kind, Observation, Role, Target
from odradek.sim.testing.judging.origins import Orphans
from odradek.sim.testing.judging.roles import Roles
from odradek.sim.testing.judging.summaries import NO_VALUE, Summary, label_of
from odradek.sim.testing.judging.usual import Effects, Result, Usual
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, NEW_OUTCOME

GIVING_UP: Final = re.compile(r"cancel|fail|reject|declin|denied|refus|refund|abort|compensat|expired", re.IGNORECASE)
"""A state or a topic with such a word is the end of some work, and no step on its way."""
OF_ANOTHER_INPUT: Final = "unusual for this input"


class RunOutcomes:
    """This class judges the inputs of one labelled `run`. `usual_words` are the `Observation.stored_words` of the runs
    without faults, and `withdrawn` has what has turned out to vary by itself."""

    def __init__(
        self,
        inputs: Sequence[Input],
        usual: Usual,
        roles: Roles,
        run: Observation,
        usual_words: frozenset[str],
        withdrawn: Mapping[Target, list[Difference]],
    ) -> None:
        self.effects = usual.effects_by_input(run)
        self.replaced: set[int] = set()
        """The inputs for which `judge` has found a replacement. A total may rightly lack them."""
        self._inputs = inputs
        self._usual = usual
        self._roles = roles
        self._dead_letters = {target for target in run.effects if roles.of(target, run).role is Role.DEAD_LETTERS}
        self._run = run
        self._new_words = run.stored_words - usual_words
        self._withdrawn = withdrawn
        self._waiting = usual.waiting(run)
        self._adopters: set[int] = set()
        """The requests that were given orphans. Those may belong to another request, so no values are compared."""

    def adopt(self, groups: list[Orphans]) -> list[Orphans]:
        """Give each group of orphans to a request whose response may have had their id, but never came. A request
        whose effects they complete is preferred. Returns the groups that are left."""
        for must_complete in (True, False):
            groups = [orphans for orphans in groups if not self._adopt(orphans, must_complete)]
        return groups

    def _adopt(self, orphans: Orphans, must_complete: bool) -> bool:
        # A process can also end between the status and the body of its response.
        without_body = [index for index, responses in self._run.responses.items() if not responses[-1].body]
        for index in dict.fromkeys([*sorted(self._run.written.keys() & without_body), *sorted(self._run.unconfirmed)]):
            if index in self._adopters:
                continue
            added: Effects = {}
            for target, effect in orphans:
                added.setdefault(self._usual.summaries.of(target, effect, self._inputs[index]), []).append(effect)
            merged = self.effects[index] | added
            expected = self._expected(index)
            lacking = {summary.target for own in expected for summary in own - self.effects[index].keys()}
            is_lacking = all(target in lacking for target, _ in orphans if target in self._roles.assignments)
            if is_lacking and (not must_complete or frozenset(merged) in expected):
                self.effects[index] = merged
                self._adopters.add(index)
                return True
        return False

    def is_undone(self, index: int) -> bool:
        """Return whether a request has failed, and has none of the effects of the step that failed."""
        if index not in self._run.unconfirmed:
            return False
        return frozenset(self.effects[index]) in self._usual.after_steps(index, self._steps_sent(index) - 1)

    def is_finished(self, index: int) -> bool:
        """Return whether an input should have all of its effects."""
        is_last_step = self._steps_sent(index) >= len(self._inputs[index].steps)
        return index in self._run.written or (is_last_step and not self.is_undone(index))

    def compared_targets(self, index: int) -> set[Target]:
        """Return the targets in which an input is held to its usual effects."""
        if self.is_undone(index):
            return set()
        summaries = set(self.effects[index]).union(*self._expected(index))
        return {summary.target for summary in summaries} - self._waiting.get(index, set())

    def judge(self, index: int, found: list[Difference]) -> tuple[Judged, list[Difference]]:
        """Return the outcome of an input, and its differences. `found` are those of its single targets."""
        result = self._usual.result(self._run, index, self.effects[index])
        kind, differences = self._kind(index, result, [] if index in self._adopters else found)
        remarks = []
        if kind is Kind.LOSS:
            as_usual = {summary.target for own in self._expected(index) for summary in own & result.summaries}
            damaged = {difference.target for difference in differences if difference.rule == LOSS} & as_usual
            remarks = [f"with a loss in {label_of(target.name)}" for target in damaged]
            if not result.is_confirmed and result.summaries:
                differences = [_with_reached_target(own, min(result.summaries).target) for own in differences]
        elif kind is Kind.NEW and result in self._usual.of_source(result.source):
            remarks = [OF_ANOTHER_INPUT]
        return Judged(self._usual.outcome(result, *remarks), kind, result.is_confirmed), differences

    def novelty(self, index: int, judged: Judged) -> Difference:
        """Return the difference that an unusual outcome is. Its target is the first one that differs."""
        summaries = frozenset(self.effects[index])
        nearest = min(self._expected(index), key=lambda own: len(own ^ summaries), default=frozenset())
        differing = sorted(summaries - nearest) or sorted(nearest)
        target = differing[0].target if differing else Target(self._inputs[index].topic, True)
        return Difference(NEW_OUTCOME, target, f"has the outcome '{judged.outcome}'", index)

    def _kind(self, index: int, result: Result, found: list[Difference]) -> tuple[Kind, list[Difference]]:
        is_usual = result in self._usual.of_input(index)
        if self.is_undone(index):
            return Kind.USUAL if is_usual else Kind.UNCONFIRMED, []
        expected = self._expected(index)
        unusual = result.summaries.difference(*expected)
        if any(summary.target in self._dead_letters for summary in unusual):
            return Kind.DEAD_LETTER, [difference for difference in found if difference.rule == DUPLICATE]
        if expected and any(map(self._is_replacement, unusual)):
            self.replaced.add(index)
            if not any(own <= result.summaries for own in expected):
                return Kind.NEW, list(self._duplicates(index, set()))
        elif not expected or (index in self._waiting and not is_usual):
            return Kind.LOSS if _has_loss(found) else Kind.UNCOMPARED, found
        missing = _missing(result.summaries, expected)
        # To the comparison of one target, a further effect of another sort looks like a duplicate.
        extended = {summary.target for summary in unusual}
        found = [own for own in found if own.rule != DUPLICATE or own.inflates_total or own.target not in extended]
        found += self._duplicates(index, {difference.target for difference in found})
        found += self._losses(index, missing, {own.target for own in found if own.rule == LOSS or own.inflates_total})
        if _has_loss(found):
            return Kind.LOSS, found
        if missing:
            return Kind.UNCOMPARED, found
        if not is_usual and not result.is_confirmed and result.summaries in expected:
            return Kind.UNCONFIRMED, found
        return Kind.USUAL if is_usual else Kind.NEW, found

    def _steps_sent(self, index: int) -> int:
        return len(self._run.responses.get(index, ())) or 1

    def _expected(self, index: int) -> list[frozenset[Summary]]:
        """Return the alternatives for all effects of an input."""
        if index in self._run.unconfirmed:
            steps = self._steps_sent(index)
            undone = self._usual.after_steps(index, steps - 1)
            done = self._usual.after_steps(index, steps)
            return [summaries for summaries in done if summaries not in undone] or done
        usual = self._usual.of_input(index)
        if usual and not any(result.is_confirmed for result in usual):  # Without faults, this request is refused.
            usual = self._usual.of_source(self._inputs[index].topic)
        return [result.summaries for result in usual if result.is_confirmed]

    def _is_replacement(self, summary: Summary) -> bool:
        """Return whether an unusual effect is a result. A line of a log is none, and neither is unfinished work: an
        entry in a queue, or a row that has stayed in a state which all rows pass through."""
        target = summary.target
        if summary.is_log_line:
            return False
        if target not in self._roles.assignments:
            return target not in self._run.queues or bool(GIVING_UP.search(target.name))
        shown = summary.departures or summary.states
        values = [name if value == "true" else value for name, value in shown if value not in (NO_VALUE, "0")]
        if target.is_log or not shown:
            return bool(values) or not shown
        return any(GIVING_UP.search(value) or self._new_words.intersection(words_of(value)) for value in values)

    def _losses(self, index: int, missing: list[Summary], reported: set[Target]) -> Iterator[Difference]:
        reached = {summary.target for summary in self.effects[index]}
        for target, summary in {summary.target: summary for summary in missing}.items():
            varies = any(target in reached or not own.paths for own in self._withdrawn.get(target, ()))
            if target not in reported and not varies:
                text = f"lacks its effect '{summary}'" if target in reached else f"never reached {target.name}"
                yield Difference(LOSS, target, text, index)

    def _duplicates(self, index: int, reported: set[Target]) -> Iterator[Difference]:
        """Yield the effects that occur more often than for any input without faults. Of an effect that only faults
        produce, only equal copies count."""
        for summary, effects in self.effects[index].items():
            distinct = len({tuple(effect.items()) for effect in effects})
            usual, *others = self._usual.repetitions.get(summary, [distinct])
            if len(effects) > usual and not (others or summary.is_log_line or summary.target in reported):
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
    lacking = difference.target.name
    text = difference.text.replace(f"reached {lacking}", f"reached {_with_its_kind(lacking)}", 1)
    return difference._replace(text=f"reached {_with_its_kind(reached.name)}, but {text}")


def _with_its_kind(name: str) -> str:
    """A topic and a table often have the same name. Only the names of topics are single words."""
    return name if " " in name else f"the topic {name}"
