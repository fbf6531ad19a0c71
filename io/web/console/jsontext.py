"""This module works on JSON as text: it parses, indents and masks it, and splits it into tokens for syntax
highlighting.

Invariant: a token that is kept is not changed, so long numbers, `1.10` and repeated names stay as they were written.
"""

import json
import re
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

from odradek.io.base.masking import MASK

INVALID = object()
"""The result of `parsed` for a text that is not JSON."""
INDENTS_MAX = 24

TOKEN = re.compile(r'(?P<string>"(?:[^"\\]++|\\.)*+"?)(?P<name>\s*+:)?|(?P<mark>[][{},])|(?P<atom>[^][{},"\s]++)')
NESTING = {"{": 1, "[": 1, "}": -1, "]": -1}
OPENING = re.compile(r'[\s\ufeff]*+(\{|\[(?:[\s\d,.eE+-]|null|true|false|NaN|Infinity)*+[\[{"])')
"""The start of JSON that can have fields."""

STRINGS_DEEP_MAX = 8
"""How many levels of JSON nested inside JSON strings are searched for secret fields. Anything deeper is hidden from the
visitor."""

_ESCAPE = re.compile(r"\\(?:u([0-9a-fA-F]{4})|(.))", re.DOTALL)
_LETTERS = {"n": "\n", "r": "\r", "t": "\t"}
_NAME = re.compile(r"""(?=(?:"([^"]*+)"|'([^']*+)')\s*+:)""")

_decode = json.JSONDecoder(parse_float=Decimal, parse_int=Decimal, parse_constant=str).decode


def parsed(text: str) -> Any:
    """The value, with numbers as `Decimal`; `INVALID` if the text is not JSON."""
    try:
        return _decode(text.removeprefix("\ufeff"))
    except ValueError, ArithmeticError, RecursionError:
        return INVALID


def indented(text: str) -> str:
    """JSON, or a first part of it, with one value on each line."""
    parts: list[str] = []
    depth, previous = 0, ""
    for token_match in TOKEN.finditer(text):
        token = token_match[0]
        closes, opened = token in ("}", "]"), previous in ("{", "[")
        depth += opened - closes
        if closes != opened or previous == ",":
            parts.append("\n" + "  " * min(depth, INDENTS_MAX))
        parts.append(f"{token_match['string']}: " if token_match["name"] else token)
        previous = token
    return "".join(parts)


def without_layout(text: str) -> str:
    """JSON, or any part of it, without the blanks and line breaks around its punctuation."""
    text = " ".join(text.split())
    for mark in "[]{},:":
        text = text.replace(f" {mark}", mark).replace(f"{mark} ", mark)
    return text


def coloured(text: str) -> Iterator[tuple[str, str]]:
    """Split JSON text for syntax highlighting, and yield (kind, piece) for each piece. The kind is "name", "string",
    "atom" (a number, true, false or null), or "" for the text in between."""
    position = 0
    for token in TOKEN.finditer(text):
        if not token["mark"]:
            yield "", text[position : token.start()]
            yield token.lastgroup or "", token[0]
            position = token.end()
    yield "", text[position:]


def masked(text: str, secret: Callable[[str], object], inside: int = 0) -> str:
    """Valid JSON with `MASK` as the value of each secret field, at any depth, also in JSON that is inside a string or a
    name.  `inside` counts the strings around the text."""
    parts: list[str] = []
    position = 0
    tokens = TOKEN.finditer(text)
    for token in tokens:
        string = token["string"] or ""
        if "\\" in string or "'" in string:  # Without a quote in it, a string has no field.
            inner = json.loads(string)
            if (safe := _masked_string(inner, secret, inside + 1)) != inner:
                parts += [text[position : token.start()], json.dumps(safe, ensure_ascii=False)]
                position = token.end("string")
        if token["name"] and secret(json.loads(string)):
            first = last = next(tokens)
            depth = NESTING.get(first[0], 0)
            while depth:
                last = next(tokens)
                depth += NESTING.get(last[0], 0)
            parts += [text[position : first.start()], f'"{MASK}"']
            position = last.end()
    return "".join([*parts, text[position:]])


def _masked_string(text: str, secret: Callable[[str], object], inside: int) -> str:
    if inside > STRINGS_DEEP_MAX:
        return MASK
    if parsed(text) is not INVALID:
        return masked(text, secret, inside)
    return MASK if ('"' in text and OPENING.match(text)) or _names_a_secret(text, secret) else text


def may_have_fields(text: str, secret: Callable[[str], object]) -> bool:
    """Whether text that is not valid JSON must be hidden from the visitor, because it may have secret fields that
    cannot be masked. That is so if it begins as JSON does, or has a secret field somewhere, as a log line with JSON in
    it or several documents may."""
    return bool(OPENING.match(text)) or _names_a_secret(text, secret)


def _names_a_secret(text: str, secret: Callable[[str], object]) -> bool:
    for _ in range(STRINGS_DEEP_MAX):
        if ":" in text and any(secret(name[1] or name[2] or "") for name in _NAME.finditer(text)):
            return True
        text, escapes = _ESCAPE.subn(_character, text)
        if not escapes:
            return False
    return True


def _character(escape: re.Match[str]) -> str:
    return chr(int(escape[1], 16)) if escape[1] else _LETTERS.get(escape[2], escape[2])


def unescaped(text: str) -> str:
    """Valid JSON with the characters in place of their escapes, for a search.  The result need not be JSON."""
    return TOKEN.sub(
        lambda token: f'"{json.loads(token["string"])}"{token["name"] or ""}' if token["string"] else token[0], text
    )
