"""This module compiles the filter of a message search, which is either a text to find or conditions on fields.

Invariant: a filter is never run as code or as a regular expression. Its time is linear in the size of a message.

The grammar is:

    filter    = text | '"' text '"' | all ("or" all)*
    all       = condition ("and" condition)*
    condition = (root step* | (name | step) step*) [operator literal]
    root      = "$" | "value" | "key" | "header"
    step      = .name | ["name"] | [index] | .* | [*]

A path without a root is the name of a column: a field of the value or, in a message without that field, one of
`TABLE_COLUMNS`. A filter that begins with such a name, as `level=error` does, may also be a piece of a log line. So it
matches both the messages that fulfil its conditions and those that contain it as text.

A literal that is a date or an age is compared as a time with every field that holds one.

A filter outside the grammar is rejected if it is clearly meant as a condition. If it only contains a comparison, as the
log line `level=error msg=full` does, it is searched as text, with advice.
"""

import json
import operator
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import datetime, timedelta, tzinfo
from decimal import Decimal
from itertools import chain
from typing import Any, NamedTuple

from odradek.io.base.quantities import SECONDS_BELOW
from odradek.io.web.console.contents import Content, Message
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.jsontext import INVALID, parsed
from odradek.io.web.console.sieve import (
    HEADERS,
    KEY,
    PARTS,
    VALUE,
    Needle,
    Needles,
    bound_needles,
    field_needles,
    text_needles,
)
from odradek.io.web.console.wording import EPOCH

LENGTH_MAX = 500
SYNTAX = (
    "A condition looks like total > 100, with one of = != < <= > >= ~. Join conditions with “and” or “or”, without "
    "parentheses, and put a value with blanks in double quotes."
)
QUOTED = r""""(?:[^"\\]|\\.)*"|'[^']*\'"""
BEGINS = re.compile(r"\$[.\[]|(key|value|headers?)([.\[]|\s*(!=|[=<>~]))")
_FIELD = r"[\w@$][\w@$.*\[\]-]*+"
MEANT_AS_CONDITION = re.compile(
    rf"""(?:not\s|[(!\s])*+{_FIELD}(?:
        \s++[=<>!~]{{1,3}}(?:\s|$)           # an operator between blanks
        | \s*+(?:<>|!=|>=|<=)                # one that is rare in log lines
        | \s*+[=<>~].*\s(?:and|or|&&|\|\|)\s++(?:not\s|[(!\s])*+{_FIELD}\s*+(?:!=|[=<>~])  # two comparisons
    )""",
    re.IGNORECASE | re.VERBOSE,
)
HAS_COMPARISON = re.compile(
    r"""\w\s*+(?:!=|[=<>~])|\w\s++(?:(?:not\s)?(?:in\s*+\(|like\s++["']|between\s)|is\s(?:not\s)?null\b)""",
    re.IGNORECASE,
)
ROOT = re.compile(r"(?:\$|key|value|headers?)(?![\w@$-])")
NAME = re.compile(r"[\w@$-]+")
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

TABLE_COLUMNS = {
    "time": "timestamp",
    "timestamp": "timestamp",
    "partition": "partition",
    "offset": "offset",
    "key": "key",
    "value": "value",
    "size": "size of the value",
}
"""The columns that every list of messages has, by their names in lower case, with the words that describe them."""

GROUPED_NUMBER = re.compile(r"[+-]?[1-9][0-9]{0,2}(?:,[0-9]{3})+(?:\.[0-9]+)?")
"""A number as the pages print it."""
DATE = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")

Step = str | int | None
"""A field, an index, or None for all children."""


class Calendar(NamedTuple):
    """How a visitor's times are read. The functions return the first and the last millisecond since 1970 of a time as
    users write it, and raise `Rejected`."""

    first_ms: Callable[[str], int]
    last_ms: Callable[[str], int]
    zone: tzinfo


