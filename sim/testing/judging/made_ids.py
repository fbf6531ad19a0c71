"""This module learns which fields hold the ids that a system makes, such as the UUID or the serial number of an order.

The inputs that have caused an effect are its *owners*. An effect that repeats no id of an input can still get an owner
through a made id: if the response to a request names order 7, that request owns the row of order 7.

A *column* is one field of all effects in one target. It may hold ids if, in each reference (a run without faults), none
of its values has more than one owner.

A textual id is recognised wherever it occurs. A number is not, because order 7 is not payment 7. So each column of
numbers belongs to a *series*: the columns whose numbers come from one counter, such as `orders.id` and
`payments.order_id`. Equal numbers are the same id only within one series. A column can join a series if it has only
numbers of that series, with no other owners. `Evidence` decides between several series that fit.
"""

import re
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from odradek.sim.testing.judging.fields import WHOLE, WORDS, Fields, Selector, grouped, name_of, paths_of, words_of
from odradek.sim.testing.judging.model import Target

RESPONSES: Final = "the responses of"
"""The responses to each step of a request count as a target here. Its name begins with these words."""
ID_WORDS: Final = frozenset({"id", "uuid", "key", "number", "no", "ref", "reference", "code", "path", "location"})
"""The last word in the name of a field that may introduce ids."""
FILLER_WORDS: Final = ID_WORDS | {"value", "row", "body", "data", "payload", "word", "the", "table", "response", "of"}
"""The words of a name that do not say what it identifies."""
TOKEN: Final = re.compile(r"[\w-]+")
FRESH_ID: Final = re.compile(r"(?=.*\d)(?=.*[a-z])[\w-]{8,}")
"""This fits a UUID, an ObjectId or `ord-1700000000000`. Such a word may be an id in a field of any name."""
IDS_MIN: Final = 3
"""The fewest ids that a column must have in all references together."""


class Column(NamedTuple):
    """A column is one field, or one run of digits in that field, of all effects in a target."""

    target: Target
    selector: Selector

    @property
    def own_nouns(self) -> set[str]:
        """What the name of the field says that it identifies, such as `order` for `orderId` or `order.id`."""
        return next(filter(None, map(_nouns, reversed(self.selector.path.split(".")[-2:]))), set())

    @property
    def nouns(self) -> set[str]:
        """What it identifies. For a field that is only called `id`, the name of the target says that."""
        return self.own_nouns or _nouns(self.target.name.rpartition(":")[2]) or _nouns(self.target.name)

    @property
    def is_named_as_id(self) -> bool:
        last_word = "".join(words_of(name_of(self.selector.path))[-1:])
        return last_word in ID_WORDS or last_word.endswith("id") or not self.own_nouns

    @property
    def is_primary_key(self) -> bool:
        return self.selector.path.lower() == "row.id"


class MadeId(NamedTuple):
    """This is one id in one run."""

    series: Column | None
    """For a number, the column that stands for its series: the one that was learned first. None for a text."""
    value: str


class Owned(NamedTuple):
    """This is an effect with the indexes of the inputs that have caused it, as far as they are known."""

    fields: Fields
    inputs: set[int]


OwnedEffects = dict[Target, list[Owned]]
Owners = dict[str, set[int]]
"""The inputs in whose effects each value of a column occurs."""


class Evidence(IntEnum):
    """This is why a column of numbers may belong to a series. A higher value is more convincing."""

    NONE = 0
    SAME_NUMBERS = 1
    NAME_OF_TARGET = 2
    """An example is the key of the topic `order-created` and the table `orders`."""
    NAME_OF_FIELD = 3
    DISTANT_RANGE = 4
    """The numbers also match in the retimed reference. There, each sequence of a database server counts in a range of
    its own, so the match is no coincidence."""


