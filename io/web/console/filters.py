"""This module compiles the filter of a message search, which is either a text to find or conditions on fields.

Invariant: a filter is never run as code or as a regular expression. Its time is linear in the size of a message.

The grammar is:

    filter    = text | '"' text '"' | all ("or" all)*
    all       = condition ("and" condition)*
    condition = ("$" | "value" | "key" | "header") step* [operator literal]
    step      = .name | ["name"] | [index] | .* | [*]
"""

import operator
import re
from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Any, NamedTuple

from odradek.io.web.console.contents import Content, Message
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.jsontext import INVALID, parsed

LENGTH_MAX = 500
QUOTED = r""""(?:[^"\\]|\\.)*"|'[^']*\'"""
BEGINS = re.compile(r"\$[.\[]|(key|value|headers?)([.\[]|\s*(!=|[=<>~]))")
ROOT = re.compile(r"\$|key|value|headers?")
STEP = re.compile(rf"\.\*|\[\*\]|\.(?P<name>[\w@$-]+)|\[(?P<index>-?[0-9]{{1,9}})\]|\[(?P<quoted>{QUOTED})\]")
COMPARISON = re.compile(rf"""\s*(==|!=|<=|>=|[=<>~])\s*({QUOTED}|[^\s"'=<>~]\S*)""")
JOINT = re.compile(r"\s+(?:and|&&|(?P<or>or|\|\|))\s+", re.IGNORECASE)
NUMBER = re.compile(r"[+-]?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]{1,9})?")
OPERATORS = {
    "=": operator.eq,
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}

Filter = Callable[[Message], bool]
Step = str | int | None
"""A field, an index, or None for all children."""


class Condition(NamedTuple):
    """One condition of a filter: a path into a message, and optionally a comparison with a literal."""

    root: str
    steps: tuple[Step, ...]
    sign: str = ""
    """The operator. Without an operator, the condition holds if the path exists."""
    word: str = ""
    """The literal as text."""
    literal: Any = None
    """The literal as a JSON value."""

    def holds(self, message: Message) -> bool:
        contents, steps = self._start(message)
        if self.sign == "~" and not steps:
            return any(content.contains(self.word.casefold()) for content in contents)
        return any(self._compare(value) for content in contents for value in _reached(content, steps))

    def values(self, message: Message) -> Iterable[Any]:
        """The values that the path leads to."""
        contents, steps = self._start(message)
        return (value for content in contents for value in _reached(content, steps))

    def _start(self, message: Message) -> tuple[list[Content], tuple[Step, ...]]:
        """The parts of the message in which the path begins, and its steps within them."""
        if self.root.startswith("header"):
            wanted = self.steps[0] if self.steps else None
            return [value for name, value in message.headers if wanted in (None, name.text)], self.steps[1:]
        return [message.key if self.root == "key" else message.value], self.steps

    def _compare(self, value: Any) -> bool:
        if not self.sign:
            return True
        if self.sign == "~":
            return isinstance(value, str | Decimal) and self.word.casefold() in str(value).casefold()
        compare = OPERATORS[self.sign]
        if isinstance(value, Decimal) or self.sign[0] in "<>":  # Also 007, +7 and "7" are numbers here.
            left, right = _number(value), _number(self.word)
            if left is not None and right is not None:
                return bool(compare(left, right))
        if isinstance(self.literal, Decimal):
            number = parsed(value) if isinstance(value, str) else value
            return compare(number, self.literal) if isinstance(number, Decimal) else self.sign == "!="
        if isinstance(value, str) and self.literal is not None:
            return bool(compare(value, self.word))
        return self.sign in (("=", "==") if value is self.literal else ("!=",))


def compiled(text: str) -> Filter | None:
    """Return the predicate for the text of a filter, or None if the text is empty. Raises `Rejected` if it is
    invalid."""
    text = text.strip()
    if len(text) > LENGTH_MAX:
        raise Rejected(f"The filter has {len(text):,} characters: use at most {LENGTH_MAX}.")
    if not text:
        return None
    if BEGINS.match(text):
        alternatives = _alternatives(text)
        return lambda message: any(
            all(condition.holds(message) for condition in conditions) for conditions in alternatives
        )
    folded = (_unquoted(text) if re.fullmatch(QUOTED, text) else text).casefold()
    return lambda message: (
        message.value.contains(folded)
        or message.key.contains(folded)
        or any(part.contains(folded) for header in message.headers for part in header)
    )


def field_path(text: str) -> Condition:
    """Parse a path without a comparison. The `$.` before a field of the value may be left out. Raises `Rejected`."""
    whole = text if BEGINS.match(text) else f"${text}" if text.startswith("[") else f"$.{text}"
    root = ROOT.match(whole)
    assert root is not None
    path, end = _path(whole, root)
    if end < len(whole):
        raise Rejected(
            f'“{text[:40]}” is not a field. Write for example customer.city, ["a b"], key.id or header.source.'
        )
    return path


def _path(text: str, root: re.Match[str]) -> tuple[Condition, int]:
    """Parse the steps after a root, and return the path and the index after it."""
    at = root.end()
    steps: list[Step] = []
    while step := STEP.match(text, at):
        name = _unquoted(step["quoted"]) if step["quoted"] else step["name"]
        steps.append(int(step["index"]) if step["index"] else name)
        at = step.end()
    return Condition(root[0], tuple(steps)), at


def _alternatives(text: str) -> list[list[Condition]]:
    alternatives: list[list[Condition]] = [[]]
    at = 0
    while root := ROOT.match(text, at):
        condition, at = _path(text, root)
        if comparison := COMPARISON.match(text, at):
            sign, word = comparison.groups()
            condition = condition._replace(sign=sign, word=_unquoted(word), literal=parsed(word))
            at = comparison.end()
        alternatives[-1].append(condition)
        if at == len(text):
            return alternatives
        if not (joint := JOINT.match(text, at)):
            break
        if joint["or"]:
            alternatives.append([])
        at = joint.end()
    raise Rejected(
        f"The filter is not valid from “{text[at : at + 30].strip()}” on. Write a condition such as $.total > 100, "
        "or put text in double quotes to search for it."
    )


def _number(value: Any) -> Decimal | None:
    if isinstance(value, str) and NUMBER.fullmatch(value):
        return Decimal(value)
    return value if isinstance(value, Decimal) else None


def _unquoted(word: str) -> str:
    if word[0] not in "\"'":
        return word
    text = parsed(word)
    return text if isinstance(text, str) else word[1:-1]


def _reached(content: Content, steps: tuple[Step, ...]) -> list[Any]:
    if not steps:
        return [None if content.data is None else content.text]
    if steps[0] not in ("schema", "payload", None):
        content = content.payload or content
    values = [] if content.document is INVALID else [content.document]
    for step in steps:
        values = [child for value in values for child in _children(value, step)]
    return values


def _children(value: Any, step: Step) -> Iterable[Any]:
    if isinstance(value, dict):
        return value.values() if step is None else [value[step]] if step in value else ()
    if isinstance(value, list) and not isinstance(step, str):
        return value if step is None else [value[step]] if -len(value) <= step < len(value) else ()
    return ()
