"""This module compares the final state for each key of a target, for effects that belong to no single input.

The references show which fields form the key: those whose values do not depend on timing, and of which fewer inputs
produce no new ones. The state of a key is its row, or its last record. A field of the state is compared if timing does
not change it, and missing inputs do. The direction in which missing inputs move a number distinguishes a loss from a
duplicate: a total that is too low has lost an input, and so has a stock that is too high.
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from odradek.sim.testing.judging.fields import NUMBER, ORIGIN, TEXT_FIELD, Fields, grouped, name_of, number_of, paths_of
from odradek.sim.testing.judging.model import Difference, Input, Observation, Target
from odradek.sim.testing.judging.origins import Origins
from odradek.sim.testing.judging.per_input import Content, PerInput, content_of, shown, uncovered
from odradek.sim.testing.observing.observed import DUPLICATE, LOSS, WRONG_STATE

ByKey = dict[Content, list[Fields]]

KEYS_MIN: Final = 10
"""The mere presence of fewer keys than this is not checked, because it may agree between the references by chance."""


class Trend(Enum):
    """A trend says what further inputs do to a field of the state."""

    RISES = auto()
    FALLS = auto()
    FLUCTUATES = auto()
    """It is a computed number that moves either way, such as an average."""
    COLLECTS = auto()
    """It is a list."""
    IS_REPLACED = auto()


class PerKey(NamedTuple):
    """This check knows the final state that each key of one target must have."""

    target: Target
    key_paths: list[str]
    trends: dict[str, Trend]
    """The fields of the state that are compared."""
    expected: ByKey
    is_counted: bool
    """Whether the inputs determine the number of effects for each key."""
    other_checks: Sequence[PerInput] = ()
    """This check leaves out the effects that those cover."""
    is_running_total: bool = False
    """Whether each effect belongs to an input, and only a total in it is compared here."""

    def effects_in(self, run: Observation) -> list[Fields]:
        return uncovered(run.effects.get(self.target, []), self.other_checks)

    def without_keys_of(self, uncertain: Sequence[Input], inputs: Sequence[Input]) -> PerKey:
        """Return this check for only the keys that no `uncertain` input can have changed. Such an input may or may not
        have been processed. A key is safe if it names something, such as a customer, that only other inputs name."""
        if not uncertain:
            return self
        safe: set[Content] = set()
        doubtful = values_by_path(uncertain)
        for source, given in values_by_path(inputs).items():
            if source not in doubtful or not all(source in record.fields for record in uncertain):
                continue
            for position, path in enumerate(self.key_paths):
                named = {key: given & with_words(key[position]) for key in self.expected}
                used = set().union(*named.values())
                # Numbers agree by chance, as the index of a window does with the number of an order.
                is_chance = all(map(NUMBER.fullmatch, used)) and used != given and name_of(path) != name_of(source)
                if all(named.values()) and not is_chance:
                    safe.update(key for key, values in named.items() if values.isdisjoint(doubtful[source]))
        return self._replace(expected={key: state for key, state in self.expected.items() if key in safe})

    def without_fields(self, paths: Sequence[str]) -> PerKey | None:
        """Return this check, but without the comparison of these fields; None if it could then notice nothing."""
        trends = {path: trend for path, trend in self.trends.items() if path not in paths}
        return self._replace(trends=trends) if trends or self.is_counted or not self.trends else None

    def differences(self, observation: Observation) -> Iterator[Difference]:
        by_key = effects_by_key(self.effects_in(observation), self.key_paths)
        for key, expected in self.expected.items():
            seen = by_key.get(key, [])
            names = [shown(path, values) for path, values in zip(self.key_paths, key, strict=True) if values]
            which = f" for {', '.join(names[:3])}" if names else ""
            if not seen:
                yield Difference(LOSS, self.target, f"{self.target.name} has nothing{which}")
            elif changed := self._compare(expected[-1], seen[-1], bool(observation.redelivered)):
                rule, path = changed
                inflates_total = rule == DUPLICATE and self.trends[path] is not Trend.COLLECTS
                if observation.redelivered and self._had_full_state(expected[-1], seen):
                    rule = DUPLICATE
                values = f"{shown(path, seen[-1].get(path, ()))}{which}, not {shown(path, expected[-1].get(path, ()))}"
                text = f"{self.target.name} ends with {values}"
                yield Difference(rule, self.target, text, None, (path,), inflates_total)
            elif self.is_counted and (len(seen) > len(expected) or (len(seen) < len(expected) and not self.trends)):
                text = f"{self.target.name} has {len(seen)} effects{which}, not {len(expected)}"
                yield Difference(DUPLICATE if len(seen) > len(expected) else LOSS, self.target, text)

    def _had_full_state(self, expected: Fields, seen: list[Fields]) -> bool:
        """Return whether a log has reached the full state of a key. An older record was then merely repeated."""
        earlier = (self._compare(expected, effect, has_redelivery=False) for effect in seen)
        return self.target.is_append_only and any(result is None or result[0] == DUPLICATE for result in earlier)

    def _compare(self, expected: Fields, seen: Fields, has_redelivery: bool) -> tuple[str, str] | None:
        """Return the rule that the state of a key breaks, and the field that shows it."""
        broken: dict[str, str] = {}
        for path, trend in self.trends.items():
            if content_of(expected, [path]) != content_of(seen, [path]):
                broken.setdefault(_rule(trend, expected.get(path, ()), seen.get(path, ()), has_redelivery), path)
        return next(((rule, broken[rule]) for rule in (LOSS, DUPLICATE, WRONG_STATE) if rule in broken), None)


def values_by_path(inputs: Sequence[Input]) -> dict[str, set[str]]:
    """Return the values that these inputs have in each of their fields."""
    paths = paths_of(record.fields for record in inputs)
    return {path: {value for record in inputs for value in record.fields.get(path, ())} for path in paths}


def with_words(values: tuple[str, ...]) -> set[str]:
    """Return these values, and the words in them."""
    return {*values, *(word for value in values for word in TEXT_FIELD.findall(value))}


def _rule(trend: Trend, expected: tuple[str, ...], seen: tuple[str, ...], has_redelivery: bool) -> str:
    if trend is Trend.COLLECTS:
        return DUPLICATE if set(seen) >= set(expected) and len(seen) > len(expected) else LOSS
    before = number_of(expected)
    now = number_of(seen)
    if trend is Trend.IS_REPLACED or before is None or now is None:
        return WRONG_STATE
    if trend is Trend.FLUCTUATES:
        return DUPLICATE if has_redelivery else WRONG_STATE
    return LOSS if (now < before) == (trend is Trend.RISES) else DUPLICATE


def learn_per_key(target: Target, origins: Origins) -> PerKey | None:
    """Return a check of the effects that `origins.checks` leave over or, without any, of a *running total*. An example
    is a record that has the id of an order, and also the sum of all orders of its customer so far."""
    checks = origins.checks.get(target, [])
    effects = [run.effects.get(target, []) for run in origins.references]
    rest = [uncovered(of_run, checks) for of_run in effects]
    if rest[0] or not target.is_append_only:
        state = _learn(target, rest, origins.inputs, {ORIGIN})
        return state and state._replace(other_checks=tuple(checks))
    compared = {path for check in checks for path in (check.selector.path, *check.paths)}
    # A field that differs in most effects is an id. It is skipped, or else it would be taken for the total's key.
    ids = {path for path in compared if 2 * len({effect.get(path) for effect in effects[0]}) > len(effects[0])}
    if (state := _learn(target, effects, origins.inputs, ids | {ORIGIN})) is None or not state.key_paths:
        return None
    monotonic = [path for path, trend in state.trends.items() if trend in (Trend.RISES, Trend.FALLS)]
    totals = {path: state.trends[path] for path in monotonic if path not in compared}
    return state._replace(trends=totals, is_counted=False, is_running_total=True) if totals else None


def _learn(target: Target, effects: list[list[Fields]], inputs: Sequence[Input], skipped: set[str]) -> PerKey | None:
    """Return a check of the final state, unless it could not notice missing inputs. `effects` has a list for each
    reference."""
    if not effects[0] or not effects[1]:
        return None
    paths = [path for path in paths_of(effects[0]) if path not in skipped]
    key_paths = _key_paths(paths, effects)
    plain, retimed, thinned = (effects_by_key(of_run, key_paths) for of_run in effects)
    is_single = len(plain) == len(effects[0]) == len(effects[1])
    trends = {}
    for path in paths:
        if (is_single or _is_ordered(target, key_paths, plain)) and _final(plain, path) == _final(retimed, path):
            trend = _trend(path, _final(plain, path), _final(thinned, path), inputs)
            # Which input was copied last into a log is a matter of chance if the service samples.
            is_sampled = target.is_append_only and len(effects[0]) < len(inputs) and trend is Trend.IS_REPLACED
            if trend is not None and not is_sampled:
                trends[path] = trend
    is_counted = (
        all(len(plain[key]) == len(retimed[key]) for key in plain)
        and len(effects[2]) < len(effects[0])
        and (is_single or len(effects[0]) >= len(inputs))
    )
    can_notice = trends or is_counted or KEYS_MIN <= len(thinned) < len(plain)
    return PerKey(target, key_paths, trends, plain, is_counted) if can_notice else None


def _is_ordered(target: Target, key_paths: list[str], by_key: ByKey) -> bool:
    """Return whether the last effect of a key can be its state. Rows have no order. Effects without any key are
    usually summaries of batches, unless a number in them only grows."""
    if not target.is_append_only or len(by_key) > 1 or "key" in key_paths:
        return target.is_append_only
    (effects,) = by_key.values()
    series = ([number_of(effect.get(path, ())) or 0 for effect in effects] for path in effects[-1])
    return any(numbers == sorted(numbers) and numbers[0] < numbers[-1] for numbers in series)


def _key_paths(paths: list[str], effects: list[list[Fields]]) -> list[str]:
    def rank(path: str) -> tuple[bool, bool, int]:
        values = {effect.get(path, ()) for effect in effects[0]}
        return path != "key", all(number_of(value) is not None for value in values), -len(values)

    chosen: list[str] = []
    # Of a text that was split into words, such as `alice:17`, only some words may be the key.
    for path in sorted((path for path in paths if path == "key" or f"{path}.word 1" not in paths), key=rank):
        plain, retimed, thinned = (effects_by_key(of_run, [*chosen, path]).keys() for of_run in effects)
        adds_keys = path == "key" or len(plain) > len(effects_by_key(effects[0], chosen))
        if adds_keys and plain == retimed and thinned <= plain and not _is_counter(path, effects[0], effects[2]):
            chosen.append(path)
    return chosen


def _is_counter(path: str, plain: list[Fields], thinned: list[Fields]) -> bool:
    """Return whether a field counts: with fewer inputs it takes the same values, but ends earlier."""
    full, fewer = (list(dict.fromkeys(effect.get(path, ()) for effect in effects)) for effects in (plain, thinned))
    full.sort(key=lambda values: number_of(values) or 0)
    return 1 < len(fewer) < len(full) and set(fewer) in (set(full[: len(fewer)]), set(full[-len(fewer) :]))


def _trend(
    path: str, plain: dict[Content, tuple[str, ...]], thinned: dict[Content, tuple[str, ...]], inputs: Sequence[Input]
) -> Trend | None:
    """Return how a field depends on the inputs, given its final values in two references; None if it does not."""
    changes = [(number_of(fewer), number_of(plain[key])) for key, fewer in thinned.items() if fewer != plain[key]]
    if not changes:
        return None
    if any(len(values) > 1 for values in plain.values()):
        return Trend.COLLECTS
    name = name_of(path)
    copied = {values for record in inputs for source, values in record.fields.items() if name_of(source) == name}
    rises = {fewer < full for fewer, full in changes if fewer is not None and full is not None}
    if not rises or copied.issuperset([*plain.values(), *thinned.values()]):
        return Trend.IS_REPLACED
    return Trend.FLUCTUATES if len(rises) > 1 else Trend.RISES if True in rises else Trend.FALLS


def _final(by_key: ByKey, path: str) -> dict[Content, tuple[str, ...]]:
    return {key: content_of(effects[-1], [path])[0] for key, effects in by_key.items()}


def effects_by_key(effects: list[Fields], key_paths: list[str]) -> ByKey:
    """Group effects by the values of these fields."""
    return grouped((content_of(effect, key_paths), effect) for effect in effects)
