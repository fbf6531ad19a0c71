"""The judge learns from the runs without faults what a service does, and finds what differs in a run with faults.

An *input* is a record or a request that the test sends. An *effect* is a record, a row or a call that the service
produces, and its *target* is the topic, table or route that gets it. The *references* are three runs without faults:
a plain one, a retimed one with the same inputs at other times, and a thinned one that lacks a third of them.

1. The judge *learns* from the references. It splits each batch into its items (`batches.py`), labels each effect with
   the inputs that have caused it (`origins.py`), and chooses the checks of each target. What no check covers is
   reported as not checked.
2. It *assesses* each run with faults, which gives a list of differences. All effects of one input together are its
   *outcome* (`outcomes.py`). Effects that belong to no single input, such as totals, are compared by their final state.
3. It *decides* which differences fail the run, by the options, the approved file, and the roles of the targets.
4. The caller repeats a failed run without its faults. If that *control run* differs too, the references have agreed
   only by chance, and the judge is *corrected*: it no longer compares what has differed.

Invariant: the judge reads only observations. It knows nothing of the service's language, or of how the service was run.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import filterfalse
from typing import Final

from odradek.sim.testing.judging.batches import Batches
from odradek.sim.testing.judging.details import Details
from odradek.sim.testing.judging.fields import Fields, field_label, grouped
from odradek.sim.testing.judging.model import (
    ALL_INPUTS,
    Assessment,
    Demands,
    Difference,
    Input,
    Judged,
    Kind,
    Observation,
    Outcome,
    References,
    Role,
    Target,
)
from odradek.sim.testing.judging.order import wrong_orders
from odradek.sim.testing.judging.origins import Origins
from odradek.sim.testing.judging.outcomes import RunOutcomes
from odradek.sim.testing.judging.per_input import PerInput, uncovered
from odradek.sim.testing.judging.per_key import PerKey, learn_per_key
from odradek.sim.testing.judging.races import derived_fields
from odradek.sim.testing.judging.summaries import Summary
from odradek.sim.testing.judging.usual import Usual
from odradek.sim.testing.judging.values import Values
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, NEW_OUTCOME, WRONG_ORDER, WRONG_STATE, noun_of

OTHER_NUMBERS: Final = "other numbers of the "
"""The beginning of the outcome of a run in which too many inputs get what timing decides, such as a seat."""
WRONG_TOTAL: Final = "wrong total in "
"""The beginning of the outcome of a run in which a number counts an input twice."""
NO_DEMANDS: Final = Demands()


class Judge:
    """The checks for one service and one list of inputs. `demands` has the user's options and the approved file.
    `abandoned` is a further run without faults, in which clients stop after some of the steps of their journeys."""

    def __init__(
        self,
        inputs: Sequence[Input],
        references: References,
        demands: Demands = NO_DEMANDS,
        abandoned: Observation | None = None,
    ) -> None:
        self.demands = demands
        self.batches = Batches(Origins(inputs, demands.roles, references))
        origins = self.batches.origins
        self.roles = origins.roles
        self.usual = Usual(origins, abandoned and self.batches.split(abandoned), demands.redact)
        self.unseen = references.plain.unseen
        """The stores and files that the service writes and no check can read."""
        self.per_input = dict(origins.checks)
        """The checks of the number and the values of each input's effects."""
        self.per_key: dict[Target, PerKey] = {}
        """The checks of the final state of each key."""
        self.by_outcome: list[Target] = []
        """The targets that are checked only as a part of outcomes, such as two topics between which chance decides."""
        self.unchecked: list[Target] = []
        """The targets with effects that no check covers."""
        self.flaws: dict[tuple[str, Target], str] = {}
        """The descriptions of the wrong orders and the races that occur without any fault, by rule and target."""
        self._also_usual: set[Outcome] = set()
        """The outcomes that a control run has had, but no reference."""

        # `command/accusations.py` sets these two between runs, and the next run reads them.
        self.late: dict[Target, tuple[float, int]] = {}
        """The targets that have got such late effects, each with the longest wait in seconds and its seed."""
        self.failed: dict[Target, str] = {}
        """The first failure of each target. Such a target fails no further run, so that the others get a verdict."""

        self.usual_counts = self.usual.counts
        self.gaps: set[Outcome] = set()
        """For each output that is not checked, the line with which the approved file accepts that."""
        self._learn_final_states()
        self._find_flaws()
        outputs = [state for target, state in self.per_key.items() if self.has_role(target, Role.OUTPUT)]
        self.details = Details(self.usual, outputs, demands)
        self._values = Values(self.usual, outputs)

    # Learning --------------------------------------------------------------------------------------------------------

    def _learn_final_states(self) -> None:
        """Choose a check for what `per_input` leaves over in each target."""
        for target in self.roles.compared:
            state = learn_per_key(target, self.usual.origins)
            has_rest = bool(self.usual.origins.uncovered(target, self.usual.references.plain))
            # Keys without a value to compare show no more than outcomes do, and they may have agreed by chance.
            if has_rest and target in self.usual.followed and not (state and state.trends):
                self.by_outcome.append(target)
            elif state is not None:
                self.per_key[target] = state
                if has_rest and self.has_role(target, Role.OUTPUT):
                    self.usual.reliable.add(self._of_all_inputs(Summary(target)))
            elif has_rest:
                self.unchecked.append(target)
                if self.has_role(target, Role.OUTPUT):
                    self.gaps.add(self._of_all_inputs(Summary(target), "not checked"))

    def _find_flaws(self) -> None:
        for run in self.usual.references:
            for difference in self._wrong_orders(run):
                self.flaws.setdefault((WRONG_ORDER, difference.target), difference.text)
        plain, retimed, _ = self.usual.references
        # If inputs wait for their batch to fill, the two runs may have processed different ones.
        if not (plain.uncommitted or retimed.uncommitted):
            for target in self.roles.targets(Role.OUTPUT):
                for race in filter(None, derived_fields(target, self.usual).values()):
                    self.flaws.setdefault((WRONG_STATE, target), race)

    def has_role(self, target: Target, role: Role) -> bool:
        """Return whether a target has this role in the runs without faults."""
        return target in self.roles.assignments and self.roles.assignments[target].role is role

    @property
    def undecided(self) -> list[str]:
        """The names of the outcomes and fields that timing decides, and whose numbers vary too."""
        decisions = self._values.decisions
        varying = {own for own in decisions if self._of_all_inputs(OTHER_NUMBERS + own.name) in self._also_usual}
        return [own.name for own, counts in decisions.items() if counts is None or own in varying]

    @property
    def checked(self) -> list[Target]:
        """The targets in which a loss would be noticed."""
        return list(dict.fromkeys([*self.per_input, *self.per_key, *self.by_outcome]))

    @property
    def checked_outputs(self) -> list[Target]:
        return [target for target in self.roles.targets(Role.OUTPUT) if target in self.checked]

    @property
    def late_s(self) -> float:
        """How much longer than the service's timeouts each run waits for a missing effect."""
        return max((seconds for seconds, _ in self.late.values()), default=0)

    @property
    def vanished(self) -> list[Outcome]:
        """The outcomes that the file calls usual, and that no run without faults has had."""
        approvals = self.demands.approvals
        outputs = {self._of_all_inputs(Summary(target)) for target in self.roles.targets(Role.OUTPUT)}
        return sorted(approvals.usual - self.usual_counts.keys() - outputs) if approvals else []

    @property
    def unapproved(self) -> list[Outcome]:
        """The outcomes of the runs without faults that the file lacks. A refused request without effects needs none."""
        approvals = self.demands.approvals
        notable = {self.usual.outcome(own) for own in self.usual.alternatives if own.is_confirmed or own.summaries}
        notable |= self.gaps if self.demands.lists_outcomes else set()
        return sorted(notable - approvals.usual - approvals.allowed) if approvals else []

    # Assessing a run -------------------------------------------------------------------------------------------------

    def differences(self, observation: Observation) -> list[Difference]:
        """Return the differences between a run and the references."""
        return self.assess(observation).differences

    def assess(self, observation: Observation, has_unjudged_input: bool = False) -> Assessment:
        """Compare a run with the references. It `has_unjudged_input` if a fault has added a record that cannot be
        parsed. Any effect without a known input may stem from that record, so only single inputs are then compared."""
        run = self.usual.origins.labelled(self.batches.split(observation))
        allowed = self.demands.approvals.allowed if self.demands.approvals else ()
        outcomes = RunOutcomes(self.usual, run, allowed)
        # From here on, `written` has the inputs that must have all their effects, whatever their response was.
        sent = run.written | run.unconfirmed
        run = run._replace(written={index: sent[index] for index in sent if outcomes.is_finished(index)})
        assessment = Assessment([], {}, Counter(), set(), outcomes.roles)
        self._assess_each_input(run, outcomes, assessment)
        if not has_unjudged_input:
            self._assess_all_inputs(run, outcomes, assessment)
            self._assess_final_states(run, outcomes, assessment)
            assessment.differences.extend(self._wrong_orders(run))
        self.details.assess_effects(outcomes.effects, assessment)
        differences = filterfalse(self._is_harmless_duplicate, assessment.differences)
        return assessment._replace(differences=list(map(self._with_wrong_total, differences)))

    def _assess_each_input(self, run: Observation, outcomes: RunOutcomes, assessment: Assessment) -> None:
        """Add the outcome and the differences of each input, and count the targets in which it was compared."""
        for check, effects in self._checks_of(run, Role.BOOKKEEPING):  # Bookkeeping is no part of an outcome.
            assessment.differences.extend(check.differences(effects, run))
        checks = self._checks_of(run, Role.OUTPUT, Role.DEAD_LETTERS)
        found = grouped((own.input, own) for check, effects in checks for own in check.differences(effects, run))
        for index, of_input in self._values.with_responses(run, outcomes.effects).items():
            judged, differences = outcomes.judge(index, found.get(index, []))
            # An input is not compared if what it lacks varies without faults too. The approved file must allow that.
            if index in outcomes.excused and self.demands.lists_outcomes:
                judged = judged._replace(kind=Kind.NEW)
            judged = self._with_approval(judged)
            # If a response was lost, the effects given to its request may be those of another one.
            changed = dict(self._values.changed(None if index in outcomes.adopters else index, of_input))
            if changed and (with_changes := outcomes.with_changes(index, judged, changed)):
                judged = self._with_approval(with_changes)
            if judged.kind is Kind.NEW or (judged.kind is Kind.DEAD_LETTER and self.demands.lists_outcomes):
                differences.append(outcomes.novelty(index, judged, changed))
            assessment.outcomes[index] = judged
            for own in differences:
                assessment.differences.append(own._replace(judged=judged) if is_provisional(own) else own)
            if judged.kind is not Kind.DEAD_LETTER:
                for target in outcomes.compared_targets(index):
                    assessment.compared[target] += 1

    def _assess_all_inputs(self, run: Observation, outcomes: RunOutcomes, assessment: Assessment) -> None:
        """Add the duplicates and the new outcomes that belong to no single input."""

        def add_outcome(target: Target, effect: Summary | str, text: str) -> None:
            new = Judged(self._of_all_inputs(effect), Kind.NEW, is_confirmed=True)
            judged = self._with_approval(new)
            if judged.kind is Kind.NEW:
                assessment.differences.append(Difference(NEW_OUTCOME, target, text, judged=judged))

        for target in dict.fromkeys(target for group in outcomes.orphans for target, _ in group):
            text = f"{target.name} has a further effect, whose id belongs to no input"
            assessment.differences.append(Difference(DUPLICATE, target, text))
        explained = {summary.target for effects in outcomes.effects.values() for summary in effects}
        for target, (role, _) in assessment.roles.items():
            if role is Role.OUTPUT and target not in explained and target not in self.usual.targets:
                add_outcome(target, Summary(target), f"{target.name} gets effects that name no input")
        for target, state in self.per_key.items():
            constants = self._values.of_keys.get(target)
            if constants and (paths := constants.changed_in(state.effects_in(run))):
                text = f"{target.name} has another {field_label(min(paths))}"
                add_outcome(target, Summary(target).with_changes(paths), text)
        by_input = self._values.with_responses(run, outcomes.effects)
        for decision, text in self._values.exceeded(assessment.outcomes, by_input):
            if decision.name not in self.undecided:
                add_outcome(decision.summary.target, OTHER_NUMBERS + decision.name, text)

    def _assess_final_states(self, run: Observation, outcomes: RunOutcomes, assessment: Assessment) -> None:
        """Compare the final state of each key that only inputs with their usual effects have changed."""
        plain, retimed, _ = self.usual.references
        # Uncommitted inputs may wait for their batch to fill, so the state is not final. But if two references have
        # reached one state with different inputs uncommitted, that state does not depend on commits.
        is_waiting = run.uncommitted and plain.uncommitted == retimed.uncommitted
        if is_waiting or not plain.written.keys() <= assessment.outcomes.keys():
            return
        given_up = {index for index, own in assessment.outcomes.items() if own.kind in (Kind.DEAD_LETTER, Kind.LOSS)}
        unusual = sorted(given_up | outcomes.replaced | (assessment.outcomes.keys() - run.written.keys()))
        inputs = self.usual.inputs
        for target, state in self.per_key.items():
            certain = state.without_keys_of([inputs[index] for index in unusual], inputs)
            assessment.differences.extend(certain.differences(run))
            assessment.compared[target] += len(certain.expected)
            for total in self.details.totals:
                if unusual and total.state.target == target and total.path in state.trends:
                    self.details.assess_total(total, run, unusual, assessment, self._may_count_twice(target))

    def _wrong_orders(self, run: Observation) -> Iterator[Difference]:
        # A request without a response may still be in progress when the next one is sent.
        confirmed = {index: record for index, record in enumerate(self.usual.inputs) if index not in run.unconfirmed}
        for check, effects in self._checks_of(run, Role.OUTPUT):
            yield from wrong_orders(check, effects, confirmed)

    def _checks_of(self, run: Observation, *roles: Role) -> Iterator[tuple[PerInput, list[Fields]]]:
        """Yield the checks of the targets with these roles, each with the effects that no earlier check covers."""
        for target, checks in self.per_input.items():
            if self.roles.assignments[target].role in roles:
                for position, check in enumerate(checks):
                    yield check, uncovered(run.effects.get(target, []), checks[:position])

    def _of_all_inputs(self, *effects: Summary | str) -> Outcome:
        return Outcome.of(ALL_INPUTS, "", map(self.usual.text, effects))

    def _with_wrong_total(self, difference: Difference) -> Difference:
        """Give a total that counts an input twice an outcome, so that the approved file can allow it."""
        if not difference.inflates_total or self.demands.exactly_once:  # That option accepts no approval.
            return difference
        judged = Judged(self._wrong_total(difference.target), Kind.NEW, is_confirmed=True)
        return difference._replace(judged=self._with_approval(judged))

    def _wrong_total(self, target: Target) -> Outcome:
        return self._of_all_inputs(WRONG_TOTAL + self.usual.text(Summary(target)))

    def _may_count_twice(self, target: Target) -> bool:
        approvals = self.demands.approvals
        is_allowed = approvals is not None and self._wrong_total(target) in approvals.allowed
        return is_allowed and not self.demands.exactly_once

    def _is_harmless_duplicate(self, difference: Difference) -> bool:
        is_idempotent = difference.target.allows_duplicates and not difference.inflates_total
        return difference.rule == DUPLICATE and (is_idempotent or self.has_role(difference.target, Role.BOOKKEEPING))

    def sentence(self, difference: Difference) -> str:
        """Return the text of a difference, with its input as the subject if it has one."""
        if difference.input is None:
            return difference.text
        subject = self.usual.inputs[difference.input]
        return f"the {noun_of(subject.topic)} {subject.text} {difference.text}"

    # Deciding what fails ---------------------------------------------------------------------------------------------

    def awaited(self, differences: list[Difference]) -> list[Difference]:
        """Return the differences that a run waits for, since later effects may remove them. They do not depend on the
        approved outcomes, so that a seed takes the same steps before and after `--approve`."""
        return [own for own in differences if is_provisional(own) and self._can_fail(own.target)]

    def forbids(self, judged: Judged) -> bool:
        """Return whether an outcome fails its run."""
        if judged.kind not in (Kind.LOSS, Kind.NEW, Kind.DEAD_LETTER) or judged.is_approved:
            return False
        if judged.kind is Kind.LOSS:
            return True
        if self.demands.lists_outcomes:
            return not self.demands.approves
        return self.demands.strict and judged.kind is Kind.NEW

    def fails(self, difference: Difference) -> bool:
        """Return whether a difference fails its run. The verdict only names the others."""
        if not self._can_fail(difference.target):
            return False
        if difference.inflates_total:
            is_accepted = self.demands.approves or self._may_count_twice(difference.target)
            return self.demands.exactly_once or not is_accepted
        if difference.judged is not None:
            return self.forbids(difference.judged)
        if difference.rule == DUPLICATE:
            return self.demands.exactly_once and not difference.target.allows_duplicates
        return self.demands.strict or difference.rule != WRONG_ORDER

    def _can_fail(self, target: Target) -> bool:
        return not (target in self.failed or self.has_role(target, Role.BOOKKEEPING))

    def _with_approval(self, judged: Judged) -> Judged:
        """Mark an outcome as approved if the file lists it. Without a file, one that a control run has had is usual."""
        demands = self.demands
        if demands.approvals is None:
            is_usual = judged.kind is Kind.NEW and judged.outcome in self._also_usual and not demands.approves
            return judged._replace(kind=Kind.USUAL) if is_usual else judged
        if demands.approvals.cover(judged, [self.usual.text(Summary(target)) for target in self.usual.cleaned]):
            return judged._replace(is_approved=True)
        return judged

    # Corrections after a control run ---------------------------------------------------------------------------------

    def withdraw(self, differences: list[Difference]) -> bool:
        """Stop comparing what has differed in a control run, and return whether there was any such thing. If values
        have differed, only their fields are no longer compared. If effects were missing, the whole target is not."""
        new = {own.judged.outcome for own in differences if own.judged and own.rule == NEW_OUTCOME} - self._also_usual
        self._also_usual |= new
        varying = [own for own in differences if may_be_chance(own) and own.rule != NEW_OUTCOME]
        for difference in varying:
            target = difference.target
            self.usual.withdrawn.setdefault(target, []).append(difference)
            self._stop_comparing(target, difference.paths)
            is_final_state = difference.input is None and self.has_role(target, Role.OUTPUT)
            if is_final_state and derived_fields(target, self.usual).keys() & difference.paths:
                self.flaws.setdefault((WRONG_STATE, target), f"{difference.text}: it depends on timing")
        return bool(varying or new)

    def note_cleaned(self, targets: Sequence[Target]) -> None:
        """Stop checking these tables, since the service removes their rows after a while."""
        self.usual.cleaned = list(dict.fromkeys([*self.usual.cleaned, *targets]))
        for target in targets:
            self._stop_comparing(target, ())

    def _stop_comparing(self, target: Target, paths: Sequence[str]) -> None:
        """Take these fields out of the checks of a target. Without `paths`, remove its checks."""
        if not paths:
            self.per_input.pop(target, None)
            self.by_outcome = [other for other in self.by_outcome if other != target]
        elif target in self.per_input:
            self.per_input[target] = [check.without_fields(paths) for check in self.per_input[target]]
        if (state := self.per_key.pop(target, None)) and paths and (rest := state.without_fields(paths)):
            self.per_key[target] = rest

    def inherit(self, earlier: Judge) -> None:
        """Take over the findings of the judge of an earlier round, which tested the service with fewer inputs."""
        for target, differences in earlier.usual.withdrawn.items():
            if target in self.roles.assignments:
                self.withdraw([found._replace(text=earlier.sentence(found), input=None) for found in differences])
        self.note_cleaned(earlier.usual.cleaned)
        self.details.sightings |= earlier.details.sightings
        self.gaps |= earlier.gaps
        self.flaws = earlier.flaws | self.flaws
        self.late = earlier.late | self.late
        self.usual_counts += earlier.usual_counts
        self.usual.reliable &= earlier.usual.reliable
        self._also_usual |= earlier._also_usual


def is_missing(difference: Difference) -> bool:
    """Return whether a difference shows that some work was not done."""
    return difference.rule in (LOSS, WRONG_STATE)


def is_provisional(difference: Difference) -> bool:
    """Return whether a difference is one that later effects of the service can still remove."""
    return is_missing(difference) or difference.rule == NEW_OUTCOME


def may_be_chance(difference: Difference) -> bool:
    """Return whether a difference would be a false accusation if the references had agreed only by chance. A wrong
    order and an effect too many are wrong with and without faults."""
    return is_provisional(difference) or bool(difference.paths)


def first_of_each_sort(differences: list[Difference]) -> list[Difference]:
    """Return the first difference for each rule, target, set of fields and outcome."""
    sorts = grouped((difference._replace(text="", input=None), difference) for difference in differences)
    return [alike[0] for alike in sorts.values()]