class Period(NamedTuple):
    """The milliseconds that a typed time stands for: "14:50:35" includes 14:50:35.670."""

    first_ms: int
    last_ms: int
    zone: tzinfo
    """The zone of a time in a message that names none."""

    def compare(self, sign: str, time_ms: int) -> bool:
        if sign in ("=", "==", "!="):
            return (self.first_ms <= time_ms <= self.last_ms) != (sign == "!=")
        return bool(OPERATORS[sign](time_ms, self.last_ms if sign == "<=" else self.first_ms))

    def time_ms_of(self, value: Any) -> int | None:
        """Read a field as a time: ISO 8601, or seconds, milliseconds, microseconds or nanoseconds since 1970."""
        if (count := _number(value)) is not None and 0 <= count < SECONDS_BELOW * 10**9:
            count *= 1000
            while count >= SECONDS_BELOW * 1000:
                count /= 1000
            return int(count)
        if isinstance(value, str) and DATE.match(value):
            with suppress(ValueError, OverflowError):
                moment = datetime.fromisoformat(value.partition("[")[0])  # Java appends the zone's name.
                return (moment.replace(tzinfo=moment.tzinfo or self.zone) - EPOCH) // timedelta(milliseconds=1)
        return None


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
    column: Condition | None = None
    """The same comparison on one of `TABLE_COLUMNS`, for messages whose value lacks the field."""
    misread_column: str = ""
    """The one of `TABLE_COLUMNS` that the path names, if the literal is not a value of that column."""
    period: Period | None = None
    """The literal as a time, if it is a date or an age."""

    def __str__(self) -> str:
        """The condition with its root, as a user could write it."""
        path = self.root + "".join(map(_step_text, self.steps))
        literal = json.dumps(self.word, ensure_ascii=False) if isinstance(self.literal, str) else self.word
        literal = f"'{literal}'" if self.literal is INVALID and not re.fullmatch(r"\S+", literal) else literal
        return f"{path} {self.sign} {literal}" if self.sign else path

    def holds(self, message: Message) -> bool:
        if self.column and not any(True for _ in self.values(message)):
            return self.column.holds(message)
        if self.root in ("time", "timestamp", "partition", "offset", "size"):
            numbers = {"partition": message.partition, "offset": message.offset, "size": message.value.size}
            if self.period and self.root not in numbers:
                return self.period.compare(self.sign, message.timestamp)
            return self._compare(Decimal(numbers.get(self.root, message.timestamp)))
        contents, steps = self._start(message)
        if self.sign == "~" and not steps:
            return any(content.contains(self.word.casefold()) for content in contents)
        return any(self._compare(value) for content in contents for value in _reached(content, steps))

    def values(self, message: Message) -> Iterable[Any]:
        """The values that the path leads to."""
        contents, steps = self._start(message)
        return (value for content in contents for value in _reached(content, steps))

    def needles(self) -> list[Needle]:
        """What the stored bytes of a message contain if the condition holds."""
        if self.column:
            return []
        part = HEADERS if self.root.startswith("header") else KEY if self.root == "key" else VALUE
        steps = self.steps[1:] if part == HEADERS else self.steps
        name = steps[-1] if steps and isinstance(steps[-1], str) else None
        if self.period or (self.sign != "~" and GROUPED_NUMBER.fullmatch(self.word)):  # It is stored in another form.
            return [] if name is None else field_needles(part, name)
        if self.sign in ("=", "==") and self.literal is not None:
            number = self.literal if isinstance(self.literal, Decimal) else _number(self.word)
            return field_needles(part, name, self.word if number is None else number)
        if name is not None and self.sign.startswith(("<", ">")) and isinstance(self.literal, Decimal):
            return bound_needles(part, name, self.literal, is_upper=self.sign.startswith("<"))
        needles = [] if name is None else field_needles(part, name)
        may_be_in_a_number = steps and not self.word.strip(
            "0123456789.eE+-"
        )  # A number is compared in its normal form.
        return needles + text_needles((part,), self.word) if self.sign == "~" and not may_be_in_a_number else needles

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
        if self.period and (time_ms := self.period.time_ms_of(value)) is not None:
            return self.period.compare(self.sign, time_ms)
        if self.period and self.sign[0] in "<>":
            return False
        compare = OPERATORS[self.sign]
        if isinstance(value, Decimal) or self.sign[0] in "<>":  # Also 007, +7 and "7" are numbers here.
            left, right = _number(value), _typed_number(self.word)
            if left is not None and right is not None:
                return bool(compare(left, right))
        if isinstance(self.literal, Decimal):
            number = parsed(value) if isinstance(value, str) else value
            return compare(number, self.literal) if isinstance(number, Decimal) else self.sign == "!="
        if isinstance(value, str) and self.literal is not None:
            return bool(compare(value, self.word))
        return self.sign in (("=", "==") if value is self.literal else ("!=",))


