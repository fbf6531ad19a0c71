"""This module splits records, rows and HTTP requests into named fields, so that all of them are compared in one way."""

import json
import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.sim.testing.observing.following import WORD

Fields = dict[str, tuple[str, ...]]
"""The values of each field as text, by a path such as `value.lines.price`. A field inside a list has several values."""

NUMBER: Final = re.compile(r"-?\d+(?:\.\d+)?(?:e[-+]\d+)?")
DIGITS: Final = re.compile(r"[0-9a-f]{8,}|\d+")
TEXT_FIELD: Final = re.compile(r"[\w.-]+")
LETTERS: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
IDENTIFIER: Final = re.compile(r"[^\W\d]+")
STATE_VALUE: Final = re.compile(r"\d{1,3}|[^\W\d]{1,40}")
"""What a state looks like: a word, or the position of a value in an enumeration."""
LABEL_CHARS_MAX: Final = 60
TEXT_FIELDS_MAX: Final = 20
DEPTH_MAX: Final = 20
PATHS_MAX: Final = 300
"""The judge learns about at most so many fields of the inputs, and of the effects in one target."""
ORIGIN: Final = "origin"
"""The field with which `origins.py` labels an effect. It names the inputs of that effect alike in every run."""
WHOLE: Final = -2
WORDS: Final = -1
PARTS: Final = (WHOLE, WORDS, 0, 1, 2)
"""The values of `Selector.part` that are tried: the whole field, its words, and its first three runs of digits."""


class Selector(NamedTuple):
    """A selector names the part of a field that may hold an id."""

    path: str
    part: int
    """`WHOLE`, `WORDS`, or the index of a run of digits. With the latter, `invoice-17` matches `order-17`."""

    def values(self, fields: Fields) -> list[str]:
        texts = [text.lower() for text in fields.get(self.path, ())]
        if self.part == WHOLE:
            return texts
        if self.part == WORDS:
            return list(dict.fromkeys(word for text in texts for word in WORD.findall(text)))
        return [run.lstrip("0") or "0" for text in texts for run in DIGITS.findall(text)[self.part : self.part + 1]]


class Flattened(Fields):
    """These are the fields of some named values. `batches.py` needs those `parts` to split a batch."""

    parts: dict[str, object]


def flattened(**parts: object) -> Fields:
    """Return the fields of some named values. Bytes are read as JSON if possible, and otherwise as text."""
    values = grouped(leaf for name, part in parts.items() for leaf in _leaves(name, part, 0))
    fields = Flattened((path, tuple(texts)) for path, texts in values.items())
    fields.parts = parts
    return fields


def parsed(raw: object) -> object:
    """Return the value of a text of JSON. Anything else is returned as it is."""
    try:
        text = raw.decode(errors="surrogateescape") if isinstance(raw, bytes) else raw
        return json.loads(text) if isinstance(text, str) else raw
    except ValueError, RecursionError:
        return raw


def grouped[Key, Item](pairs: Iterable[tuple[Key, Item]]) -> dict[Key, list[Item]]:
    """Return the items that come with each key, in their order."""
    groups: dict[Key, list[Item]] = {}
    for key, item in pairs:
        groups.setdefault(key, []).append(item)
    return groups


def paths_of(items: Iterable[Fields]) -> list[str]:
    """Return the first `PATHS_MAX` paths of these items, in the order of their first occurrence."""
    return list(dict.fromkeys(path for fields in items for path in fields))[:PATHS_MAX]


def name_of(path: str) -> str:
    """Return the last part of a path, such as `price` for `value.lines.price`."""
    return path.rpartition(".")[2]


@lru_cache(maxsize=4096)
def field_label(path: str) -> str:
    """Return what the approved file calls a field, such as `lines.price` for `value.lines.price`."""
    return re.sub(r"[^\w.@$-]+", "_", re.sub(r"^(value|row|body)\.(?=.)", "", path))[:LABEL_CHARS_MAX]


@lru_cache(maxsize=4096)
def words_of(name: str) -> tuple[str, ...]:
    """Return the words of a name in lower case, such as `order` and `id` for `orderId` or `ORDER_ID`."""
    return tuple(word.lower() for word in LETTERS.findall(name))


def number_of(values: tuple[str, ...]) -> float | None:
    """Return the value of a field if it is a single number."""
    return float(values[0]) if len(values) == 1 and NUMBER.fullmatch(values[0]) else None


def _leaves(path: str, value: object, depth: int) -> Iterator[tuple[str, str]]:
    if depth > DEPTH_MAX or value is None:
        return
    if isinstance(value, bytes):
        yield from _leaves_of_bytes(path, value, depth)
    elif isinstance(value, dict):
        for name, member in value.items():
            yield from _leaves(f"{path}.{name}", member, depth + 1)
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _leaves(path, item, depth + 1)
    elif isinstance(value, float):
        yield path, f"{value:.12g}"  # The last digits of a sum depend on the order of its terms.
    else:
        yield path, str(value)


def _leaves_of_bytes(path: str, data: bytes, depth: int) -> Iterator[tuple[str, str]]:
    if len(data) in (4, 8) and data.startswith(b"\0\0"):  # This is how Kafka's serializers write a small integer.
        yield path, str(int.from_bytes(data))
    elif (value := parsed(data)) is not data:
        yield from _leaves(path, value, depth + 1)
    else:
        text = data.decode(errors="surrogateescape").rstrip("\r\n")
        yield path, text
        if 1 < len(words := TEXT_FIELD.findall(text)) <= TEXT_FIELDS_MAX:
            yield from ((f"{path}.word {number}", word) for number, word in enumerate(words, 1))
