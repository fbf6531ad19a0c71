"""This module finds the inputs behind each effect of a run.

An effect belongs to an input if it repeats an id of that input, or has an id that the system has made for it
(`made_ids.py`). Such an id differs from run to run, so it is resolved within each run: it belongs to the input in whose
effects or responses it occurs. An effect with that id may in turn introduce further ids, such as that of a payment.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import product
from typing import Final

from odradek.sim.testing.judging.fields import NUMBER, ORIGIN, WHOLE, WORDS, Fields, Selector, grouped, name_of
from odradek.sim.testing.judging.made_ids import RESPONSES, MadeId, MadeIds, Owned, OwnedEffects
from odradek.sim.testing.judging.model import Input, Observation, References, Role, Target
from odradek.sim.testing.judging.per_input import Ids, PerInput, learn_per_input, uncovered, unique_fields
from odradek.sim.testing.judging.roles import Roles

STEPS_MAX: Final = 8
"""An input is followed through so many ids in a row."""
LEARNING_STEPS_MAX: Final = 50
ID_FIELDS_MAX: Final = 8
"""A target may hold several sorts of effects, each with the id in another field. It gets at most so many checks."""

Orphans = list[tuple[Target, Fields]]
"""Effects that share a made id which belongs to no input, as when the response with that id was lost."""


class Origins:
    """This class attributes the effects of one test: first by the ids of inputs, and then by made ids. `named` has
    the roles that the user has assigned."""

    def __init__(self, inputs: Sequence[Input], named: Mapping[str, Role], references: References) -> None:
        self._ids: Ids = {_label(index): index for index in range(len(inputs))}
        """The input that each value of `ORIGIN` names."""
        self.inputs = inputs
        self._named = named
        self.roles = roles = Roles(named, inputs, references.plain)
        self.recorded = references
        """The references as they were given. In `references`, each effect is labelled with its inputs."""
        self.checks: dict[Target, list[PerInput]] = {}
        unique = unique_fields(inputs)
        for target in roles.compared:
            self._add_checks(target, references, unique)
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
        self.references = References(*map(self.labelled, references))
        for target in roles.compared:
            if all(ORIGIN in effect for run in self.references for effect in self.uncovered(target, run)):
                self._add_checks(target, self.references, [(Selector(ORIGIN, WHOLE), self._ids)])

    def of(self, references: Iterable[Observation]) -> Origins:
        """Return what other references show about the same inputs."""
        return Origins(self.inputs, self._named, References(*references))

    def _add_checks(self, target: Target, references: References, id_fields: list[tuple[Selector, Ids]]) -> None:
        for _ in range(ID_FIELDS_MAX):
            rest = [self.uncovered(target, run) for run in references]
            if (check := learn_per_input(target, rest, references, id_fields)) is None:
                return
            if target in self.roles.targets(Role.DEAD_LETTERS):  # A fault can change the error that they describe.
                check = check.without_fields(check.paths)
            self.checks.setdefault(target, []).append(check)

    def uncovered(self, target: Target, run: Observation) -> list[Fields]:
        """Return the effects in a target that none of its `checks` covers."""
        return uncovered(run.effects.get(target, []), self.checks.get(target, ()))

    def labelled(self, observation: Observation) -> Observation:
        """Return the observation with `ORIGIN` in each effect whose inputs are known."""
        owned = self._by_made_ids(self._by_ids_of_inputs(observation))
        locations = observation.written.items()
        at = {(topic, str(partition), str(offset)): index for index, ((topic, partition), offset) in locations}
        topics = {record.topic for record in self.inputs}
        effects = dict(observation.effects)
        for target in effects.keys() & owned.keys():
            effects[target] = []
            for effect, inputs in owned[target]:
                found = inputs or _by_offset(effect, at, topics) or self._by_number(target, effect)
                effects[target].append({**effect, ORIGIN: tuple(map(_label, sorted(found)))} if found else effect)
        return observation._replace(effects=effects)

    def inputs_of(self, effect: Fields) -> list[int]:
        """Return the inputs of a labelled effect."""
        return [self._ids[label] for label in effect.get(ORIGIN, ())]

    def orphans(self, labelled: Observation, targets: Sequence[Target]) -> list[Orphans]:
        """Return the effects in these targets that have made ids and no input, grouped by those ids. An effect in
        a target that only faults reach joins the group whose id it mentions."""
        groups: list[tuple[set[MadeId], Orphans]] = []
        for target in targets:
            for effect in labelled.effects.get(target, ()):
                if ORIGIN in effect or not (ids := set(self._made.held_by(target, effect))):
                    continue
                members = [(target, effect)]
                for group in [group for group in groups if group[0] & ids]:
                    groups.remove(group)
                    ids |= group[0]
                    members += group[1]
                groups.append((ids, members))
        for target, effects in labelled.effects.items():
            if target in self.roles.assignments or not self.roles.is_judged(target, labelled):
                continue
            for effect, (ids, members) in product(effects, groups):
                if ORIGIN not in effect and ids.intersection(self._made.mentioned_by(target, effect)):
                    members.append((target, effect))
        return [members for _, members in groups]

    def _by_ids_of_inputs(self, observation: Observation) -> OwnedEffects:
        owned: OwnedEffects = {}
        for index, responses in observation.responses.items():
            for step, response in enumerate(responses):
                target = Target(f"{RESPONSES} step {step} of {self.inputs[index].topic}", is_append_only=True)
                owned.setdefault(target, []).append(Owned(response.fields, {index}))
        for target, effects in observation.effects.items():
            if self.roles.of(target, observation).role is not Role.IGNORED:
                owned[target] = [Owned(effect, self.named_inputs(target, effect)) for effect in effects]
        return owned

    def named_inputs(self, target: Target, effect: Fields) -> set[int]:
        """Return the inputs whose own ids an effect has. A number counts only in a field that a check has confirmed."""
        for check in self.checks.get(target, ()):
            if inputs := check.inputs_of(effect):
                return set(inputs)
        words = (word for path in effect for word in _words(effect, path))
        return {index for word in words for index in self._text_ids.get(word, ())}

    def _by_made_ids(self, direct: OwnedEffects) -> OwnedEffects:
        """Return the effects with the owners that made ids add."""
        owned = {target: [Owned(fields, set(inputs)) for fields, inputs in direct[target]] for target in direct}
        effects = [(target, effect) for target in owned for effect in owned[target]]
        pending = [(own, self._made.mentioned_by(target, own.fields)) for target, own in effects if not own.inputs]
        # Bookkeeping introduces no ids, since an entry of a cache may vanish without any harm.
        bookkeeping = self.roles.targets(Role.BOOKKEEPING)
        held = [(own, self._made.held_by(target, own.fields)) for target, own in effects if target not in bookkeeping]
        owners: dict[MadeId, list[int]] = {}
        for _ in range(STEPS_MAX):
            owners = grouped((made, index) for effect, ids in held for made in ids for index in effect.inputs) | owners
            found = [(effect, ids) for effect, ids in pending if not effect.inputs and owners.keys() & ids]
            if not found:
                break
            for effect, ids in found:
                known = [set(owners[made]) for made in ids if made in owners]
                fewest = min(map(len, known))  # An id that several inputs share counts only if there is no other.
                effect.inputs.update(*(inputs for inputs in known if len(inputs) == fewest))
        return owned

    def _by_number(self, target: Target, effect: Fields) -> set[int]:
        """Return the inputs whose numeric ids an effect has: as its key, or beside the name that they have in the
        input. The serial number of a row counts only if nothing else does."""
        if self._made.held_by(target, effect):
            return set()
        found: list[tuple[str, int]] = []
        for path in effect:
            words = _words(effect, path)
            for name, ids in self._numeric_ids:
                if path == "key" or path.lower().endswith(name) or name in words:
                    found += [(path, ids[word]) for word in words if word in ids]
        return {index for path, index in found if path != "row.id"} or {index for _, index in found}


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
