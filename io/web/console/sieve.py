"""This module passes over records that cannot match a filter, by a look at their stored bytes.

To decode a record and evaluate a filter takes many times as long as to fetch it. But most filters name something that
the bytes of a match must contain, a *needle*: for `$.city = Lyon`, that is `"city": "Lyon`. The bytes of many records
are joined and searched at once, and only the short runs of records that contain a needle are decoded.

Invariant: a record that matches is never passed over. The sieve keeps every record that is decoded before it is
filtered, such as one with a schema. Needles are built from escaped text, and are found in linear time.
"""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from functools import lru_cache
from itertools import chain
from operator import attrgetter
from typing import NamedTuple

from odradek.io.client.columns import RecordColumns
from odradek.io.web.console.contents import Lens

KEY, VALUE, HEADERS = "keys", "values", "headers"
PARTS = (KEY, VALUE, HEADERS)
"""The parts of a record, by their names in `RecordColumns`."""

FAN_OUT = 8
"""Records that contain the needles are split into this many runs, until a run has at most this many records."""

ESCAPE = re.compile(rb'\\u[0-9a-fA-F]{4}(?:\\u[dD][c-fC-F][0-9a-fA-F]{2})?|\\["\\/bfnrt]')
LAYOUT = re.compile(r"[][{},:\s]+")
"""The places at which a text may be laid out differently in a message that matches it."""
NOT_IN_BYTES = re.compile("[\ufffd\ud800-\udfff]")
"""The characters that stand for invalid UTF-8."""


class Needle(NamedTuple):
    """A pattern that one of these parts of a record must contain."""

    parts: tuple[str, ...]
    pattern: re.Pattern[bytes]
    any_case: bool = False
    """Whether the pattern is case-folded, so that the bytes must be folded too."""
    is_within_bound: Callable[[float], bool] | None = None
    """If this is given, the pattern captures a value, and only a value within the bound counts as found."""

    def is_in(self, data: bytes) -> bool:
        if self.is_within_bound is None:
            return self.pattern.search(data) is not None
        try:
            return any(map(self.is_within_bound, map(float, self.pattern.findall(data))))
        except ValueError:  # The filter itself must judge what is not a plain number.
            return True


Needles = Sequence[Sequence[Needle]]
"""Alternatives. A record can match only if it contains all needles of one alternative."""
NO_NEEDLES: Needles = ((),)
"""One alternative that every record fulfils."""


def text_needles(parts: tuple[str, ...], text: str) -> list[Needle]:
    """The needles for a text in any case and layout. Those without letters come first, because they cost less."""
    words = [word for word in LAYOUT.split(text.casefold()) if word and not NOT_IN_BYTES.search(word)]
    needles = [Needle(parts, re.compile(_escaped(word)), not _is_caseless(word)) for word in words]
    return sorted(needles, key=attrgetter("any_case"))


def field_needles(part: str, name: str | None, equal_to: str | Decimal = "") -> list[Needle]:
    """The needles for a JSON field with this name, whose value is `equal_to` if that is given. Without a name, the
    value may stand anywhere in the part."""
    if isinstance(equal_to, Decimal):  # 47.10 may be written as 4.71e1, but its significant digits stay.
        digits = "".join(map(str, equal_to.as_tuple().digits)).strip("0")
        value = r"\.?".join(digits).encode() + rb"[0.]*+(?![1-9])" if digits else b""
        gap = rb"[^1-9:]*+" if digits else b""
    else:
        value = _escaped(equal_to)
        gap = rb'\s*+"?'
    if NOT_IN_BYTES.search(f"{name}{equal_to}"):
        return []
    return [Needle((part,), re.compile(value if name is None else b'"%b"\\s*+:%b%b' % (_escaped(name), gap, value)))]


