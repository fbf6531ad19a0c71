"""This module checks with one regular expression, without a parse, that JSON documents are well formed and have no new
field or type.

Invariant: DuckDB reads an accepted document as an object whose shape the fields hold already, and rounds none of its
numbers. A rejection proves nothing.
"""

import json
from typing import Any

import numpy as np
import re2  # type: ignore[import-untyped]
from arro3.core import Array

from odradek.io.tools.sql.blobs import content
from odradek.io.tools.values.shapes import (
    EXACT,
    JSON,
    LONG,
    LONG_INTEGER,
    MIXED_KINDS,
    MIXED_SCALARS,
    ROUNDED,
    SHORT_INTEGER,
    TEXT,
    ListOf,
    Shape,
)

PATTERN_CHARACTERS_MAX = 250_000
INSTRUCTIONS_MAX, MEMORY_BYTES_MAX = 60_000, 96 << 20
"""The automaton has at most a state for two instructions.  A state takes 1 kB once it is reached, and RE2 gives them a
third of its memory.  Without room for them, it would be a hundred times slower."""
ANY_DEPTH = 1
"""How deep a value of the type JSON may be nested."""

BRACE = ord("{")
SPACE = r"[ \t\r\n]*"
TAIL, HEX = r"[\x80-\xbf]", "[0-9a-fA-F]"
CHARACTERS = (
    r"[ !#-\[\]-\x7f]",
    r'\\["\\/bfnrt]',
    rf"\\u(?:[0-9a-cefA-CEF]{HEX}|[dD][0-7]|[dD][89abAB]{HEX}{HEX}\\u[dD][c-fC-F]){HEX}{HEX}",  # Surrogates in pairs.
    rf"(?:[\xc2-\xdf]|\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef]{TAIL}|\xed[\x80-\x9f]){TAIL}",  # UTF-8, byte by byte.
    rf"(?:\xf0[\x90-\xbf]|[\xf1-\xf3]{TAIL}|\xf4[\x80-\x8f]){TAIL}{TAIL}",
)
STRING = f'"(?:{"|".join(CHARACTERS)})*"'
INTEGER = "-?(?:0|[1-9][0-9]{0,14})"
INT64_MAX = str(2**63 - 1)
BELOW_INT64_MAX = "|".join(
    f"{INT64_MAX[:at]}[0-{int(digit) - 1}][0-9]{{{18 - at}}}" for at, digit in enumerate(INT64_MAX) if at and int(digit)
)
INT64 = f"-?(?:0|[1-9][0-9]{{0,17}}|[1-8][0-9]{{18}}|{BELOW_INT64_MAX})"
EXPONENT = "(?:[eE][-+]?[0-9][0-9]?)?"
FRACTIONS = "|".join(
    rf"[1-9][0-9]{{{whole - 1}}}\.[0-9]{{1,{(17 if whole <= 10 else 15) - whole}}}" for whole in range(1, 15)
)
DOUBLE = rf"(?:{INTEGER}|-?0\.0{{0,20}}[0-9]{{1,17}}|-?(?:{FRACTIONS})){EXPONENT}"
"""A regular expression for the JSON numbers whose digits alone show that they count as doubles (see
`inference.is_double`)."""
NUMBER = r"-?(?:(?:0|[1-9][0-9]*)|(?:0|[1-9][0-9]{0,6})\.[0-9]{1,10})"
"""A regular expression for common JSON numbers that keep their exact value in a text or JSON column. It is kept short,
because `_any` repeats it in the pattern for arbitrary JSON."""
SCALARS = {TEXT: STRING, SHORT_INTEGER: INTEGER, LONG: INTEGER, LONG_INTEGER: INT64, "BOOLEAN": "true|false"}
SCALARS |= {"DOUBLE": DOUBLE, ROUNDED: DOUBLE, MIXED_SCALARS: f"{STRING}|{NUMBER}|{DOUBLE}|true|false"}


