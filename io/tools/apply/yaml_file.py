"""This module reads YAML into `Fields`, lists and text.

PyYAML parses the syntax. The values are built here from its events, because its loaders guess types, keep the last of
two equal keys, and forget the lines. Anchors, aliases and the merge key `<<` work.

Invariant: the depth of a document is bounded, and so is its size after its aliases are expanded.
"""

import re
from collections.abc import Iterator
from itertools import product
from typing import NamedTuple

import yaml

from odradek.io.base.masking import looks_secret
from odradek.io.tools.apply.fields import Fields, Unquoted, quoted
from odradek.io.tools.formats.jsonlines import BadLine

DEPTH_MAX = 50
CHARS_MAX = 32 << 20
"""The limit on the size of the documents of a file. An alias counts as much as the value that it stands for."""
CHARS_PER_VALUE = 16
"""What each value adds to that size, besides its text."""
NULLS = ("", "~", "null", "Null", "NULL")
MERGE_KEY = "<<"
MAY_BE_EMPTY = ("config",)
"""A mapping whose lines are all commented out is no mistake. The same holds for the sections of a document."""

CAUSES = (
    (r"^ *(- +)?\t|^\s*-\t", "it is indented with a tab, which YAML forbids: use blanks"),
    (r"[:,\[-] *\*\s*($|[,\]}#])", 'put the * in quotes: "*"'),
    (r"\{\{|\$\{", "it has a placeholder of a template: fill it in, or put it in quotes"),
    (r"^(<{7}|={7}|>{7})", "it is a marker of a merge conflict"),
    (r"^\s*```", "it is the fence of a block of Markdown: remove it"),
    (r"^\s*(//|/\*)", "a comment begins with #"),
    (r"[\u00a0\u202f]", "it has a no-break space: use a plain blank"),
)
"""Patterns of lines that often cause a syntax error, each with its explanation."""


class _Anchored(NamedTuple):
    """A value that has an anchor, with the size and the depth that each alias of it adds."""

    value: object
    chars: int
    depth: int


def read_documents(text: str) -> list[tuple[int, object]]:
    """Return each document with its first line. Raises `BadLine` with the number of the line, counted from 1."""
    if odd := re.search(r"^[ -]*([\u00a0\u2000-\u200b\u202f\u3000\ufeff])", text, re.MULTILINE):
        why = f"it is indented with the invisible character U+{ord(odd[1]):04X}: use plain blanks"
        raise BadLine(why, text.count("\n", 0, odd.start()) + 1)
    if control := yaml.reader.Reader.NON_PRINTABLE.search(text):
        why = f"it has the control character U+{ord(control[0]):04X}: remove it"
        raise BadLine(why, text.count("\n", 0, control.start()) + 1)
    text = re.sub(r"(?m)^ *+\t[ \t]*+$", "", text)  # YAML forbids a tab even on a line that is otherwise empty.
    try:
        return _Builder(yaml.parse(text, getattr(yaml, "CBaseLoader", yaml.BaseLoader))).documents()
    except yaml.MarkedYAMLError as error:
        raise _syntax_error(error, text.split("\n")) from None


def _syntax_error(error: yaml.MarkedYAMLError, lines: list[str]) -> BadLine:
    index = min(error.problem_mark.line if error.problem_mark else 0, len(lines) - 1)
    # The parser often notices a mistake only in the next line.
    for suspect, (pattern, cause) in product((index, max(index - 1, 0)), CAUSES):
        if not lines[suspect].lstrip().startswith("#") and re.search(pattern, lines[suspect]):
            return BadLine(f"invalid YAML: {cause}", suspect + 1)
    context = f" {error.context} from line {error.context_mark.line + 1}" if error.context_mark else ""
    return BadLine(f"invalid YAML: {error.problem}{context}: check the indentation and the quotes", index + 1)


def _line(event: yaml.Event) -> int:
    return event.start_mark.line + 1 if event.start_mark else 1


