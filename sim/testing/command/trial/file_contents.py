"""This module searches a file that a service has written for the inputs of the test, in any text format."""

import os
import re
from collections.abc import Sequence
from enum import Enum, auto
from functools import cached_property
from typing import Final

from odradek.sim.testing.judging.fields import NUMBER, WORDS
from odradek.sim.testing.judging.model import Input
from odradek.sim.testing.judging.per_input import Ids, unique_fields
from odradek.sim.testing.observing.following import WORD

FILE_BYTES_MAX: Final = 1 << 22
"""Only so much of the end of a file is searched."""
MENTIONS_MAX: Final = 20
"""Only so many mentions of one input are examined for its other values."""
LAYOUT_CHARS: Final = 40
"""A format may put so many characters between two values of an input, for a name and for blanks."""
LETTERS_OR_DIGITS: Final = re.compile(r"[^\W\d_]+|\d+")
"""Values are compared by these parts, since formats differ in their quotes and suffixes, as in `250i`."""


class Holds(Enum):
    """This is what a file has of the inputs."""

    NO_IDS = auto()
    IDS = auto()
    """It has the ids of some inputs, mostly without their other values."""
    WHOLE_INPUTS = auto()
    """Most of the inputs that it names stand there with all the values of their bodies."""


class InputFinder:
    """This class recognises the inputs of one test in files."""

    def __init__(self, inputs: Sequence[Input]) -> None:
        self._inputs = inputs

    @cached_property
    def _ids(self) -> Ids:
        """The input that each id names. Numbers count as ids only if the inputs have no others, and words without a
        digit or a sign never do. An id is a whole field or one of its words, and not just a run of its digits."""
        unique = [ids for source, ids in unique_fields(self._inputs) if source.part <= WORDS]
        ids = {word: index for of_field in unique for word, index in of_field.items() if not word.isalpha()}
        return {word: index for word, index in ids.items() if not NUMBER.fullmatch(word)} or ids

    def search(self, path: str) -> Holds:
        """Return what the file at a real path holds. One that cannot be read holds no ids."""
        text = _text_of(path)
        mentions: dict[int, list[int]] = {}
        for word in WORD.finditer(text):
            if word[0] in self._ids:
                mentions.setdefault(self._ids[word[0]], []).append(word.start())
        if mentions and all(map(NUMBER.fullmatch, self._ids)) and 2 * len(mentions) <= len(self._inputs):
            return Holds.NO_IDS  # Any text has a few numbers, so it must have those of most inputs.
        whole = [index for index, positions in mentions.items() if self._is_whole(index, text, positions)]
        if 2 * len(whole) > len(mentions):
            return Holds.WHOLE_INPUTS
        return Holds.IDS if mentions else Holds.NO_IDS

    def _is_whole(self, index: int, text: str, positions: list[int]) -> bool:
        """Return whether all values of an input stand near one of the positions of its id."""
        fields = self._inputs[index].fields
        values = [value.lower() for name in fields if name.startswith("value") for value in fields[name]]
        parts = set(LETTERS_OR_DIGITS.findall(" ".join(values)))
        reach = sum(len(value) + LAYOUT_CHARS for value in values)
        nearby = (text[max(0, position - reach) : position + reach] for position in positions[:MENTIONS_MAX])
        return any(parts.issubset(LETTERS_OR_DIGITS.findall(own)) for own in nearby)


def _text_of(path: str) -> str:
    """Return the end of a regular file in lower case, or nothing."""
    if not os.path.isfile(path):
        return ""
    try:
        with open(path, "rb") as file:
            file.seek(max(0, os.path.getsize(path) - FILE_BYTES_MAX))
            data = file.read(FILE_BYTES_MAX)
    except OSError:
        return ""
    return data.decode("utf-16" if data.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8", errors="replace").lower()
