"""This module learns what an input adds to a *total*, which is a number in the final state of a key, such as a stock.

A total is taken to be linear. Each input adds its *measure* to the keys that it names, multiplied by a *factor* that
depends on its outcome. The measure is 1, a number in the input, or the product of two such numbers. So each key gives
one equation for the factors. The runs without faults determine those of the usual outcomes, since one of these runs
lacks a third of the inputs. A run with faults then determines those of its other outcomes, such as a cancellation.

Invariant: no factor is guessed. If the equations contradict each other or leave it open, an outcome has none.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from itertools import combinations
from math import isclose, prod
from typing import Final, NamedTuple

from odradek.sim.testing.judging.fields import NUMBER, Fields, field_label, number_of
from odradek.sim.testing.judging.model import Fact, Observation, Outcome, Sighting, Verb
from odradek.sim.testing.judging.per_input import Content
from odradek.sim.testing.judging.per_key import PerKey, Trend, effects_by_key, values_by_path, with_words
from odradek.sim.testing.judging.summaries import Summary
from odradek.sim.testing.judging.usual import Usual

NUMERIC_TRENDS: Final = (Trend.RISES, Trend.FALLS, Trend.FLUCTUATES)
NUMBERS_MAX: Final = 8
"""Only so many numbers of an input are tried as its measure."""
KEY_FIELDS_MAX: Final = 4
"""Only so many fields of an input are tried as the one that names its keys."""
TOLERANCE: Final = 1e-6

Measure = tuple[str, ...]
"""The paths of the numbers in an input whose product it adds; empty if it adds 1."""
Factors = dict[Outcome, float]
Outcomes = Mapping[int, Outcome]
"""The outcomes of some inputs of one run."""
Amounts = dict[Content, float]
Measured = list[Amounts]
"""The measure of each input, for each key that it names."""


class Equation(NamedTuple):
    """This says that the factors of some outcomes, each multiplied by its weight, add up to `value`."""

    weights: dict[Outcome, float]
    value: float


class Fit(NamedTuple):
    """This is a measure with which the runs without faults agree."""

    measure: Measure
    measured: Measured
    factors: Factors


class Total:
    """The total in the field `path` of the keys that `state` checks."""

    def __init__(self, state: PerKey, path: str, usual: Usual) -> None:
        self.name = f"{field_label(path)} in {usual.text(Summary(state.target))}"
        self.state = state
        self.path = path
        self._usual = usual.outcomes[0]
        self._full, *others = map(self._values, usual.references)
        """The total of each key after all inputs."""
        self._fits: list[Fit] = []
        """All of these describe the same amounts. The most natural description comes first."""
        given = values_by_path(usual.inputs)
        for key_field, keys in _key_fields(list(self._full), given):
            for measure in _measures(given):
                measured = [_measured(record.fields, measure, key_field, keys) for record in usual.inputs]
                if factors := self._usual_factors(measured, others, usual.outcomes[1:]):
                    self._fits.append(Fit(measure, measured, factors))
            if self._fits:
                break
        self._fits.sort(key=lambda fit: (not (fit.measure and _are_units(fit.factors)), len(fit.measure)))

    def usual_sightings(self) -> Iterator[Sighting]:
        """Yield what each outcome of the runs without faults adds."""
        return self._sightings(self._usual.values(), [fit.factors for fit in self._fits])

    def sightings(
        self, run: Observation, unusual: Outcomes, doubtful: Set[int], repeated: Set[int]
    ) -> Iterator[Sighting]:
        """Yield what each `unusual` outcome has added in a run with all inputs. The keys of the `doubtful` inputs are
        left out, since it is unknown how often those were counted. The `repeated` inputs may have been counted twice,
        so their keys are left out too, unless nothing was added or several keys confirm each other."""
        if not self._fits:
            return
        values = self._values(run)
        equations = list(self._equations(self._fits[0], values, unusual, doubtful))
        is_zero = all(abs(equation.value) <= TOLERANCE for equation in equations)
        if not (is_zero or 0 < len(solved(equations) or ()) < len(equations)):
            doubtful = doubtful | repeated
        systems = [list(self._equations(fit, values, unusual, doubtful)) for fit in self._fits]
        outcomes = (outcome for equation in systems[0] for outcome in equation.weights)
        yield from self._sightings(outcomes, list(map(solved, systems)))

    def _sightings(self, outcomes: Iterable[Outcome], factors: list[Factors | None]) -> Iterator[Sighting]:
        """`factors` has the solution of each fit. An outcome whose factor the best fit leaves open has no sighting."""
        best = factors[0] if factors else None
        examined = frozenset([Fact(Verb.ADDS, "", self.name).aspect])
        for outcome in dict.fromkeys(outcomes):
            fits = [(fit, own) for fit, own in zip(self._fits, factors, strict=True) if own and outcome in own]
            facts = [Fact(Verb.ADDS, _amount(own[outcome], fit.measure), self.name) for fit, own in fits]
            if best is None or outcome in best:
                yield Sighting(outcome, examined, frozenset(facts[:1] if best else []), frozenset(facts))

    def _values(self, run: Observation) -> Amounts:
        by_key = effects_by_key(self.state.effects_in(run), self.state.key_paths)
        last = {key: effects[-1].get(self.path, ()) for key, effects in by_key.items()}
        return {key: number for key, values in last.items() if (number := number_of(values)) is not None}

    def _usual_factors(self, measured: Measured, totals: list[Amounts], outcomes: Sequence[Outcomes]) -> Factors:
        """Solve the differences between the first run and the others, in which the initial totals cancel out."""
        full = _weights(measured, self._usual)
        equations = []
        for of_run, own in zip(totals, outcomes, strict=True):
            fewer = _weights(measured, own)
            for key, value in of_run.items():
                if key in self._full:
                    weights = _minus(full.get(key, {}), fewer.get(key, {}))
                    equations.append(Equation(weights, self._full[key] - value))
        factors = solved(equations) or {}
        # With no more equations than factors, any measure has a solution.
        is_confirmed = sum(bool(equation.weights) for equation in equations) > len(factors)
        return factors if is_confirmed or _are_units(factors) else {}

    def _equations(self, fit: Fit, values: Amounts, unusual: Outcomes, doubtful: Set[int]) -> Iterator[Equation]:
        skipped = {key for index in doubtful for key in fit.measured[index]}
        full = _weights(fit.measured, self._usual)
        omitted = _weights(fit.measured, {index: self._usual[index] for index in unusual if index in self._usual})
        for key, weights in _weights(fit.measured, unusual).items():
            if key in skipped or not full.get(key, {}).keys() <= fit.factors.keys():
                continue
            initial = self._full[key] - _sum(full.get(key, {}), fit.factors)  # An unchanged row is no effect.
            of_the_others = self._full[key] - _sum(omitted.get(key, {}), fit.factors)
            yield Equation(weights, values.get(key, initial) - of_the_others)


def solved(equations: Sequence[Equation]) -> Factors | None:
    """Return the factors that the equations determine, by Gauss-Jordan elimination; None if they contradict."""
    pivots: dict[Outcome, Equation] = {}
    for equation in equations:
        rest = Equation(_minus(equation.weights, {}), equation.value)
        for outcome, pivot in pivots.items():
            rest = _without(rest, outcome, pivot)
        if not rest.weights:
            if abs(rest.value) > TOLERANCE * max(1, abs(equation.value)):
                return None
            continue
        outcome, scale = max(rest.weights.items(), key=lambda item: abs(item[1]))
        pivot = Equation({other: weight / scale for other, weight in rest.weights.items()}, rest.value / scale)
        pivots = {other: _without(own, outcome, pivot) for other, own in pivots.items()} | {outcome: pivot}
    return {outcome: pivot.value for outcome, pivot in pivots.items() if len(pivot.weights) == 1}


def _without(equation: Equation, outcome: Outcome, pivot: Equation) -> Equation:
    """Eliminate an outcome from an equation, with the `pivot` in which it has the weight 1."""
    scale = equation.weights.get(outcome, 0)
    return Equation(_minus(equation.weights, pivot.weights, scale), equation.value - pivot.value * scale)


def _minus(left: dict[Outcome, float], right: dict[Outcome, float], scale: float = 1) -> dict[Outcome, float]:
    differences = {outcome: left.get(outcome, 0) - right.get(outcome, 0) * scale for outcome in left | right}
    return {outcome: weight for outcome, weight in differences.items() if abs(weight) > TOLERANCE}


def _sum(weights: dict[Outcome, float], factors: Factors) -> float:
    return sum(weight * factors[outcome] for outcome, weight in weights.items())


def _weights(measured: Measured, outcomes: Outcomes) -> dict[Content, dict[Outcome, float]]:
    """Return for each key the sum of the measures of its inputs with each outcome."""
    weights: dict[Content, dict[Outcome, float]] = {}
    for index, outcome in outcomes.items():
        for key, amount in measured[index].items():
            of_key = weights.setdefault(key, {})
            of_key[outcome] = of_key.get(outcome, 0) + amount
    return weights


def _are_units(factors: Factors) -> bool:
    return all(round(factor, 6) in (-1, 0, 1) for factor in factors.values())


def _key_fields(keys: list[Content], given: dict[str, set[str]]) -> list[tuple[str, dict[str, Content]]]:
    """Return the fields of the inputs that name all keys, each with the key for each of its values. A single key may
    also get all inputs, for which the field is empty."""
    found = [("", {"": keys[0]})] if len(keys) == 1 else []
    words = {key: with_words(tuple(value for values in key for value in values)) for key in keys}
    for path, values in given.items():
        named = {value: key for key in keys for value in sorted(values & words[key])}
        if keys and len(set(named.values())) == len(keys):
            found.append((path, named))
    return found[:KEY_FIELDS_MAX]


def _measures(given: dict[str, set[str]]) -> list[Measure]:
    numbers = [path for path, values in given.items() if values != {"1"} and all(map(NUMBER.fullmatch, values))]
    return [measure for size in (0, 1, 2) for measure in combinations(numbers[:NUMBERS_MAX], size)]


def _measured(fields: Fields, measure: Measure, key_field: str, keys: dict[str, Content]) -> Amounts:
    """Return the measure of one input for each key. Lists, such as the lines of an order, are read side by side."""
    names = fields.get(key_field, ()) if key_field else ("",)
    columns = [names, *(fields.get(path, ()) for path in measure)]
    amounts: Amounts = {}
    for line in range(max(map(len, columns)) if all(columns) else 0):
        name, *numbers = (column[line % len(column)] for column in columns)
        if name in keys:
            amounts[keys[name]] = amounts.get(keys[name], 0) + prod(map(float, numbers))
    return amounts


def _amount(factor: float, measure: Measure) -> str:
    """Return an amount as text, such as `1`, `-quantity` or `2 * price * quantity`."""
    if isclose(factor, 0, abs_tol=TOLERANCE):
        return "0"
    text = " * ".join([f"{factor:.6g}", *map(field_label, measure)])
    return text.replace("1 * ", "", 1) if text.startswith(("1 * ", "-1 * ")) else text
