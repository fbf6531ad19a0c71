"""This module reduces an effect to its *summary*, such as `row orders {status: paid}`, of which outcomes are made.

A summary leaves out ids, times, amounts and all that is copied from the input, so a system has few of them, whatever
its samples are. It shows two sorts of fields:

* A *state* has a name such as `status` or `eventType`, and one of a few words as its value.
* A *departure* is any other field that has only one value without faults, and now has another word, 0, or no value.
  For any other change of a constant (`values.py`), an outcome shows the value `another`.
"""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.sim.testing.judging.fields import Fields, grouped, name_of, words_of
from odradek.sim.testing.judging.model import Input, Target
from odradek.sim.testing.judging.per_input import VALUES_MAX
from odradek.sim.testing.judging.roles import is_log_line
from odradek.sim.testing.reporting.redaction import is_secret_field

STATE_NAME: Final = re.compile(
    r"(^| )(status|state|stage|phase|result|outcome|decision|verdict|type|kind|event|event name|action|command|success"
    r"|ok|approved|accepted|confirmed|paid|cancell?ed|sent|published|processed)$"
)
NUMBERED_STATES: Final = ("status", "state")
"""Fields with these names may hold the position of a value in an enumeration."""
NOT_SHOWN: Final = re.compile(r"error|exception|reason|attempt|retry|retries|redeliver|(content|media).?type", re.I)
WORD_VALUE: Final = re.compile(r"[^\W\d](?:[^\W\d]|[ .-](?=\w)){0,59}(?:(?<=[vV])\d)?")
UNDER_WAY: Final = re.compile(r"retry|pending|processing|progress|waiting|queued", re.IGNORECASE)
"""A state with such a word says that the work is still to be done."""
STATES_MAX: Final = 3
"""A summary has at most so many states."""
SAMPLES_MIN: Final = 10
"""A field counts as constant if it has the same value in at least so many effects."""
NO_VALUE: Final = "null"
NOUNS: Final = {"the table ": "row ", "the collection ": "document ", "the deletions ": "deletion ", "the ": ""}
PORT: Final = re.compile(r"^((?:[A-Z]+|mail via) [^/]+):\d+(?=/|$)")
RESERVED: Final = re.compile(r"[;#\[\]]")
"""These characters have a meaning in the file of approved outcomes."""
LIKE_FIELDS: Final = re.compile(r"(?<= )\{|[:,](?= |$)")
"""In the name of a target, these characters would look like its fields."""

Shown = tuple[tuple[str, str], ...]
"""The names and the values of some fields, sorted."""


class Summary(NamedTuple):
    """This is what an outcome shows of one effect."""

    target: Target
    states: Shown = ()
    departures: Shown = ()
    is_log_line: bool = False

    @property
    def without_departures(self) -> Summary:
        return self._replace(departures=())

    def with_changes(self, paths: Iterable[str]) -> Summary:
        """Return this summary with a departure for each of these fields that it does not show yet."""
        shown = dict(_shown(path, "another") for path in sorted(paths)[:VALUES_MAX]) | dict(self.departures)
        return self._replace(departures=tuple(sorted({*self.departures, *shown.items()})))

    def __str__(self) -> str:
        fields = ", ".join(f"{name}: {value}" for name, value in sorted({*self.states, *self.departures}))
        return label_of(self.target.name) + f" {{{plain_text(fields)}}}" * bool(fields)