class MadeIds:
    """The columns that are known to hold made ids.

    `given` has the values of the inputs in lower case, which no service has made. `usual_targets` are the targets that
    occur in a reference.
    """

    def __init__(self, given: set[str], usual_targets: set[Target]) -> None:
        self._given = given
        self._usual_targets = usual_targets
        self._columns: dict[Target, dict[Selector, Column | None]] = {}
        """The fields of each target that hold ids, each with its `MadeId.series`."""

    def held_by(self, target: Target, effect: Fields) -> list[MadeId]:
        """Return the ids that an effect has in the columns for ids."""
        return [
            MadeId(series, value)
            for selector, series in self._columns.get(target, {}).items()
            for value in (selector.values(effect) if series else self._texts(Column(target, selector), effect))
        ]

    def mentioned_by(self, target: Target, effect: Fields) -> list[MadeId]:
        """Return all that may be an id in an effect, also within a text, as in a dead letter or a key of Redis."""
        if not self._columns:
            return []
        held = self.held_by(target, effect)
        if not held and (target in self._columns or target not in self._usual_targets):
            held = self._numbers_by_name(target, effect)
        selectors = (Selector(path, part) for path in effect for part in (WHOLE, WORDS))
        return held + [MadeId(None, word) for selector in selectors for word in selector.values(effect)]

    def learn(self, runs: Sequence[OwnedEffects]) -> bool:
        """Find further columns with ids, and return whether any was added.

        `runs` are the plain, the retimed and the thinned reference, in that order. A new column may reveal the owners
        of more effects, so the caller then updates the owners and calls again.
        """
        known = sum(map(len, self._columns.values()))
        unowned: dict[Column, list[Owners]] = {}
        for column in sorted(self._candidates(runs), key=lambda column: not column.is_primary_key):
            owners = [self._owners(column, run) for run in runs]
            counts = {len(inputs) for of_run in owners for inputs in of_run.values()}
            has_one_owner_each = counts == {1}
            lacks_owners = 0 in counts
            if sum(map(len, owners)) < IDS_MIN:
                continue
            if column.selector.part == WHOLE:
                if max(counts) == 1:
                    self._add(column, None)
            elif has_one_owner_each and column.is_named_as_id:
                evidence, series = self._best_series(column, owners, runs)
                is_vague = evidence <= Evidence.NAME_OF_TARGET and not column.target.name.startswith(RESPONSES)
                self._add(column, column if is_vague else series)
            elif lacks_owners:
                unowned[column] = owners
        if sum(map(len, self._columns.values())) > known:
            return True
        # Only the most convincing column is linked, because its target may bring a better series for the others.
        links = [(*self._best_series(column, owners, runs), column) for column, owners in unowned.items()]
        for evidence, series, column in sorted(links, key=lambda link: -link[0]):
            if evidence:
                self._add(column, series)
                return True
        return False

    def _add(self, column: Column, series: Column | None) -> None:
        self._columns.setdefault(column.target, {})[column.selector] = series

    def _candidates(self, runs: Sequence[OwnedEffects]) -> Iterator[Column]:
        """Yield each field that is not known yet: as a text, and as its first three numbers."""
        for target in dict.fromkeys(target for run in runs for target in run):
            effects = [effect.fields for run in runs for effect in run.get(target, ())]
            for path in paths_of(effects):
                has_long_ids = any(FRESH_ID.search(text) for effect in effects[:1] for text in effect.get(path, ()))
                for part in (WHOLE,) if has_long_ids else (WHOLE, 0, 1, 2):
                    if Selector(path, part) not in self._columns.get(target, ()):
                        yield Column(target, Selector(path, part))

    def _texts(self, column: Column, effect: Fields) -> list[str]:
        texts = []
        for text in column.selector.values(effect):
            if TOKEN.fullmatch(text) and column.is_named_as_id and not _is_small_number(text):
                texts.append(text)
            else:
                texts += filter(FRESH_ID.fullmatch, TOKEN.findall(text))
        return [text for text in texts if text not in self._given]

    def _owners(self, column: Column, run: OwnedEffects) -> Owners:
        owners: Owners = {}
        for effect, inputs in run.get(column.target, ()):
            is_text = column.selector.part == WHOLE
            for value in self._texts(column, effect) if is_text else column.selector.values(effect):
                owners.setdefault(value, set()).update(inputs)
        return owners

    def _series(self) -> dict[Column, list[Column]]:
        """Return the columns of each series, by the first one."""
        columns = ((target, *entry) for target, selectors in self._columns.items() for entry in selectors.items())
        return grouped((series, Column(target, selector)) for target, selector, series in columns if series)

    def _best_series(
        self, column: Column, owners: list[Owners], runs: Sequence[OwnedEffects]
    ) -> tuple[Evidence, Column]:
        """Return the series that a column most likely belongs to; the column itself if none fits."""
        best = Evidence.NONE, column
        plain, retimed, thinned = (of_run.keys() for of_run in owners)
        for series, members in self._series().items():
            if not all(_agrees(own, self._owners(series, run)) for own, run in zip(owners, runs, strict=True)):
                continue
            evidence = _evidence_of_names(column, members)
            if plain and retimed and _are_distant(list(plain), list(retimed)):
                evidence = Evidence.DISTANT_RANGE
            elif plain == thinned:  # These numbers do not depend on the inputs.
                continue
            if evidence > best[0]:
                best = evidence, series
        return best

    def _numbers_by_name(self, target: Target, effect: Fields) -> list[MadeId]:
        """Return the likeliest numeric id of an effect that no reference has shown, so that only names can decide."""
        best = Evidence.NONE
        found: list[MadeId] = []
        for series, members in self._series().items():
            for path, number in _named_numbers(effect):
                column = Column(target, Selector(path, 0))
                evidence = _evidence_of_names(column, members)
                if evidence > best and (evidence > Evidence.SAME_NUMBERS or not column.own_nouns):
                    best = evidence
                    found = [MadeId(series, number)]
        return found


def _named_numbers(effect: Fields) -> Iterator[tuple[str, str]]:
    """Yield the numbers of an effect, each with its path or, within a text, with the word before it."""
    for path, texts in effect.items():
        for text in texts:
            words = TOKEN.findall(text)
            for name, word in zip([path, *words], words, strict=False):
                if word.isdecimal():
                    yield name, word


def _evidence_of_names(column: Column, members: list[Column]) -> Evidence:
    if column.is_primary_key and any(member.is_primary_key for member in members):
        return Evidence.NONE  # Each table counts for itself.
    nouns = {noun for member in members for noun in member.nouns}
    if column.own_nouns and column.own_nouns <= nouns:
        return Evidence.NAME_OF_FIELD
    if not column.is_named_as_id:
        return Evidence.NONE
    return Evidence.NAME_OF_TARGET if column.nouns & nouns else Evidence.SAME_NUMBERS


def _agrees(column: Owners, series: Owners) -> bool:
    return all(value in series and inputs <= series[value] for value, inputs in column.items())


def _are_distant(numbers: list[str], others: list[str]) -> bool:
    return set(numbers).isdisjoint(others) and min(map(len, others)) > 3


def _is_small_number(text: str) -> bool:
    return text.isdecimal() and len(text) < 8


def _nouns(name: str) -> set[str]:
    return {word.removesuffix("s") for word in words_of(name)} - FILLER_WORDS
