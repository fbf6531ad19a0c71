"""This module finds the inputs behind each effect of a run.

An effect belongs to an input if it repeats an id of that input, or has an id that the system has made for it
(`made_ids.py`). Such an id differs from run to run, so it is resolved within each run: it belongs to the input in whose
effects or responses it occurs. An effect with that id may in turn introduce further ids, such as that of a payment.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from odradek.sim.testing.judging.fields import NUMBER, WHOLE, WORDS, Fields, Selector, name_of
from odradek.sim.testing.judging.made_ids import RESPONSES, MadeId, MadeIds, Owned, OwnedEffects
from odradek.sim.testing.judging.model import Input, Observation, Role, Target
from odradek.sim.testing.judging.per_input import Ids, PerInput
from odradek.sim.testing.judging.roles import Roles

ORIGIN: Final = Selector("origin", WHOLE)
"""A field that `Origins.labelled` adds to effects. It names their inputs alike in every run."""
STEPS_MAX: Final = 8
"""An input is followed through so many ids in a row."""
LEARNING_STEPS_MAX: Final = 50

Orphans = list[tuple[Target, Fields]]
"""Effects that share a made id which belongs to no input, as when the response with that id was lost."""


class Origins:
    """This class attributes the effects of one test. `unique` has the fields of the inputs that can serve as ids, and
    `checks` the fields of each target that are known to repeat one."""

    def __init__(
        self,
        inputs: Sequence[Input],
        unique: list[tuple[Selector, Ids]],
        checks: Mapping[Target, Sequence[PerInput]],
        roles: Roles,
        references: Sequence[Observation],
    ) -> None:
        self.ids: Ids = {_label(index): index for index in range(len(inputs))}
        """The input that each value of `ORIGIN` names."""
        self._inputs = inputs
        self._roles = roles
        self._checks = {target: tuple(own) for target, own in checks.items()}
        self._text_ids: dict[str, set[int]] = {}
        self._numeric_ids = [(name_of(source.path).lower(), ids) for source, ids in unique if source.part == WHOLE]
        for source, ids in unique:
            for word, index in ids.items():
                # A plain word out of a sentence, such as "cancelled", would be found in the effects of other inputs.
                if not NUMBER.fullmatch(word) and (source.part == WHOLE or not word.isalpha()):
                    self._text_ids.setdefault(word, set()).add(index)
        given = {text.lower() for record in inputs for texts in record.fields.values() for text in texts}
        self._made = MadeIds(given, {target for run in references for target in run.effects})
        direct = list(map(self._by_ids_of_inputs, references))
        for _ in range(LEARNING_STEPS_MAX):
            if not self._made.learn(list(map(self._by_made_ids, direct))):
                break

    def labelled(self, observation: Observation) -> Observation:
        """Return the observation with `ORIGIN` in each effect whose inputs are known."""
        owned = self._by_made_ids(self._by_ids_of_inputs(observation))
        locations = observation.written.items()
        at = {(topic, str(partition), str(offset)): index for index, ((topic, partition), offset) in locations}
        topics = {record.topic for record in self._inputs}
        effects = dict(observation.effects)
        for target in effects.keys() & owned.keys():
            effects[target] = []
            for effect, inputs in owned[target]:
                found = inputs or _by_offset(effect, at, topics) or self._by_number(target, effect)
                effects[target].append({**effect, ORIGIN.path: tuple(map(_label, sorted(found)))} if found else effect)
        return observation._replace(effects=effects)

    def inputs_of(self, effect: Fields) -> list[int]:
        """Return the inputs of a labelled effect."""
        return [self.ids[label] for label in effect.get(ORIGIN.path, ())]

    def orphans(self, labelled: Observation, targets: Sequence[Target]) -> list[Orphans]:
        """Return the effects in these targets that have made ids and no input, grouped by those ids. An effect in
        a target that only faults reach joins the group whose id it mentions."""
        groups: list[tuple[set[MadeId], Orphans]] = []
        for target in targets:
            for effect in labelled.effects.get(target, ()):
                if ORIGIN.path in effect or not (ids := set(self._made.held_by(target, effect))):
                    continue
                members = [(target, effect)]
                for group in [group for group in groups if group[0] & ids]:
                    groups.remove(group)
                    ids |= group[0]
                    members += group[1]
                groups.append((ids, members))
        for target, effects in labelled.effects.items():
            if target in self._roles.assignments or not self._roles.is_judged(target, labelled):
                continue
            for effect, (ids, members) in product(effects, groups):
                if ORIGIN.path not in effect and ids.intersection(self._made.mentioned_by(target, effect)):
                    members.append((target, effect))
        return [members for _, members in groups]

    def _by_ids_of_inputs(self, observation: Observation) -> OwnedEffects:
        owned: OwnedEffects = {}
        for index, responses in observation.responses.items():
            for step, response in enumerate(responses):
                target = Target(f"{RESPONSES} step {step} of {self._inputs[index].topic}", True)
                owned.setdefault(target, []).append(Owned(response.fields, frozenset([index])))
        for target, effects in observation.effects.items():
            if self._roles.of(target, observation).role is not Role.IGNORED:
                owned[target] = [Owned(effect, self._named_inputs(target, effect)) for effect in effects]
        return owned

    def _named_inputs(self, target: Target, effect: Fields) -> frozenset[int]:
        for check in self._checks.get(target, ()):
            if inputs := check.inputs_in([effect]):
                return frozenset(inputs)
        words = (word for path in effect for word in _words(effect, path))
        return frozenset(index for word in words for index in self._text_ids.get(word, ()))

    def _by_made_ids(self, direct: OwnedEffects) -> OwnedEffects:
        """Return the effects with the owners that made ids add."""
        owned = {target: list(effects) for target, effects in direct.items()}
        pending = {
            (target, position): self._made.mentioned_by(target, effect.fields)
            for target, effects in owned.items()
            for position, effect in enumerate(effects)
            if not effect.inputs
        }
        found = [(target, effect) for target, effects in owned.items() for effect in effects if effect.inputs]
        owners: dict[MadeId, set[int]] = {}
        for _ in range(STEPS_MAX):
            if not (pending and found):
                break
            owners = self._claims(found) | owners
            found = []
            for (target, position), ids in list(pending.items()):
                if known := [owners[made] for made in ids if made in owners]:
                    fewest = min(map(len, known))  # An id that several inputs share counts only if there is no other.
                    inputs = frozenset(index for own in known if len(own) == fewest for index in own)
                    owned[target][position] = owned[target][position]._replace(inputs=inputs)
                    found.append((target, owned[target][position]))
                    del pending[target, position]
        return owned

    def _claims(self, effects: list[tuple[Target, Owned]]) -> dict[MadeId, set[int]]:
        """Return the inputs of each id in these effects. Bookkeeping introduces no ids, since an entry of a cache may
        vanish without any harm."""
        bookkeeping = self._roles.targets(Role.BOOKKEEPING)
        claims: dict[MadeId, set[int]] = {}
        for target, effect in effects:
            if target not in bookkeeping:
                for made in self._made.held_by(target, effect.fields):
                    claims.setdefault(made, set()).update(effect.inputs)
        return claims

    def _by_number(self, target: Target, effect: Fields) -> set[int]:
        """Return the inputs whose numeric ids an effect has: as its key, or beside the name that they have in the
        input. The serial number of a row counts only if nothing else does."""
        if self._made.held_by(target, effect):
            return set()
        found = list(self._numbers_in(effect))
        return {index for path, index in found if path != "row.id"} or {index for _, index in found}

    def _numbers_in(self, effect: Fields) -> Iterator[tuple[str, int]]:
        for path in effect:
            words = _words(effect, path)
            for name, ids in self._numeric_ids:
                if path == "key" or path.lower().endswith(name) or name in words:
                    yield from ((path, ids[word]) for word in words if word in ids)


def _by_offset(effect: Fields, at: dict[tuple[str, str, str], int], topics: set[str]) -> set[int]:
    """Return the inputs whose partition and offset an effect has. With several input topics, it must name one."""
    partitions = [values[0] for path, values in effect.items() if path.lower().endswith("partition")]
    offsets = [values[0] for path, values in effect.items() if path.lower().endswith("offset")]
    mentioned = [topic for topic in topics if len(topics) == 1 or (topic,) in effect.values()]
    return {at[location] for location in product(mentioned, partitions, offsets) if location in at}


def _words(effect: Fields, path: str) -> set[str]:
    return {word for part in (WHOLE, WORDS) for word in Selector(path, part).values(effect)}


def _label(index: int) -> str:
    return f"origin_in_input_{index}"