class Filter:
    """A compiled filter. Called with a message, it says whether the message matches."""

    def __init__(self, alternatives: list[list[Condition]], text: str | None, advice: str = "") -> None:
        self._alternatives = alternatives
        self.text = text
        """The text that a message may contain instead of fulfilling the conditions, or None."""
        self._folded = (text or "").casefold()
        self.conditions = " or ".join(" and ".join(map(str, conditions)) for conditions in alternatives)
        """The conditions as they were understood, with the root of each path."""
        names = [str(condition.steps[0]) for condition in chain(*alternatives) if condition.column]
        notes = [
            f"In a message without the field {name}, the {TABLE_COLUMNS[name.lower()]} is compared." for name in names
        ]
        self.notes = list(dict.fromkeys(notes))
        """Further sentences on how the filter was understood."""
        self.advice = advice
        """A warning if the filter may be meant as a condition, but was not read as one; otherwise empty."""
        needles = [
            [needle for condition in conditions for needle in condition.needles()] for conditions in alternatives
        ]
        self.needles: Needles = needles if text is None else [*needles, text_needles(PARTS, text)]

    def __call__(self, message: Message) -> bool:
        if any(all(condition.holds(message) for condition in conditions) for conditions in self._alternatives):
            return True
        return self.text is not None and (
            message.value.contains(self._folded)
            or message.key.contains(self._folded)
            or any(part.contains(self._folded) for header in message.headers for part in header)
        )


def compiled(text: str, calendar: Calendar | None = None) -> Filter | None:
    """Compile the text of a filter, and return None if it is empty. Without `calendar`, times are milliseconds since
    1970. Raises `Rejected` if the filter is invalid."""
    text = text.strip()
    if len(text) > LENGTH_MAX:
        raise Rejected(f"The filter has {len(text):,} characters: use at most {LENGTH_MAX}.")
    if not text:
        return None
    if re.fullmatch(QUOTED, text):
        return Filter([], _unquoted(text))
    alternatives, end = _alternatives(text, calendar)
    is_valid = end == len(text) and bool(alternatives[-1])
    rest = text[end : end + 30].strip()
    compares = any(condition.sign for condition in chain(*alternatives))
    if is_valid and BEGINS.match(text):
        return Filter(alternatives, None, _advice_on_columns(alternatives))
    if is_valid and compares:
        return Filter(alternatives, text, _advice_on_columns(alternatives))
    if BEGINS.match(text) or MEANT_AS_CONDITION.match(text):
        raise Rejected(
            f"The filter is not valid from “{rest}” on. {SYNTAX} To search for a text, put it in double quotes."
        )
    advice = f"The filter was searched as text, because it is not a condition from “{rest}” on. {SYNTAX}"
    return Filter([], text, advice if HAS_COMPARISON.search(text) else "")