def bound_needles(part: str, name: str, limit: Decimal, is_upper: bool) -> list[Needle]:
    """The needles for a JSON field with this name, whose value is at most or at least `limit`."""
    pattern = re.compile(rb'"%b"\s*+:\s*+(?!null)"?([^\s,"\]}]*+)' % _escaped(name))
    bound = float(limit).__ge__ if is_upper else float(limit).__le__
    return [] if NOT_IN_BYTES.search(name) else [Needle((part,), pattern, is_within_bound=bound)]


def candidates(records: RecordColumns, needles: Needles, lens: Lens, backward: bool = False) -> Iterator[int]:
    """Yield the indexes of the records that may match, in ascending order or `backward`. `lens` says how the page
    decodes records."""
    step = -1 if backward else 1

    def among(indexes: range) -> Iterator[int]:
        if not _Haystack(records, indexes).may_match(needles, lens):
            return
        if len(indexes) <= FAN_OUT:
            yield from indexes[::step]
            return
        length = -(-len(indexes) // FAN_OUT)
        for start in range(0, len(indexes), length)[::step]:
            yield from among(indexes[start : start + length])

    everything = range(len(records))
    return among(everything) if all(needles) and lens.shows_stored_text else iter(everything[::step])


class _Haystack:
    """The joined keys, values and headers of the records at `indexes`. Each form of them is made when it is first
    needed."""

    def __init__(self, records: RecordColumns, indexes: range) -> None:
        self._records = records
        self._indexes = slice(indexes.start, indexes.stop)
        self._stored: dict[str, bytes] = {}
        self._searched: dict[tuple[str, bool], bytes] = {}

    def may_match(self, needles: Needles, lens: Lens) -> bool:
        for part in {part for alternative in needles for needle in alternative for part in needle.parts}:
            # The decimals and dates in an envelope of Kafka Connect are converted before they are filtered.
            if b'"payload"' in self._searched_bytes(part, any_case=False):
                return True
        if lens.detects_schemas and self._may_name_a_schema():
            return True
        return any(all(map(self._contains, alternative)) for alternative in needles)

    def _may_name_a_schema(self) -> bool:
        """The id of a schema follows the byte 0 or 1 at the start of a key or value, or stands in a header. The bytes
        are joined, so such a byte counts anywhere."""
        has_prefix = any(magic in self._stored_bytes(part) for part in (KEY, VALUE) for magic in (b"\0", b"\1"))
        return has_prefix or b"_schema_id" in self._stored_bytes(HEADERS)

    def _contains(self, needle: Needle) -> bool:
        return any(needle.is_in(self._searched_bytes(part, needle.any_case)) for part in needle.parts)

    def _stored_bytes(self, part: str) -> bytes:
        if part not in self._stored:
            fields = getattr(self._records, part)[self._indexes]
            pieces = chain.from_iterable(chain.from_iterable(fields)) if part == HEADERS else fields
            self._stored[part] = b"\n".join(filter(None, pieces))
        return self._stored[part]

    def _searched_bytes(self, part: str, any_case: bool) -> bytes:
        """The stored bytes, followed by a copy with characters in place of JSON's escapes if they have any."""
        if (part, any_case) not in self._searched:
            if any_case:
                data = _folded(self._searched_bytes(part, any_case=False))
            elif b"\\" in (data := self._stored_bytes(part)):
                data += b"\n" + ESCAPE.sub(lambda escape: _unescaped(escape[0]), data)
            self._searched[part, any_case] = data
        return self._searched[part, any_case]


def _folded(data: bytes) -> bytes:
    return data.lower() if data.isascii() else data.decode(errors="replace").casefold().encode()


@lru_cache(4096)
def _unescaped(escape: bytes) -> bytes:
    text: str = json.loads(b'"%b"' % escape)
    return text.encode(errors="replace")


def _escaped(text: str) -> bytes:
    return re.escape(text.encode(errors="replace"))


def _is_caseless(word: str) -> bool:
    return word.isascii() and word.upper() == word
