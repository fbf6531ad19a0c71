"""This module hides the secrets among the settings of a connector, also where another text repeats them.

Kafka Connect's REST API returns passwords as they were entered, and the errors of drivers often quote them. A setting
is secret if the connector's plug-in declares it as a password, or if its name looks like that of a secret. A part of
any other text is secret if it stands where URLs and connection strings have their credentials. Hiding too much is the
lesser evil.

The console cannot know a password that a config provider resolves in the worker, nor an old password that an earlier
error still quotes. Such a password is hidden only if it stands where credentials do.
"""

import json
import re
import string
from collections.abc import Callable, Iterator, Mapping
from urllib.parse import quote, quote_plus, unquote

from odradek.io.web.console.jsontext import MASK

TEXT_MAX = 20_000
"""Longer texts are cut."""
PARTS_MAX = 5000
"""Each secret gives several search strings: its words, their escaped forms, and pieces of long ones. If a connector has
more than this many, its settings and errors are masked whole."""
PART_MAX = 200
"""A longer secret is looked for in parts of this length."""
DISTINCTIVE_LENGTH = 6
"""A shorter secret is hidden only where it is a whole word. Otherwise `conn***or` would reveal the secret `ect`."""

LOWER_CASE = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)
"""Unlike `str.lower`, this keeps the positions in a text."""

SECRET_NAME = re.compile(
    r"pass(word|wd|phrase|code|\b)|pwd|secret|token|credential|jaas|private|licen[cs]e|signature|cookie|webhook"
    r"|authorization|key(file|tab|\.id|\.json|\.base64)?$|(api|access|account).?key|user.?info|connection.?string"
    r"|\b(auth|sas|pin|headers?)$",
    re.IGNORECASE,
)
PROVIDER_REFERENCE = re.compile(r"\$\{[\w.-]+:[\w./:-]+\}")
"""A value such as `${file:/etc/db.properties:password}` only says where the worker finds the secret."""
CREDENTIALS = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        r"://[^\s/:@]{0,200}:(\S{1,500})@",  # The password of a URL.
        r"://[^\s/:@]{0,200}:([^\s/@]+)@",  # The same of any length, if it has no character that URLs escape.
        r"://([^\s/:@]+)@",  # A token in place of a user.
        r"oracle:\w{1,10}:[^\s/@]{1,200}/(\S{1,500})@",
        r"\b(?:Basic|Bearer) ([\w.+/=~-]{8,})",
        r"(?:pass(?:word|wd|phrase)?|pwd|secret|token|credentials?|\bsig|signature"
        r"|(?:api|access|account|private|secret|[?&])[._-]?key)"
        r"""\\?["']?\s{0,3}[=:] {0,3}("(?:\\.|[^"\\]){1,5000}"|'[^']{1,5000}'|\{[^}]{1,5000}\}|[^\s&;]+)""",
    )
)
"""In each of these, the first group is a secret."""
WORD = re.compile(r"""[^\s"'\\/,;=:&@{}\[\]]{4,}""")
"""A piece of a secret that is also searched for on its own, such as the password in a JAAS line."""
NO_SECRETS = re.compile(r"true|false|null|none|required|username|password|org\.apache\.kafka\.[\w.]+", re.IGNORECASE)
"""Words of secret settings that are too common to be hidden in other texts."""


class Secrets:
    """The secrets of one connector. `is_declared(name)` is true if the plug-in declares that setting as a password."""

    def __init__(self, settings: Mapping[str, str], is_declared: Callable[[str], bool] = lambda name: False) -> None:
        self._names = {
            name
            for name, value in settings.items()
            if (is_declared(name) or SECRET_NAME.search(name)) and not PROVIDER_REFERENCE.fullmatch(value)
        }
        parts: set[str] = set()
        for name, value in settings.items():
            text = value[:TEXT_MAX]
            for secret in [text] if name in self._names else [text[start:end] for start, end in _credentials_in(text)]:
                parts.update(part.translate(LOWER_CASE) for part in _parts(secret))
        self._parts = parts if len(parts) <= PARTS_MAX else None

    def setting(self, name: str, value: str) -> str:
        """The value of a setting as a visitor may see it."""
        if name in self._names:
            return MASK
        return value if PROVIDER_REFERENCE.fullmatch(value) else self.hidden_in(value)

    def hidden_in(self, text: str) -> str:
        """The text with a mask in place of each secret."""
        if self._parts is None:
            return MASK
        searched = text[: 2 * TEXT_MAX]  # A secret may begin before the cut, and end after it.
        folded = searched.translate(LOWER_CASE)
        spans = [span for part in self._parts for span in _occurrences(part, folded)]
        pieces: list[str] = []
        position = 0
        for start, end in sorted([*spans, *_credentials_in(searched)]):
            if start >= TEXT_MAX:
                break
            if start > position or not pieces:
                pieces += [text[position:start], MASK]
            position = max(position, end)
        return "".join(pieces) + text[position:TEXT_MAX] + " …" * (len(text) > TEXT_MAX)


def _credentials_in(text: str) -> list[tuple[int, int]]:
    return [found.span(1) for pattern in CREDENTIALS for found in pattern.finditer(text)]


def _parts(secret: str) -> Iterator[str]:
    """The forms in which a text may repeat a secret: whole or one of its words, and plain or escaped."""
    secret = secret.strip()
    words = WORD.findall(secret.replace("\\n", " "))  # The lines of a key in JSON are words too.
    for plain in {secret, secret.strip("\"'{}"), unquote(secret), *words}:
        if not NO_SECRETS.fullmatch(plain):
            data = plain.encode(errors="replace")
            for spelling in {plain, quote(data, safe=""), quote_plus(data), json.dumps(plain)[1:-1]}:
                last_start = max(0, len(spelling) - PART_MAX)
                starts = range(0, len(spelling), PART_MAX)
                yield from (spelling[min(start, last_start) :][:PART_MAX] for start in starts)


def _occurrences(part: str, text: str) -> Iterator[tuple[int, int]]:
    start = text.find(part)
    while start >= 0:
        end = start + len(part)
        if len(part) >= DISTINCTIVE_LENGTH or not (text[start - 1 : start].isalnum() or text[end : end + 1].isalnum()):
            yield start, end
        start = text.find(part, start + 1)