def _advice_on_columns(alternatives: list[list[Condition]]) -> str:
    """Examine the comparisons of a table column with a literal that is no value of it, such as `time > 18:00`. Raises
    `Rejected` for an order. Returns advice for any other, because `size = large` may well mean a field."""
    advice = ""
    for condition in chain(*alternatives):
        if condition.misread_column:
            name = condition.misread_column
            example = '"2026-05-01 12:00" or -15m' if TABLE_COLUMNS[name] == "timestamp" else "1200"
            advice = f"“{condition.word[:40]}” is no {name} of a message: write it like {example}."
            if condition.sign[0] in "<>":
                raise Rejected(f"The filter is not valid. {advice} For a field of the value, write $.{name}.")
    return advice


def field_path(text: str) -> Condition:
    """Parse a path without a comparison. The `$.` before a field of the value may be left out. Raises `Rejected`."""
    whole = text if BEGINS.match(text) else f"${text}" if text.startswith("[") else f"$.{text}"
    path, end = _path(whole, 0)
    if end < len(whole):
        raise Rejected(
            f'“{text[:40]}” is not a field. Write for example customer.city, ["a b"], key.id or header.source.'
        )
    return path


def _path(text: str, at: int) -> tuple[Condition, int]:
    """Parse the path that begins at an index, and return it and the index after it. The root is empty if the path has
    none."""
    root = ROOT.match(text, at)
    first = root or NAME.match(text, at)
    steps: list[Step] = [first[0]] if first and not root else []
    at = first.end() if first else at
    while step := STEP.match(text, at):
        name = _unquoted(step["quoted"]) if step["quoted"] else step["name"]
        steps.append(int(step["index"]) if step["index"] else name)
        at = step.end()
    return Condition(root[0] if root else "", tuple(steps)), at


def _alternatives(text: str, calendar: Calendar | None) -> tuple[list[list[Condition]], int]:
    """Parse conditions for as long as the text follows the grammar. Returns them, and the index after them."""
    alternatives: list[list[Condition]] = [[]]
    at = 0
    while True:
        condition, end = _path(text, at)
        if end == at:
            return alternatives, at
        at = end
        if comparison := COMPARISON.match(text, at):
            sign, word = comparison.groups()
            condition = condition._replace(sign=sign, word=_unquoted(word), literal=parsed(word))
            at = comparison.end()
            if calendar and sign != "~" and _number(condition.word) is None:
                with suppress(Rejected):
                    period = Period(calendar.first_ms(condition.word), calendar.last_ms(condition.word), calendar.zone)
                    condition = condition._replace(period=period)
        if not condition.root:
            condition = _with_table_column(condition._replace(root="$"), calendar)
        alternatives[-1].append(condition)
        if not (joint := JOINT.match(text, at)):
            return alternatives, at
        if joint["or"]:
            alternatives.append([])
        at = joint.end()


def _with_table_column(condition: Condition, calendar: Calendar | None) -> Condition:
    """Add to a condition the same comparison on the column that its path names, if it names one."""
    name = str(condition.steps[0]).lower()
    if len(condition.steps) > 1 or name not in TABLE_COLUMNS or not condition.sign:
        return condition
    word = condition.word
    if TABLE_COLUMNS[name] == "timestamp" and calendar:
        with suppress(Rejected):
            word = str(calendar.first_ms(word))
    if name not in ("key", "value") and _typed_number(word) is None:
        return condition._replace(misread_column=name)
    return condition._replace(column=condition._replace(root=name, steps=(), word=word))


def _step_text(step: Step) -> str:
    if isinstance(step, str):
        return f".{step}" if NAME.fullmatch(step) else f"[{json.dumps(step, ensure_ascii=False)}]"
    return "[*]" if step is None else f"[{step}]"


def _number(value: Any) -> Decimal | None:
    if isinstance(value, str) and NUMBER.fullmatch(value):
        return Decimal(value)
    return value if isinstance(value, Decimal) else None


def _typed_number(word: str) -> Decimal | None:
    return _number(word.replace(",", "") if GROUPED_NUMBER.fullmatch(word) else word)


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
