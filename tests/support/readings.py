"""These helpers read the metrics of a node in a `Lab` into a dictionary."""

from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from odradek.core.metrics.metric import Key, Table
from odradek.core.metrics.survey import Family, survey
from odradek.core.node import Node
from tests.support.lab import Lab


class Seen(NamedTuple):
    node: Node
    notes: dict[str, int]


def families(lab: Lab, tables: Iterable[Table]) -> dict[str, Family]:
    """Return each metric family of these tables by its name."""
    walk = survey(Seen(lab.node, Counter(note.text for note in lab.notes)), tables, spell)
    while True:
        try:
            next(walk)
        except StopIteration as stop:
            return stop.value  # type: ignore[no-any-return]


def spell(names: tuple[str, ...]) -> Callable[[list[Key]], list[str]]:
    return lambda keys: [",".join(f"{name}={value}" for name, value in zip(names, key, strict=True)) for key in keys]


def readings(lab: Lab, tables: Iterable[Table]) -> dict[str, Any]:
    """Return each value under the key `name` or `name{label=value,…}`. Asserts that no key occurs twice."""
    found = [
        (f"{name}{{{labels}}}" if labels else name, value)
        for name, family in families(lab, tables).items()
        for labels, value in zip(family.labels, family.values, strict=True)
    ]
    assert len(dict(found)) == len(found), [
        name for name, count in Counter(name for name, _ in found).items() if count > 1
    ]
    return dict(found)