class _Builder:
    """A `_Builder` turns the events of one file into values."""

    def __init__(self, events: Iterator[yaml.Event]) -> None:
        self._events = events
        self._anchors: dict[str, _Anchored] = {}
        self._chars = 0
        self._deepest = 0
        """The greatest depth within the value that is being built."""

    def documents(self) -> list[tuple[int, object]]:
        documents = []
        for event in self._events:
            if isinstance(event, yaml.DocumentStartEvent):
                first = next(self._events)
                documents.append((_line(first), self._value(first, 0)))
        return documents

    def _value(self, event: yaml.Event, depth: int) -> object:
        """Build the value that begins with this event."""
        assert isinstance(event, yaml.NodeEvent), event
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                # The message does not repeat the text, which may be a password.
                raise BadLine("this is an alias without an anchor: put text with a * in quotes", _line(event))
            anchored = self._anchors[event.anchor]
            self._count(event, anchored.chars, depth + anchored.depth)
            return anchored.value
        assert isinstance(event, yaml.ScalarEvent | yaml.CollectionStartEvent), event
        if event.tag is not None and not (isinstance(event, yaml.ScalarEvent) and event.tag.endswith(":str")):
            raise BadLine(f"the tag {quoted(event.tag)} has no meaning here: put text with a ! in quotes", _line(event))

        chars_before = self._chars
        deepest_outside = self._deepest
        self._deepest = depth
        self._count(event, CHARS_PER_VALUE + len(getattr(event, "value", "")), depth)
        value = self._content(event, depth)
        if event.anchor is not None:
            self._anchors[event.anchor] = _Anchored(value, self._chars - chars_before, self._deepest - depth)
        self._deepest = max(self._deepest, deepest_outside)
        return value

    def _count(self, event: yaml.Event, chars: int, depth: int) -> None:
        self._chars += chars
        self._deepest = max(self._deepest, depth)
        if depth > DEPTH_MAX:
            raise BadLine(f"the values are nested more than {DEPTH_MAX} deep", _line(event))
        if self._chars > CHARS_MAX:
            raise BadLine("the file is too large, counting what its aliases stand for: split it", _line(event))

    def _content(self, event: yaml.Event, depth: int) -> object:
        if isinstance(event, yaml.ScalarEvent):
            if event.style or event.tag:
                return event.value
            return None if event.value in NULLS else Unquoted(event.value)
        if isinstance(event, yaml.MappingStartEvent):
            return self._mapping(_line(event), depth)
        items = []
        while not isinstance(item := next(self._events), yaml.SequenceEndEvent):
            items.append(self._value(item, depth + 1))
        return items

    def _mapping(self, line: int, depth: int) -> Fields:
        fields = Fields(line)
        while not isinstance(key := next(self._events), yaml.MappingEndEvent):
            if not isinstance(key, yaml.ScalarEvent):
                raise BadLine(
                    "a key must be text: fill in a placeholder of a template, or put it in quotes", _line(key)
                )
            self._value(key, depth + 1)
            start = next(self._events)
            is_empty = isinstance(start, yaml.ScalarEvent) and not start.value and not start.style
            if is_empty and depth > 0 and key.value not in MAY_BE_EMPTY:
                advice = "give it one, put a blank after each colon, and put a value with a comma in quotes"
                # In `{password:ab}` and in `{password: a,b}`, the key without a value has a part of the password.
                before = key.value.partition(":")[0] if ":" in key.value else next(reversed(fields), "")
                name = "a field" if looks_secret(before) else quoted(key.value)
                raise BadLine(f"{name} has no value: {advice}", _line(key))
            fields.add(key.value, self._value(start, depth + 1), _line(key))
        if MERGE_KEY in fields:
            _merge(fields)
        return fields


def _merge(fields: Fields) -> None:
    """Replace the merge key by the fields of the mappings that it names. A mapping's own fields take precedence."""
    merged = fields.pop(MERGE_KEY)
    for source in merged if isinstance(merged, list) else [merged]:
        if not isinstance(source, Fields):
            raise fields.error(MERGE_KEY, f"{MERGE_KEY} needs a mapping, or a list of mappings")
        for name, value in source.items():
            if name not in fields:
                fields.add(name, value, source.lines[name])
