"""The judge learns from the runs without faults what a service does, and finds what differs in a run with faults.

An *input* is a record that the test writes for the service. An *effect* is a record, a row or an HTTP call that the
service produces, and its *target* is the topic, table or route that gets it. The *references* are three runs without
faults: a plain one, a retimed one with the same inputs at other times, and a thinned one that lacks a third of them.

The judge attributes effects to inputs (`origins.py`), and judges all effects of an input together as its *outcome*
(`outcomes.py`). In each target it also compares their number and their values (`per_input.py`, `values.py`). Of effects
that belong to no single input it compares the final state for each key (`per_key.py`). What none of these covers is
reported as not checked. The role of the target (`roles.py`) decides what a difference means. Two rules need no faults:
`order.py` and `races.py`. An approved file also holds the service to the *details* of its outcomes (`details.py`).

Invariant: the judge reads only observations. It knows nothing of the service's language, or of how the service was run.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from odradek.sim.testing.judging.details import Details
from odradek.sim.testing.judging.fields import Fields, field_label
from odradek.sim.testing.judging.model import (
    RELEASE_0_7,
    RELEASE_0_8,
    RELEASE_0_9,
    Assessment,
    Demands,
    Difference,
    Input,
    Judged,
    Kind,
    Observation,
    Outcome,
    References,
    Release,
    Role,
    Target,
)
from odradek.sim.testing.judging.order import wrong_orders
from odradek.sim.testing.judging.origins import ORIGIN, Origins
from odradek.sim.testing.judging.outcomes import RunOutcomes
from odradek.sim.testing.judging.per_input import PerInput, learn_per_input, unique_fields
from odradek.sim.testing.judging.per_key import PerKey, Trend, learn_per_key
from odradek.sim.testing.judging.races import derived_fields
from odradek.sim.testing.judging.roles import Roles, is_log_line
from odradek.sim.testing.judging.summaries import Summary, label_of, masked_label
from odradek.sim.testing.judging.totals import NUMERIC_TRENDS, Total
from odradek.sim.testing.judging.usual import Effects, Usual
from odradek.sim.testing.judging.values import Constants, Values
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, NEW_OUTCOME, WRONG_ORDER, WRONG_STATE

ALL_INPUTS: Final = "all inputs together"
"""The `Outcome.source` of effects that belong to no single input, such as totals."""
NOT_CHECKED: Final = "not checked"
"""This stands beside an output that no check covers, in the outcome by which the approved file accepts that."""
NO_DEMANDS: Final = Demands()
ID_FIELDS_MAX: Final = 8
"""A target may hold several sorts of effects, each with the id in another field. This many are attributed."""


class Judge:
    """A judge holds the checks for one service and one list of inputs. `abandoned` is a further run without faults, in
    which journeys end early."""

    def __init__(
        self,
        inputs: Sequence[Input],
        references: References,
        demands: Demands = NO_DEMANDS,
        abandoned: Observation | None = None,
    ) -> None:
        self.demands = demands
        self.roles = Roles(demands.roles, inputs, references.plain)
        self.per_input: dict[Target, list[PerInput]] = {}
        self.per_key: dict[Target, PerKey] = {}
        """The checks of the effects that `per_input` leaves over."""
        self.running_totals: dict[Target, PerKey] = {}
        """The checks of running totals in topics and routes that `per_input` covers. An example is a record that has
        the id of an order, and also the sum of all orders of its customer so far."""
        self.unchecked: list[Target] = []
        """The targets with effects that no check covers."""
        self.flaws: dict[tuple[str, Target], str] = {}
        """The description of what is wrong without any fault, by rule and target."""
        self.withdrawn: dict[Target, list[Difference]] = {}
        """What a further run without faults has shown to vary by itself, so that it is no longer compared."""
        self.cleaned: list[Target] = []
        """The tables from which a further run without faults has removed its old rows, so that they are not checked."""
        self.control_s = 0.0
        """If the next run repeats an accused one without its faults: how long the accused run has lasted."""
        self.failed: dict[Target, str] = {}
        """The first failure of each target that has one. It fails no further run, so that the others get a verdict."""
        self.late: dict[Target, tuple[float, int]] = {}
        """The targets that have got late effects, each with the longest wait in seconds and its seed."""
        self.waits_an_hour = False
        """Whether the next run checks an accusation, and so waits for late effects as long as any run does."""
        self._also_usual: set[Outcome] = set()
        """The outcomes that no reference has had, but a further run without faults."""
        self._derived: dict[Target, dict[str, str]] = {}
        """For each table, the result of `races.derived_fields`."""
        self._lists_gaps = demands.lists_outcomes and not demands.is_file_older_than(RELEASE_0_8)
        """Whether an output or an input that was not compared needs a line in the approved file."""
        self._inputs = inputs
        self.unseen = references.plain.unseen
        """What the service writes and no check can read, each with the reason."""
        self._plain = references.plain
        self._ignores_commits = references.plain.uncommitted != references.retimed.uncommitted
        """True if two references ended with different inputs uncommitted. A final state on which they agree all the
        same includes uncommitted inputs, so it can be compared even while the group has a lag."""
        self._unique = unique_fields(inputs)
        for target in references.plain.effects:
            if not self.has_role(target, Role.IGNORED):
                self._learn(target, references)
        self._origins = Origins(inputs, self._unique, self.per_input, self.roles, references)
        labelled = References(*map(self._origins.labelled, references))
        self._learn_through_origins(labelled)
        self._learn_outcomes(labelled, abandoned and self._origins.labelled(abandoned))
        self._learn_details(labelled)
        self._learn_values(labelled)
        self._find_flaws(labelled)

    def _learn_outcomes(self, labelled: References, abandoned: Observation | None) -> None:
        self._usual = Usual(
            self._inputs, labelled, abandoned, self._origins, self.per_input, self.roles, self.demands.redact
        )
        # Without a total, keys show no more than outcomes do, and they may have agreed in the references by chance.
        without_totals = [*self.unchecked, *(target for target, state in self.per_key.items() if not state.trends)]
        self.by_outcome = [target for target in without_totals if target in self._usual.followed]
        """The targets that only the outcomes check, such as two topics between which chance decides."""
        self.unchecked = [target for target in self.unchecked if target not in self.by_outcome]
        self.per_key = {target: state for target, state in self.per_key.items() if target not in self.by_outcome}
        self.usual_counts = Counter(self._usual.counts)
        """How often each outcome has occurred without faults, also in an earlier round."""
        outputs = {target: self._of_all_inputs(target) for target in self.roles.targets(Role.OUTPUT)}
        self._outputs = set(outputs.values())
        self.reliable = self._usual.reliable | {outputs[target] for target in self.per_key if target in outputs}
        """The outcomes that `--approve` writes as usual."""
        unchecked = (outputs[target] for target in self.unchecked if target in outputs)
        self.gaps = {Outcome.of(ALL_INPUTS, "", [*outcome.effects, NOT_CHECKED]) for outcome in unchecked}
        """The outcomes that stand for the outputs which no check covers."""

    def _learn_details(self, labelled: References) -> None:
        totals = []
        for state in (*self.per_key.values(), *self.running_totals.values()):
            effects = [self._effects_for(state, run) for run in labelled]
            for path, trend in state.trends.items():
                if trend in NUMERIC_TRENDS and self.has_role(state.target, Role.OUTPUT):
                    name = f"{field_label(path)} in {self._label_of(state.target)}"
                    totals.append(Total(name, state, path, self._inputs, effects, self._usual.outcomes))
        self.details = Details(self._inputs, self._usual, totals, labelled, self.demands)

    def _learn_values(self, labelled: References) -> None:
        compared = {target: {path for own in checks for path in own.paths} for target, checks in self.per_input.items()}
        for target, state in self.running_totals.items():
            compared[target].update(state.trends)
        self._values = Values(self._usual, labelled, compared)
        self._constants = {
            target: Constants.of([effect for run in labelled for effect in self._rest(target, run)])
            for target in self.per_key
        }
        """The constants of the effects that belong to no single input."""

    @property
    def undecided(self) -> list[str]:
        """The outcomes and the fields that timing decides, and whose numbers cannot be compared either."""
        decisions = self._values.decisions
        return [
            own.name for own in decisions if own.counts is None or self._in_other_numbers(own.name) in self._also_usual
        ]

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
        return sorted(approvals.usual - self.usual_counts.keys() - self._outputs) if approvals else []

    @property
    def unapproved(self) -> list[Outcome]:
        """The outcomes of the runs without faults that the file lacks. A refused request without effects needs none."""
        approvals = self.demands.approvals
        notable = self._usual.notable | (self.gaps if self._lists_gaps else set())
        return sorted(notable - approvals.usual - approvals.allowed) if approvals else []

    def differences(self, observation: Observation) -> list[Difference]:
        """Return all in which a run departs from the references."""
        return self.assess(observation).differences

    def assess(self, observation: Observation, has_unjudged_input: bool = False) -> Assessment:
        """Judge a run. After an input that the references lack, only the effects of the other inputs are compared."""
        run = self._origins.labelled(observation)
        allowed = self.demands.approvals.allowed if self.demands.approvals else ()
        outcomes = RunOutcomes(self._inputs, self._usual, self.roles, run, self.withdrawn, self.cleaned, allowed)
        surplus = outcomes.adopt(self._origins.orphans(run, self._usual.followed))
        outcomes.restore_cleaned()
        sent = run.written | run.unconfirmed
        run = run._replace(written={index: sent[index] for index in sent if outcomes.is_finished(index)})
        roles = {target: self.roles.of(target, run) for target in run.effects if target not in self.roles.assignments}
        assessment = Assessment([], {}, Counter(), roles=roles)
        effects = self._values.with_responses(run, outcomes.effects)
        self._assess_inputs(run, outcomes, effects, assessment)
        sightings = self.details.of_effects(outcomes.effects)
        if not has_unjudged_input:
            for target in dict.fromkeys(target for orphans in surplus for target, _ in orphans):
                text = f"{target.name} has a further effect, whose id belongs to no input"
                assessment.differences.append(Difference(DUPLICATE, target, text))
            for target, outcome, text, since in self._novelties(run, outcomes, effects, assessment):
                judged = self._with_approval(
                    Judged(outcome, Kind.NEW, True), max([since, *run.fault_releases.values()])
                )
                if judged.kind is Kind.NEW:
                    assessment.differences.append(Difference(NEW_OUTCOME, target, text, judged=judged))
            if self._has_final_states(run, assessment):
                unusual = self._unusual_inputs(run, outcomes, assessment)
                self._assess_final_states(run, unusual, assessment)
                sightings |= self.details.of_totals(self._effects_of_totals(run), run, unusual, assessment)
            assessment.differences.extend(self._wrong_orders(run))
        assessment.differences.extend(self.details.differences(sightings))
        differences = list(filter(self._is_notable, assessment.differences))
        return assessment._replace(differences=differences, sightings=frozenset(sightings))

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
            return not (self.demands.approves or judged.is_spared)
        return self.demands.strict and judged.kind is Kind.NEW

    def fails(self, difference: Difference) -> bool:
        """Return whether a difference fails its run. The verdict only names the others."""
        if not self._can_fail(difference.target):
            return False
        if difference.judged is not None:
            return self.forbids(difference.judged)
        if difference.rule == DUPLICATE:
            is_forbidden = self.demands.exactly_once and not difference.target.allows_duplicates
            is_forbidden &= self.demands.strict or not self.demands.is_file_older_than(difference.since)
            return is_forbidden or (self.demands.strict and difference.inflates_total)
        return self.demands.strict or difference.rule != WRONG_ORDER

    def sentence(self, difference: Difference) -> str:
        """Return the text of a difference, with its input as the subject if it has one."""
        if difference.input is None:
            return difference.text
        subject = self._inputs[difference.input]
        return f"the {'request' if subject.url else 'record'} {subject.text} {difference.text}"

    def withdraw(self, differences: list[Difference]) -> bool:
        """Stop comparing what has differed in a further run without faults, and return whether there was any such
        thing. If values have differed, that concerns their fields. If effects were missing, it concerns the target."""
        new = {own.judged.outcome for own in differences if own.judged and own.rule == NEW_OUTCOME} - self._also_usual
        self._also_usual |= new
        varying = [own for own in differences if may_be_chance(own) and own.rule != NEW_OUTCOME]
        for difference in varying:
            target = difference.target
            self.withdrawn.setdefault(target, []).append(difference)
            if self._derived.get(target, {}).keys() & difference.paths and difference.input is None:
                self.flaws.setdefault((WRONG_STATE, target), f"{difference.text}: it depends on timing")
            if not difference.paths:
                self.per_input.pop(target, None)
                self.by_outcome = [other for other in self.by_outcome if other != target]
            elif target in self.per_input:
                self.per_input[target] = [check.without_fields(difference.paths) for check in self.per_input[target]]
            for states in (self.per_key, self.running_totals):
                state = states.pop(target, None)
                if state is not None and difference.paths and (rest := state.without_fields(difference.paths)):
                    states[target] = rest
        return bool(varying or new)

    def note_cleaned(self, targets: Sequence[Target]) -> None:
        """Stop checking these tables, since the service removes their rows after a while."""
        self.cleaned = list(dict.fromkeys([*self.cleaned, *targets]))
        self.by_outcome = [target for target in self.by_outcome if target not in targets]
        for target in targets:
            self.per_input.pop(target, None)
            self.per_key.pop(target, None)

    def inherit(self, earlier: "Judge") -> None:
        """Take over what a judge of the same service has found with other inputs."""
        for target, differences in earlier.withdrawn.items():
            if target in self.roles.assignments:
                self.withdraw([found._replace(text=earlier.sentence(found), input=None) for found in differences])
        self.note_cleaned(earlier.cleaned)
        self.details.sightings |= earlier.details.sightings
        self.gaps |= earlier.gaps
        self.flaws = earlier.flaws | self.flaws
        self.late = earlier.late | self.late
        self.usual_counts += earlier.usual_counts
        self.reliable &= earlier.reliable
        self._also_usual |= earlier._also_usual

    def has_role(self, target: Target, role: Role) -> bool:
        """Return whether a target has this role in the runs without faults."""
        return target in self.roles.assignments and self.roles.assignments[target].role is role

    def _can_fail(self, target: Target) -> bool:
        return not (target in self.failed or self.has_role(target, Role.BOOKKEEPING))

    def _is_notable(self, difference: Difference) -> bool:
        if difference.rule != DUPLICATE:
            return True
        is_harmless = difference.target.allows_duplicates and not difference.inflates_total
        return not (is_harmless or self.has_role(difference.target, Role.BOOKKEEPING))

    def _find_flaws(self, references: References) -> None:
        for observation in references:
            for difference in self._wrong_orders(observation):
                self.flaws.setdefault((WRONG_ORDER, difference.target), difference.text)
        for target in self.roles.targets(Role.OUTPUT):
            retimed = references.retimed.effects.get(target, [])
            self._derived[target] = derived_fields(target, self._plain.effects[target], retimed, self._inputs)
            # If inputs wait for their batch to fill, the two runs may have processed different ones.
            if not (self._plain.uncommitted or references.retimed.uncommitted):
                for race in filter(None, self._derived[target].values()):
                    self.flaws.setdefault((WRONG_STATE, target), race)

    def _wrong_orders(self, observation: Observation) -> Iterator[Difference]:
        for target in self.roles.targets(Role.OUTPUT):
            effects = observation.effects.get(target, [])
            for check in self.per_input.get(target, ()):
                # A request without a response may still be in progress when the next one is sent.
                confirmed = {value: index for value, index in check.ids.items() if index not in observation.unconfirmed}
                yield from wrong_orders(check._replace(ids=confirmed), effects, self._inputs)
                effects = check.unattributed(effects)

    def _learn(self, target: Target, references: References) -> None:
        effects = rest = [observation.effects.get(target, []) for observation in references]
        for _ in range(ID_FIELDS_MAX):
            if (check := learn_per_input(target, rest, references, self._unique)) is None:
                break
            self._add_check(check)
            rest = list(map(check.unattributed, rest))
        if (state := learn_per_key(target, rest, self._inputs)) is not None:
            self.per_key[target] = state
        elif rest[0]:
            self.unchecked.append(target)
        elif target.is_log and target in self.per_input:
            self._learn_running_totals(target, effects)

    def _add_check(self, check: PerInput) -> None:
        """The content of a dead letter depends on the error, which a fault can change, so it is not compared."""
        left_out = check.paths if self.has_role(check.target, Role.DEAD_LETTERS) else [ORIGIN.path]
        self.per_input.setdefault(check.target, []).append(check.without_fields(left_out))

    def _learn_through_origins(self, labelled: References) -> None:
        """Check those targets for each input whose remaining effects all have an id that was made for one."""
        for target in (*self.per_key, *self.unchecked):
            rest = [self._rest(target, run) for run in labelled]
            if not all(ORIGIN.path in effect for effects in rest for effect in effects):
                continue
            if (check := learn_per_input(target, rest, labelled, [(ORIGIN, self._origins.ids)])) is not None:
                self._add_check(check)
                self.per_key.pop(target, None)
                self.unchecked = [other for other in self.unchecked if other != target]
                if target.is_log:
                    self._learn_running_totals(target, [run.effects.get(target, []) for run in labelled])

    def _rest(self, target: Target, run: Observation) -> list[Fields]:
        """Return the effects that `per_input` does not cover."""
        effects = run.effects.get(target, [])
        for check in self.per_input.get(target, ()):
            effects = check.unattributed(effects)
        return effects

    def _learn_running_totals(self, target: Target, effects: list[list[Fields]]) -> None:
        own = {path for check in self.per_input[target] for path in (check.selector.path, *check.paths)}
        # A field that differs in most effects is an id. It is removed, or else it would be taken for the total's key.
        ids = {path for path in own if 2 * len({effect.get(path) for effect in effects[0]}) > len(effects[0])}
        without_ids = [[{path: row[path] for path in row if path not in ids} for row in run] for run in effects]
        if (state := learn_per_key(target, without_ids, self._inputs)) is not None and state.key_paths:
            monotonic = [path for path, trend in state.trends.items() if trend in (Trend.RISES, Trend.FALLS)]
            if totals := {path: state.trends[path] for path in monotonic if path not in own}:
                self.running_totals[target] = state._replace(trends=totals, is_counted=False)

    def _of_all_inputs(self, target: Target, changed: Iterable[str] = ()) -> Outcome:
        return Outcome(
            ALL_INPUTS, "", (masked_label(str(Summary(target, ()).with_changes(changed)), self.demands.redact),)
        )

    def _in_other_numbers(self, name: str) -> Outcome:
        return Outcome(ALL_INPUTS, "", (masked_label(f"other numbers of the {name}", self.demands.redact),))

    def _label_of(self, target: Target) -> str:
        return masked_label(label_of(target.name), self.demands.redact)

    def _with_approval(self, judged: Judged, since: Release) -> Judged:
        """Look an outcome up in the file or, without one, among those of further runs without faults. `since` is the
        first release whose faults and checks show it. An older file spares nothing that `--strict` alone forbids."""
        demands = self.demands
        if demands.approvals is not None:
            if demands.approvals.cover(judged, list(map(self._label_of, self.cleaned))):
                return judged._replace(is_approved=True)
            is_harmless = judged.kind is Kind.DEAD_LETTER or (judged.kind is Kind.NEW and not demands.strict)
            return judged._replace(is_spared=is_harmless and demands.is_file_older_than(since))
        is_usual = judged.kind is Kind.NEW and judged.outcome in self._also_usual and not self.demands.approves
        return judged._replace(kind=Kind.USUAL) if is_usual else judged

    def _assess_inputs(
        self, run: Observation, outcomes: RunOutcomes, by_input: dict[int, Effects], assessment: Assessment
    ) -> None:
        """Add the outcome and the differences of each input to an assessment."""
        found: dict[int | None, list[Difference]] = {}
        for target, checks in self.per_input.items():
            effects = run.effects.get(target, [])
            for check in checks:
                for difference in check.differences(effects, run):
                    if self.has_role(target, Role.BOOKKEEPING):
                        assessment.differences.append(difference)
                    else:
                        found.setdefault(difference.input, []).append(difference)
                effects = check.unattributed(effects)
        for index in outcomes.effects:
            judged, differences = outcomes.judge(index, found.get(index, []))
            since = run.fault_releases.get(index, RELEASE_0_7)
            if index in outcomes.excused and self._lists_gaps:
                judged = judged._replace(kind=Kind.NEW)
            if outcomes.is_refused_in_body(index):
                since = max(since, RELEASE_0_8)
            judged = self._with_approval(judged, since)
            changed = self._values.changed(None if index in outcomes.adopters else index, by_input[index])
            changed = {own: paths for own, paths in changed.items() if not self.has_role(own.target, Role.DEAD_LETTERS)}
            if changed and index in run.written and judged.kind not in (Kind.LOSS, Kind.UNCOMPARED):
                since = since if self.forbids(judged) else RELEASE_0_9
                if (with_changes := outcomes.with_changes(index, judged, changed)) != judged:
                    judged = self._with_approval(with_changes, since)
            if judged.kind is Kind.NEW or (judged.kind is Kind.DEAD_LETTER and self.demands.lists_outcomes):
                differences.append(outcomes.novelty(index, judged, changed))
            assessment.outcomes[index] = judged
            assessment.differences.extend(
                own._replace(judged=judged) if is_provisional(own) else own for own in differences
            )
            if judged.kind is not Kind.DEAD_LETTER:
                for target in outcomes.compared_targets(index):
                    assessment.compared[target] += 1

    def _novelties(
        self, run: Observation, outcomes: RunOutcomes, by_input: dict[int, Effects], assessment: Assessment
    ) -> Iterator[tuple[Target, Outcome, str, Release]]:
        """Yield the new outcomes of all inputs together, each with its target, its description, and the first release
        whose checks show it."""
        for target in outcomes.unexplained_targets():
            since = RELEASE_0_9 if all(is_log_line(target, effect) for effect in run.effects[target]) else RELEASE_0_7
            yield target, self._of_all_inputs(target), f"{target.name} gets effects that name no input", since
        for target in filter(self.per_key.__contains__, self.roles.targets(Role.OUTPUT)):
            if changed := self._constants[target].changed_in(self._rest(target, run)):
                text = f"{target.name} has another {field_label(min(changed))}"
                yield target, self._of_all_inputs(target, changed), text, RELEASE_0_9
        usual = {index: judged for index, judged in assessment.outcomes.items() if judged.kind is Kind.USUAL}
        for decision, text in self._values.exceeded(by_input, usual, len(assessment.outcomes) - len(usual)):
            if decision.name not in self.undecided:
                yield decision.summary.target, self._in_other_numbers(decision.name), text, RELEASE_0_9

    def _has_final_states(self, run: Observation, assessment: Assessment) -> bool:
        # A final state rightly lacks the inputs that wait, uncommitted, for their batch to fill.
        is_final = self._ignores_commits or not run.uncommitted
        return is_final and self._plain.written.keys() <= assessment.outcomes.keys()

    def _unusual_inputs(self, run: Observation, outcomes: RunOutcomes, assessment: Assessment) -> dict[int, Judged]:
        """Return the inputs that a final state may rightly lack."""
        return {
            index: judged
            for index, judged in assessment.outcomes.items()
            if judged.kind in (Kind.DEAD_LETTER, Kind.LOSS) or index in outcomes.replaced or index not in run.written
        }

    def _effects_for(self, state: PerKey, run: Observation) -> list[Fields]:
        is_running_total = state.target in self.running_totals
        return run.effects.get(state.target, []) if is_running_total else self._rest(state.target, run)

    def _effects_of_totals(self, run: Observation) -> Iterator[tuple[Total, list[Fields]]]:
        """Yield the totals that are still compared, each with the effects that show it."""
        for total in self.details.totals:
            state = self.per_key.get(total.target) or self.running_totals.get(total.target)
            if state is not None and total.path in state.trends:
                yield total, self._effects_for(state, run)

    def _assess_final_states(self, run: Observation, unusual: dict[int, Judged], assessment: Assessment) -> None:
        """Add to an assessment the keys that only inputs with their usual effects have changed."""
        uncertain = [self._inputs[index] for index in unusual]
        for state in (*self.per_key.values(), *self.running_totals.values()):
            certain = state.without_keys_of(uncertain, self._inputs)
            assessment.differences.extend(certain.differences(self._effects_for(state, run), run))
            assessment.compared[state.target] += len(certain.expected)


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
    sorts: dict[Difference, Difference] = {}
    for difference in differences:
        sorts.setdefault(difference._replace(text="", input=None), difference)
    return list(sorts.values())
