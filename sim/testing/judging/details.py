"""This module checks the *details* of outcomes, with which an approved file notices a change that keeps the outcome.

An outcome only names the effects of an input, as in `row orders {status: paid}; POST pay/charges`. A detail is one
*fact* about such an effect or about the whole outcome, such as `occurs once` (`facts.py`) or `adds 1 to reserved in row
stock` (`totals.py`). The approved file lists facts, and each must stay true. So a new field passes, and a vanished one
fails.

Runs yield *sightings*, which say which facts were true on one occasion. A fact is approved only if it was true in every
sighting. Without faults, it fails only if it was false for the same input in each run. So chance neither adds a fact
nor breaks it.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from odradek.sim.testing.judging.facts import Facts
from odradek.sim.testing.judging.fields import grouped
from odradek.sim.testing.judging.model import (
    Assessment,
    Demands,
    Detail,
    Difference,
    Kind,
    Observation,
    Sighting,
    Target,
    Verb,
)
from odradek.sim.testing.judging.per_key import PerKey
from odradek.sim.testing.judging.totals import NUMERIC_TRENDS, Total
from odradek.sim.testing.judging.usual import Effects, Usual
from odradek.sim.testing.observing.observed import NEW_OUTCOME

FACTS_MAX: Final = 60
"""So many facts are approved for one effect or outcome."""


class Details:
    """The details of one test. `states` are the checks of the final states of its outputs."""

    def __init__(self, usual: Usual, states: list[PerKey], demands: Demands) -> None:
        numbers = [(state, path) for state in states for path in state.trends if state.trends[path] in NUMERIC_TRENDS]
        self.totals = totals = [Total(state, path, usual) for state, path in numbers]
        self.approved = demands.approvals.details if demands.approvals else frozenset()
        self._usual = usual
        self._demands = demands
        self._facts = Facts(usual)
        self.sightings = set(self._facts.without_faults())
        """The sightings of the runs without faults, also in an earlier round."""
        self.sightings.update(sighting for total in totals for sighting in total.usual_sightings())
        for subject, fact in self.approved:
            if fact.verb == Verb.ADDS and all(total.name != fact.field for total in totals):  # That total has vanished.
                self.sightings.add(Sighting(subject, frozenset([fact.aspect]), frozenset(), frozenset()))

    @property
    def changed(self) -> dict[Detail, Sighting]:
        """The approved details that are false without faults, each with a sighting that shows it."""
        return broken(self.approved, self.sightings)

    def assess_effects(self, effects_by_input: Mapping[int, Effects], assessment: Assessment) -> None:
        """Add to an assessment what those effects of a run carry that only faults produce."""
        for index, effects in effects_by_input.items():
            for summary, alike in effects.items():
                if alike and summary not in self._usual.repetitions:
                    self._assess(self._facts.with_faults(index, summary, alike), index, summary.target, assessment)

    def assess_total(
        self, total: Total, run: Observation, unusual: list[int], assessment: Assessment, may_count_twice: bool
    ) -> None:
        """Add to an assessment what the `unusual` inputs of a run have added to a total. If the file says what they
        must add, that total counts as compared."""
        outcomes = {index: assessment.outcomes[index].outcome for index in unusual}
        first_inputs = {outcome: index for index, outcome in reversed(outcomes.items())}
        doubtful = {index for index, own in assessment.outcomes.items() if own.kind in (Kind.LOSS, Kind.UNCOMPARED)}
        # If a request has no effect but on totals, its outcome does not show whether it was carried out.
        doubtful.update(index for index in unusual if not all(own.summaries for own in self._usual.of_input(index)))
        repeated = run.redelivered if may_count_twice else frozenset()
        for sighting in total.sightings(run, outcomes, doubtful, repeated):
            self._assess(sighting, first_inputs[sighting.subject], total.state.target, assessment)
            aspects = {fact.aspect for subject, fact in self.approved if subject == sighting.subject}
            assessment.compared[total.state.target] += len(aspects & sighting.examined)

    def _assess(self, sighting: Sighting, index: int, target: Target, assessment: Assessment) -> None:
        """Add a sighting and, except with `--approve`, a difference for each approved detail that it breaks."""
        if not (self._demands.approves or sighting in assessment.sightings):
            for detail in broken(self.approved, [sighting]):
                text = f"shows that {change_of(detail, sighting)}. If that is right, run the command with --approve"
                assessment.differences.append(Difference(NEW_OUTCOME, target, text, index))
        assessment.sightings.add(sighting)


def broken(details: Iterable[Detail], sightings: Collection[Sighting]) -> dict[Detail, Sighting]:
    """Return the details that are false, each with a sighting that shows it."""
    ordered = sorted(sightings, key=lambda own: (sorted(own.possible), sorted(own.certain)))
    by_subject = grouped((sighting.subject, sighting) for sighting in ordered)
    found = {}
    for detail in sorted(details):
        for sighting in by_subject.get(detail.subject, ()):
            if detail.fact.aspect in sighting.examined and detail.fact not in sighting.possible:
                found[detail] = sighting
    return found


def constant_details(sightings: Collection[Sighting]) -> set[Detail]:
    """Return the details that were true in all sightings, without those that others imply."""
    details: set[Detail] = set()
    for subject, own in grouped((sighting.subject, sighting) for sighting in sightings).items():
        facts = {fact for sighting in own for fact in sighting.certain}
        for sighting in own:
            facts = {fact for fact in facts if fact in sighting.certain or fact.aspect not in sighting.examined}
        named = {fact.field for fact in facts if fact.verb in (Verb.CARRIES, Verb.COMPUTES, Verb.SETS)}
        counts = sorted((fact for fact in facts if fact.verb == Verb.OCCURS), key=lambda fact: (len(fact.value), fact))
        facts -= {*counts[1:], *(fact for fact in facts if fact.verb == Verb.HAS and fact.field in named)}
        details.update(Detail(subject, fact) for fact in sorted(facts, key=lambda fact: fact.rank)[:FACTS_MAX])
    return details


def change_of(detail: Detail, sighting: Sighting) -> str:
    """Describe a broken detail, with the fact that has taken its place in a sighting if there is one."""
    fact = detail.fact
    others = [other for other in sighting.possible if (other.verb, other.field) == (fact.verb, fact.field)]
    now = min(others, key=lambda other: (other not in sighting.certain, len(other.value), other), default=None)
    return f"'{detail.subject}' no longer {fact}" + f". It {now}" * (now is not None)