class KnownDocuments:
    """A matcher for the documents that fit the known `fields`. One pass of RE2 over many documents mostly takes a
    fraction of the time of `json_structure`."""

    def __init__(self, fields: dict[str, Shape]) -> None:
        self.fields = fields
        self._pattern = _compiled(fields)

    def accepts(self, documents: Array) -> bool:
        """Return whether all documents match the known fields and types; nulls are ignored.

        The pattern must see where each document begins, so its first brace is replaced with a zero byte during the
        match. No other thread may read the array meanwhile.
        """
        with content(documents) as (bounds, text):
            starts = bounds[:-1][bounds[:-1] < bounds[1:]]
            if self._pattern is None or len(starts) + documents.null_count < len(documents):
                return False
            if not len(starts):
                return True
            if not np.min(text) or (text[starts] != BRACE).any():
                return False
            text[starts] = 0
            try:
                return self._pattern.fullmatch(text.data) is not None
            finally:
                text[starts] = BRACE


def _compiled(fields: dict[str, Shape]) -> Any:
    """Compile the pattern that matches a sequence of documents with these fields. Returns None if the fields are too
    many, or nested too deeply."""
    options = re2.Options()
    options.encoding, options.max_mem, options.log_errors = re2.Options.Encoding.LATIN1, MEMORY_BYTES_MAX, False
    try:
        pattern = re2.compile(rf"(?:\x00{_members(fields)}\}}{SPACE})*".encode(), options)
    except re2.error, OverflowError:
        return None
    re2.purge()  # Its cache would keep the states of the last 128 patterns.
    return pattern if pattern.programsize <= INSTRUCTIONS_MAX else None


def _value(shape: Shape) -> str:
    if isinstance(shape, dict):
        return rf"(?:null|\{{{_members(shape)}\}})"
    if isinstance(shape, ListOf):
        return rf"(?:null|\[{_separated(_value(shape.item))}\])"
    if shape in (JSON, MIXED_KINDS):
        return _any(ANY_DEPTH)
    if isinstance(shape, str) and (sizes := EXACT.fullmatch(shape)):
        fraction = rf"(?:\.[0-9]{{1,{sizes[2]}}})?" if int(sizes[2]) else ""
        return f"(?:null|-?(?:0|[1-9][0-9]{{0,{int(sizes[1]) - 1}}}){fraction})"
    return f"(?:null|{SCALARS[shape]})" if isinstance(shape, str) and shape in SCALARS else "null"


def _members(fields: dict[str, Shape]) -> str:
    """Return the pattern for the members of an object, in any order. Fields of the same type share the pattern for
    their value, which saves states."""
    names: dict[str, list[str]] = {}
    for name, shape in fields.items():
        spellings = dict.fromkeys([json.dumps(name), json.dumps(name, ensure_ascii=False)])
        if name.isprintable():  # No half of a surrogate pair.
            names.setdefault(_value(shape), []).extend(map(_escaped, spellings))
    members = [f"(?:{'|'.join(some)}){SPACE}:{SPACE}{value}" for value, some in names.items()]
    return _separated("|".join(members)) if members else SPACE


def _any(depth: int) -> str:
    choices = ["null", "true", "false", NUMBER, STRING]
    if depth:
        inner = _any(depth - 1)
        choices += [rf"\[{_separated(inner)}\]", rf"\{{{_separated(f'{STRING}{SPACE}:{SPACE}{inner}')}\}}"]
    return f"(?:{'|'.join(choices)})"


def _separated(item: str) -> str:
    """Return the pattern for any number of `item`, separated by commas. Each level of nesting doubles the pattern;
    raises OverflowError if it becomes too long."""
    if 2 * len(item) > PATTERN_CHARACTERS_MAX:
        raise OverflowError
    return f"{SPACE}(?:(?:(?:{item}){SPACE},{SPACE})*(?:{item}){SPACE})?"


def _escaped(text: str) -> str:
    return "".join(chr(byte) if bytes([byte]).isalnum() else rf"\x{byte:02x}" for byte in text.encode())
