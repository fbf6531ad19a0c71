"""This module splits batches into their items, so that the judge sees the same effects however a service groups them.

A body, record or row may have *lists*: arrays, and the lines of a text. A target takes batches at a list whose items
name different inputs in the references (the runs without faults). Each item there becomes an effect of its own, also in
a batch of one. It keeps the fields around it, except those that describe the whole batch, such as its size.

Three kinds of list are no batch: the lines of one order, which all name the same input; a list that repeats its inputs
as it grows; and a list whose members do not depend on timing, such as all orders of a customer in that customer's row.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Set
from enum import Enum
from itertools import chain, islice
from typing import Final

from odradek.sim.testing.judging.fields import (
    DEPTH_MAX,
    ORIGIN,
    Fields,
    Flattened,
    flattened,
    grouped,
    number_of,
    parsed,
)
from odradek.sim.testing.judging.model import Observation, Target
from odradek.sim.testing.judging.origins import Origins

BETWEEN_OBJECTS: Final = re.compile(rb"(?<=\})\s*(?=\{)")
LISTS_MAX: Final = 8
"""The most lists of one target that are tried as its batches."""


class Each(Enum):
    """In a `ListPath`, this stands for each item of an array, or for each line of a text."""

    ITEM = "item"
    LINE = "line"


ListPath = tuple[str | Each, ...]
"""Where an effect has a list, such as `("body", "invoices", Each.ITEM)`."""


class Batches:
    """The batches of one test. `unsplit` says to which input each effect of the references belongs, as the service has
    written it: its `recorded` runs are the raw ones, and its `references` are those runs with that attribution."""

    def __init__(self, unsplit: Origins) -> None:
        targets = unsplit.roles.compared
        self.paths = {target: paths for target in targets if (paths := _batch_paths(target, unsplit))}
        """The lists at which each target takes batches."""
        self.left_out: dict[Target, set[str]] = {}
        """The fields of each target that describe a whole batch. Its items do not get them."""
        self.origins = unsplit
        """Like `unsplit`, but for the items of the batches."""
        self._unsplit = unsplit
        if self.paths:
            self.origins = unsplit.of(map(self.split, unsplit.recorded))
            self.left_out = {target: fields for target in self.paths if (fields := self._fields_of_batches(target))}
        if self.left_out:
            self.origins = unsplit.of(map(self.split, unsplit.recorded))

    def split(self, run: Observation) -> Observation:
        """Return a run with an effect for each item of its batches."""
        effects = {}
        for target, written in run.effects.items():
            paths = self.paths.get(target) or self._paths_after_faults(target, written)
            left_out = self.left_out.get(target, ())
            items = (item for effect in written for item in _split(effect, paths))
            effects[target] = [{path: item[path] for path in item if path not in left_out} for item in items]
        return run._replace(effects=effects)

    def _paths_after_faults(self, target: Target, effects: list[Fields]) -> set[ListPath]:
        """Return the batches that only a fault has caused: of dead letters, or where each input usually goes alone."""
        usual = [effect for run in self._unsplit.recorded for effect in run.effects.get(target, ())]
        return {
            path
            for path in {path for effect in effects for path in _list_paths(_parts(effect))}
            if all(_split(effect, {path}) == [effect] for effect in usual)
            if any(_differ(self._unsplit.named_inputs(target, item) for item in _split(own, {path})) for own in effects)
        }

    def _fields_of_batches(self, target: Target) -> set[str]:
        """Return the fields around the items that vary for one input. If all batches were equally large, any number
        there may be their size or their sum."""
        innermost = [path for path in self.paths[target] if not _leads_to(path, self.paths[target] - {path})]
        inside = tuple(".".join(step for step in path if isinstance(step, str)) + "." for path in innermost)
        runs = [run.effects.get(target, []) for run in self.origins.references]
        around = {path for item in chain(*runs) for path in item if not f"{path}.".startswith(inside)} - {ORIGIN}
        by_input = [grouped((item[ORIGIN], item) for item in run if ORIGIN in item) for run in runs]
        written = (effect for run in self._unsplit.recorded for effect in run.effects.get(target, ()))
        has_one_size = len({len(_split(effect, self.paths[target])) for effect in written}) == 1

        def describes_batch(path: str) -> bool:
            seen = {(origin, frozenset(own.get(path) for own in run[origin])) for run in by_input for origin in run}
            is_number = all(number_of(item.get(path, ())) is not None for item in runs[0])
            varies_for_one_input = len(seen) > len(dict(seen))
            return varies_for_one_input or (has_one_size and is_number)

        return set(filter(describes_batch, around))


def _batch_paths(target: Target, unsplit: Origins) -> set[ListPath]:
    """Return the lists at which a target takes batches. It takes none if each effect is known to have one input."""
    runs = [run.effects.get(target, []) for run in unsplit.recorded]
    checks = unsplit.checks.get(target, ())
    owners = ({index for check in checks for index in check.inputs_of(effect)} for effect in chain(*runs))
    if all(len(inputs) == 1 for inputs in owners):
        return set()
    candidates = dict.fromkeys(path for effect in chain(*runs) for path in _list_paths(_parts(effect)))
    return {path for path in list(candidates)[:LISTS_MAX] if _has_batches(path, target, unsplit)}


def _has_batches(path: ListPath, target: Target, unsplit: Origins) -> bool:
    """Return whether the lists at a path are batches. Their items take the place of the target's effects, to show which
    inputs they name on their own, and whether each input has equally many in all references."""
    lists = [_lists_at(path, run.effects.get(target, ())) for run in unsplit.recorded]
    runs = zip(unsplit.recorded, lists, strict=True)
    origins = unsplit.of(run._replace(effects=run.effects | {target: list(chain(*own))}) for run, own in runs)
    members: list[list[frozenset[int]]] = []
    has_several_inputs = False
    for run, own in zip(origins.references, lists, strict=True):
        inputs_of_items = map(origins.inputs_of, run.effects[target])
        named = [list(islice(inputs_of_items, len(items))) for items in own]
        has_several_inputs |= any(map(_differ, named))
        members.append([frozenset(chain(*inputs)) for inputs in named])
    plain, retimed, thinned = members  # The ordinary run, one with other timing, and one with fewer inputs.
    grows = target not in origins.checks and sum(map(len, retimed)) > len(frozenset().union(*retimed))
    is_fixed = set(plain) == set(retimed) and all(any(fewer <= inputs for inputs in plain) for fewer in thinned)
    # If the thinned run has written no list, the lists wait until they are full, as batches do.
    return has_several_inputs and not grows and not (is_fixed and thinned)


def _differ(inputs_of_items: Iterable[Collection[int]]) -> bool:
    return len({frozenset(inputs) for inputs in inputs_of_items if inputs}) > 1


def _list_paths(raw: object, path: ListPath = ()) -> Iterator[ListPath]:
    """Yield where the value at `path` has lists of several items."""
    value = parsed(raw)
    children: list[tuple[str | Each, object]] = []
    if isinstance(value, dict):
        children += value.items()
    elif isinstance(value, list | tuple):
        children += [(Each.ITEM, item) for item in value]
    elif len(lines := _children(raw, Each.LINE)) > 1:
        children += [(Each.LINE, line) for line in lines]
    if len(children) > 1 and not isinstance(value, dict):
        yield (*path, children[0][0])
    if len(path) < DEPTH_MAX:
        yield from (found for step, child in children for found in _list_paths(child, (*path, step)))


def _lists_at(path: ListPath, effects: Iterable[Fields]) -> list[list[Fields]]:
    """Return the items of each list that these effects have at a path, without the fields around them."""
    values = list(map(_parts, effects))
    for step in path[:-1]:
        values = [child for value in values for child in _children(value, step)]
    return [[flattened(item=item) for item in _children(value, path[-1])] for value in values]


def _children(raw: object, step: str | Each) -> list[object]:
    """Return the member with a name, or the items of a list. A value that is no list is a batch of one."""
    if step is Each.LINE and isinstance(raw, bytes | str):
        data = raw if isinstance(raw, bytes) else raw.encode(errors="surrogatepass")
        return [part for line in data.splitlines() if line.strip() for part in _objects_in(line)]
    value = parsed(raw)
    if isinstance(step, Each):
        return list(value) if isinstance(value, list | tuple) else [raw]
    return [value[step]] if isinstance(value, dict) and step in value else []


def _objects_in(line: bytes) -> list[object]:
    """Return the objects of JSON that follow each other in a line, as in `{"id": 1}{"id": 2}`; otherwise the line."""
    parts = BETWEEN_OBJECTS.split(line)
    return list(parts) if len(parts) > 1 and all(isinstance(parsed(part), dict) for part in parts) else [line]


def _parts(effect: Fields) -> object:
    return effect.parts if isinstance(effect, Flattened) else {}


def _split(effect: Fields, paths: Set[ListPath]) -> list[Fields]:
    if not (paths and _parts(effect)):
        return [effect]
    return [flattened(**parts) for parts in _pieces(_parts(effect), (), paths) if isinstance(parts, dict)]


def _pieces(raw: object, path: ListPath, paths: Set[ListPath]) -> list[object]:
    """Return a copy of the value at `path` for each item of the batches in it, with only that item."""
    for each in Each:
        if _leads_to((*path, each), paths):
            return [piece for item in _children(raw, each) for piece in _pieces(item, (*path, each), paths)]
    value = parsed(raw)
    if not isinstance(value, dict) or not (names := [name for name in value if _leads_to((*path, name), paths)]):
        return [raw]
    around = {name: member for name, member in value.items() if name not in names}
    return [around | {name: piece} for name in names for piece in _pieces(value[name], (*path, name), paths)]


def _leads_to(start: ListPath, paths: Set[ListPath]) -> bool:
    return any(path[: len(start)] == start for path in paths)
