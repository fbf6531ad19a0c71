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
        steps = self.steps
        if self.root.startswith("header"):
            wanted, steps = steps[0] if steps else None, steps[1:]
            contents = [value for name, value in message.headers if wanted in (None, name.text)]
        else:
            contents = [message.key if self.root == "key" else message.value]
        if self.sign == "~" and not steps:
            return any(content.contains(self.word.casefold()) for content in contents)
        return any(self._compare(value) for content in contents for value in _reached(content, steps))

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


def _alternatives(text: str) -> list[list[Condition]]:
    alternatives: list[list[Condition]] = [[]]
    at = 0
    while root := ROOT.match(text, at):
        at = root.end()
        steps: list[Step] = []
        while step := STEP.match(text, at):
            name = _unquoted(step["quoted"]) if step["quoted"] else step["name"]
            steps.append(int(step["index"]) if step["index"] else name)
            at = step.end()
        condition = Condition(root[0], tuple(steps))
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
