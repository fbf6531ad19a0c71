"""This module has the mappings of a file of declarations, in YAML or in JSON. They know the line of each field, and
check the types of their values.

YAML would guess a type for text without quotes, and make `no` false and `010` eight. Here such text stays text, and
only the field that it stands in decides whether it is a number or a boolean.
"""

import json
import re
from collections.abc import Iterable

from odradek.io.base.words import suggestion
from odradek.io.tools.formats.jsonlines import BadLine

TEXT_CHARS_MAX = 8191
"""A string of Kafka's protocol has at most 32,767 bytes, and a character takes up to four."""
JSON_LITERAL = re.compile(r"true|false|-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
TYPOGRAPHIC_QUOTES = ("“", "”", "„", "‘", "’", "«")


class Unquoted(str):
    """Text that a YAML file has without quotes."""


class Fields(dict[str, object]):
    """A mapping of a file. Its methods raise `BadLine` with the number of the line, counted from 1."""

    def __init__(self, line: int, pairs: Iterable[tuple[str, object]] = ()) -> None:
        super().__init__()
        self.line = line
        self.lines: dict[str, int] = {}
        """The line of each field."""
        for name, value in pairs:
            self.add(name, value, line)

    def add(self, name: str, value: object, line: int) -> None:
        if name in self:
            earlier = f" in line {self.lines[name]}" if self.lines[name] != line else ""
            raise BadLine(f"the key {quoted(name)} is already given{earlier}: remove one of the two", line)
        self[name] = value
        self.lines[name] = line

    def error(self, name: str, message: str) -> BadLine:
        """Make the error for a field, which may be missing."""
        return BadLine(message, self.lines.get(name, self.line))

    def check_names(self, what: str, *known: str) -> None:
        """Refuse a field that is not among the `known` ones."""
        for name in self:
            if name not in known:
                advice = f"use {', '.join(map(json.dumps, known))}{suggestion(name, known)}"
                raise self.error(name, f"{what} has no field {quoted(name)}: {advice}")

    def text(self, name: str) -> str:
        return self._checked_text(name, self.get(name), f"a string of 1 to {TEXT_CHARS_MAX} printable characters")

    def texts(self, name: str) -> list[str]:
        items = self.get(name)
        expected = "a list of one or more strings"
        if not isinstance(items, list) or not items:
            raise self.error(name, f'"{name}" needs {expected}, as in ["a", "b"]')
        return [self._checked_text(name, item, expected) for item in items]

    def optional_texts(self, name: str) -> list[str]:
        return [] if self.get(name, []) == [] else self.texts(name)

    def mapping(self, name: str) -> Fields:
        members = self.get(name)
        if not isinstance(members, Fields) or not all(map(is_printable, members)):
            raise self.error(name, f'"{name}" needs a mapping from printable names to values')
        return members

    def integer(self, name: str, minimum: int, maximum: int) -> int:
        value = self.get(name)
        if isinstance(value, Unquoted) and re.fullmatch(r"0|[1-9][0-9]{0,18}", value):
            value = int(value)
        if type(value) is not int or not minimum <= value <= maximum:
            advice = "write only digits, without quotes and without a leading zero"
            raise self.error(name, f'"{name}" is not a number from {minimum} to {maximum}: {advice}')
        return value

    def boolean(self, name: str) -> bool:
        """Return a field that is false if it is missing."""
        value = self.get(name, False)
        if isinstance(value, Unquoted):
            value = {"true": True, "false": False}.get(value.lower())
        if not isinstance(value, bool):
            raise self.error(name, f'"{name}" is true or false, without quotes')
        return value

    def _checked_text(self, name: str, value: object, expected: str) -> str:
        if isinstance(value, str) and not value.isprintable():
            code = next(ord(character) for character in value if not character.isprintable())
            raise self.error(name, f'"{name}" has the invisible character U+{code:04X}: remove it')
        if not isinstance(value, str) or not is_printable(value):
            raise self.error(name, f'"{name}" needs {expected}')
        if isinstance(value, Unquoted) and value.startswith(TYPOGRAPHIC_QUOTES):
            raise self.error(name, f'"{name}" begins with the typographic quote {value[0]}: use " instead')
        return str(value)


def is_printable(text: str) -> bool:
    return 0 < len(text) <= TEXT_CHARS_MAX and text.isprintable()


def quoted(text: str) -> str:
    """Quote a user's text for a message, with invisible characters spelt out."""
    return json.dumps(text[:80])


def json_text(value: object) -> str:
    """Return a value of a file as compact JSON. Unquoted text that is a number or a boolean in JSON stays one."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{json_text(str(name))}:{json_text(member)}" for name, member in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(json_text, value)) + "]"
    if isinstance(value, Unquoted) and JSON_LITERAL.fullmatch(value):
        return str(value)
    return json.dumps(value, ensure_ascii=False)
