"""This module is the tokenizer of .proto files. It reads names, numbers and strings, and skips comments.

Invariant: every error names a line and a column.
"""

import re
from typing import NoReturn

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema, brief

TOKEN = re.compile(
    r"""(?:[\s\ufeff]++|//[^\n]*+|/\*.*?\*/)*
    ( "(?:[^"\\\n]|\\.)*+" | '(?:[^'\\\n]|\\.)*+' | [-+]?\.?\d(?:[eE][-+]|[\w.])*+ | -?[\w.]++ | /\* | . | \Z )""",
    re.ASCII | re.DOTALL | re.VERBOSE,
)
NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)
DOTTED = re.compile(r"\.?[A-Za-z_]\w*+(\.[A-Za-z_]\w*+)*", re.ASCII)
INTEGER = re.compile(r"[-+]?(0[xX][0-9a-fA-F]{1,20}|(0[0-7]{0,30})|[1-9][0-9]{0,30})")
ESCAPE = re.compile(
    rb"\\(?:([0-7]{1,3})|[xX]([0-9a-fA-F]{1,2})|(u[0-9a-fA-F]{4}|U00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4})|(.))"
)
LETTERS = bytes.maketrans(b"abfnrtv", b"\a\b\f\n\r\t\v")
NAME_CHARS_MAX = 512


class Tokens:
    """The tokens of one .proto file, with one token of look-ahead."""

    def __init__(self, text: str) -> None:
        self.next = ""
        """The next token, which has not been taken yet. It is empty at the end of the text."""
        self._text = text
        self._start = self._end = 0
        self.take()

    def take(self) -> str:
        """Take and return the next token, whatever it is."""
        token_match = TOKEN.match(self._text, self._end)
        assert token_match is not None
        taken, self.next = self.next, token_match[1]
        spend(1 + (token_match.end() - self._end) // 50)
        self._start, self._end = token_match.span(1)
        if self.next in ("/*", '"', "'"):
            self.fail("this comment or string does not end")
        return taken

    def skip(self, token: str) -> bool:
        """Consume the next token if it equals `token`, and return whether it did."""
        return self.next == token and bool(self.take())

    def expect(self, *tokens: str) -> None:
        """Consume these tokens in order, and fail if the text has another."""
        for token in tokens:
            if not self.skip(token):
                self.lacks(f"'{token}'")

    def name(self) -> str:
        """Consume and return a name without dots."""
        if not NAME.fullmatch(self.next) or len(self.next) > NAME_CHARS_MAX:
            self.lacks("a name")
        return self.take()

    def dotted(self) -> str:
        """Consume and return the name of a type or a package, which may have dots."""
        if self.next != "." and not DOTTED.fullmatch(self.next.removesuffix(".")):
            self.lacks("a name")
        name = self.take()
        while self.next and (name.endswith(".") or self.next.startswith(".")) and len(name) <= NAME_CHARS_MAX:
            name += self.take()
        if not DOTTED.fullmatch(name) or len(name) > NAME_CHARS_MAX:
            self.fail(f"'{brief(name)}' is not a name")
        return name

    def integer(self, low: int, high: int) -> int:
        """Consume and return a decimal, octal or hexadecimal number from `low` to `high`."""
        literal = INTEGER.fullmatch(self.next)
        if literal is None or not low <= (number := int(self.next, 8 if literal[2] else 0)) <= high:
            self.lacks(f"a number from {low} to {high}")
        self.take()
        return number

    def at_string(self) -> bool:
        return self.next.startswith(('"', "'"))

    def data(self) -> bytes:
        """Consume one or more adjacent string literals, and return their joined bytes."""
        if not self.at_string():
            self.lacks("a string")
        parts = []
        while self.at_string():
            parts.append(ESCAPE.sub(_unescaped, self.take()[1:-1].encode()))
        return b"".join(parts)

    def string(self) -> str:
        """Take one or more adjacent strings, and return them as text."""
        return self.data().decode(errors="replace")

    def lacks(self, what: str) -> NoReturn:
        self.fail(f"expected {what}, found {repr(brief(self.next, 40)) if self.next else 'the end'}")

    def fail(self, why: str) -> NoReturn:
        line = self._text.count("\n", 0, self._start) + 1
        column = self._start - self._text.rfind("\n", 0, self._start)
        raise InvalidSchema(f"line {line}, column {column}: {why}")


def _unescaped(found: re.Match[bytes]) -> bytes:
    octal, hexadecimal, code_point, letter = found.groups()
    if code_point:
        return chr(int(code_point[1:], 16)).encode(errors="replace")
    return letter.translate(LETTERS) if letter else bytes([int(octal, 8) & 0xFF if octal else int(hexadecimal, 16)])
