"""This module checks that inputs with one key end in the same state at any timing.

Kafka delivers the records of a key in one order. So a row that belongs to one key, and differs between two runs with
the same inputs, shows a race within the service: an older write has overtaken a newer one, or an update was lost.

Times and fresh ids differ too, and rightly so. Therefore a field counts only if it is seen to be *derived* from the
inputs of its key: it is a copy of one of their fields, or their sum or count.
"""

import re
from collections.abc import Iterator, Sequence
from math import isclose
from typing import Final

from odradek.sim.testing.judging.fields import WHOLE, WORDS, Fields, Selector, grouped, name_of, number_of, paths_of
from odradek.sim.testing.judging.model import Input, Target
from odradek.sim.testing.judging.per_input import shown
from odradek.sim.testing.judging.usual import Usual

Rows = dict[str, Fields]
"""The only row of each entity, such as a customer, by the value that names the entity."""
Entities = dict[str, list[Input]]
"""The inputs of each entity. They all have the same topic and key."""

TOTAL_NAME: Final = re.compile(r"total|sum|count|balance", re.IGNORECASE)


def derived_fields(target: Target, usual: Usual) -> dict[str, str]:
    """Return the paths of the fields of a table that are derived from the inputs of a key. Each comes with the
    description of its race, which is empty if both runs end alike."""
    plain, retimed, _ = (run.effects.get(target, []) for run in usual.references)
    if target.is_append_only or not plain or len(plain) != len(retimed):
        return {}
    paths = paths_of(plain)
    for entities in _entities(usual.inputs):
        for selector in (Selector(path, part) for part in (WHOLE, WORDS) for path in paths):
            first = _rows(plain, selector, entities)
            if first and first.keys() == (second := _rows(retimed, selector, entities)).keys():
                others = (path for path in paths if path != selector.path)
                derived = [path for path in others if _is_derived(target, path, [first, second], entities)]
                return {path: _race(target, path, first, second) for path in derived}
    return {}


def _entities(inputs: Sequence[Input]) -> Iterator[Entities]:
    """Group the inputs by each field that determines their topic and key, such as the key itself."""
    keyed = [record for record in inputs if record.key is not None]
    topics_and_keys = {(record.topic, record.key) for record in keyed}
    if len({key for _, key in topics_and_keys}) < len(topics_and_keys):
        return  # Topics share keys, and Kafka promises no order between topics.
    for path in paths_of([record.fields for record in keyed]):
        entities = grouped((value.lower(), record) for record in keyed for value in record.fields.get(path, ()))
        has_one_key_each = all(len({record.key for record in own}) == 1 for own in entities.values())
        if has_one_key_each and any(len(own) > 1 for own in entities.values()):
            yield entities


def _rows(effects: list[Fields], selector: Selector, entities: Entities) -> Rows:
    """Return the row of each entity; nothing unless each row names an entity of its own."""
    rows: Rows = {}
    for effect in effects:
        names = [value for value in selector.values(effect) if value in entities]
        if len(names) != 1 or names[0] in rows:
            return {}
        rows[names[0]] = effect
    return rows


def _is_derived(target: Target, path: str, runs: list[Rows], entities: Entities) -> bool:
    states = [(row.get(path, ()), entities[name]) for rows in runs for name, row in rows.items()]
    sources = paths_of([record.fields for record in states[0][1]])
    # A Redis key has its name in the name of its family, and its field is only called `value`.
    is_called_total = bool(TOTAL_NAME.search(target.name if path == "value" else name_of(path)))
    counts = [(number_of(value), [1.0] * len(own)) for value, own in states]
    for source in sources:
        is_copy = all(any(record.fields.get(source) == value for record in own) for value, own in states)
        sums = [(number_of(value), _numbers(own, source)) for value, own in states]
        if is_copy or _is_total(sums, is_called_total or name_of(source) == name_of(path)):
            return True
    return is_called_total and _is_total(counts, has_fitting_name=True)


def _numbers(inputs: list[Input], path: str) -> list[float]:
    return [number_of(record.fields.get(path, ())) or 0 for record in inputs]


def _is_total(states: list[tuple[float | None, list[float]]], has_fitting_name: bool) -> bool:
    """Return whether each number may be the sum of some of its terms. Without a fitting name, one of them must also be
    the sum of all its terms."""
    is_proven = has_fitting_name
    for total, terms in states:
        is_complete = total is not None and isclose(total, sum(terms))
        if total is None or not (is_complete or min(terms) <= total <= sum(terms)):
            return False
        is_proven |= is_complete and len(terms) > 1 and total > 0
    return is_proven


def _race(target: Target, path: str, first: Rows, second: Rows) -> str:
    for name, row in first.items():
        if row.get(path) != second[name].get(path):
            one, other = shown(path, row.get(path, ())), shown(path, second[name].get(path, ()))
            text = f"{target.name} depends on timing: the same inputs leave {name} with {one} in one run"
            return f"{text}, and with {other} in another. Look for records of one key that are handled concurrently"
    return ""