class Summaries:
    """This class summarises effects. It learns from the `effects` of the runs without faults, each with its input."""

    def __init__(self, effects: Iterable[tuple[Target, Fields, Input]]) -> None:
        effects = list(effects)
        values: dict[tuple[Target, str], set[frozenset[str]]] = {}
        for target, effect, source in effects:
            for path in filter(_is_named_as_state, effect):
                if not _is_copied(path, effect[path][0], source) or len(set(effect[path])) > 1:
                    values.setdefault((target, path), set()).add(frozenset(effect[path]))
        self._varying = {
            field for field, seen in values.items() if len(seen) > VALUES_MAX or any(len(own) > 1 for own in seen)
        }
        """The fields that are named like states, but have too many values, or several in one effect."""
        alike = grouped(((target, self._states(target, effect, source)), effect) for target, effect, source in effects)
        self.constants = {sort: constants_of(own) for sort, own in alike.items()}
        """The fields that have only one value in the effects with the same target and states."""

    def of(self, target: Target, effect: Fields, source: Input) -> Summary:
        """Return the summary of an effect of the input `source`."""
        states = self._states(target, effect, source)
        departures = set()
        for path, usual in self.constants.get((target, states), {}).items():
            for value in effect.get(path, (NO_VALUE,)):
                if value != usual and (value == "0" or WORD_VALUE.fullmatch(value)):
                    departures.add(_shown(path, value))
        return Summary(target, states, tuple(sorted(departures)[:STATES_MAX]), is_log_line(target, effect))

    def _states(self, target: Target, effect: Fields, source: Input) -> Shown:
        states = []
        for path in sorted(filter(_is_named_as_state, effect), key=lambda path: (path.count("."), path)):
            value = effect[path][0]
            is_position = value.isdecimal() and len(value) <= 3 and words_of(path)[-1] in NUMBERED_STATES
            is_varying = (target, path) in self._varying or _is_copied(path, value, source)
            if (is_position or WORD_VALUE.fullmatch(value)) and not is_varying:
                states.append(_shown(path, value))
        return tuple(sorted(set(states[:STATES_MAX])))


def label_of(name: str) -> str:
    """Return what outcomes call a target or a source of inputs. A port is left out, because `--real` changes it."""
    if " " not in name:
        return f"topic {name}"
    beginning = next(filter(name.startswith, NOUNS), "")
    name = NOUNS.get(beginning, "") + name.removeprefix(beginning)
    return LIKE_FIELDS.sub("?", plain_text(PORT.sub(r"\1", name)))


def plain_text(text: str) -> str:
    """Return a text without the characters that the approved file cannot hold."""
    printable = "".join(character if character.isprintable() else "?" for character in text)
    return RESERVED.sub("?", " ".join(printable.split()))


def _shown(path: str, value: str) -> tuple[str, str]:
    name = " ".join(re.findall(r"[\w@$-]+", name_of(path))) or "?"
    return name, value.lower() if value in ("True", "False") else value


@lru_cache(maxsize=4096)
def _is_named_as_state(path: str) -> bool:
    return bool(STATE_NAME.search(" ".join(words_of(name_of(path))))) and _may_be_shown(path)


def _may_be_shown(path: str) -> bool:
    """Return whether the approved file may have the value of a field. It is compared in any case."""
    return not (NOT_SHOWN.search(path) or is_secret_field(name_of(path)))


def _is_copied(path: str, value: str, source: Input) -> bool:
    """Return whether the input has this value. A number or a truth value counts only under the same name."""
    needs_name = value.isdecimal() or value in ("True", "False")
    texts = (own for other, own in source.fields.items() if not needs_name or name_of(other) == name_of(path))
    return any(value.lower() == text.lower() for own in texts for text in own)


def meanings(fields: Iterable[tuple[str, str]]) -> list[str]:
    """Return the values of some fields. For a flag that is set, such as `cancelled: true`, its name says more."""
    return [name if value == "true" else value for name, value in fields]


def constants_of(effects: Sequence[Fields]) -> dict[str, str]:
    """Return the fields that have one and the same value in all these effects; none if there are too few."""
    is_enough = len(effects) >= SAMPLES_MIN
    first = {path: values[0] for path, values in effects[0].items() if _may_be_shown(path) and is_enough}
    return {path: value for path, value in first.items() if all(set(own.get(path, ())) == {value} for own in effects)}
