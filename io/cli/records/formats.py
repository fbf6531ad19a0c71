"""This module parses the format language of `-f`, and prints records with it.

A format is text with `%` fields and backslash escapes, as in kcat and rpk.  The module `reading` reads input with one.

Invariant: text outside of fields is printed unchanged, byte for byte.
"""

from base64 import b64encode
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from odradek.core.records.read import Record
from odradek.io.client import TopicPartition
from odradek.io.client.columns import RecordColumns, columns_of

FIELDS = {
    "t": "topic",
    "p": "partition",
    "o": "offset",
    "T": "timestamp in milliseconds",
    "d": "the same (rpk's letter)",
    "k": "key",
    "v": "value",
    "s": "the same (kcat's letter)",
    "h": "headers, as name=value,name=value",
    "K": "bytes of the key, -1 when null",
    "V": "bytes of the value, -1 when null",
    "S": "the same (kcat's letter)",
    "H": "number of headers",
    "D": "with --share: how often the record was delivered, this time included",
}
ALIASES = {"s": "v", "S": "V", "d": "T"}
BLOBS = "kv"
ENCODINGS = ("hex", "base64")
SPELLINGS: dict[str, Callable[[bytes], bytes]] = {
    "hex": lambda blob: blob.hex().encode(),
    "base64": b64encode,
}
ESCAPES = {"n": b"\n", "t": b"\t", "r": b"\r", "0": b"\0", "\\": b"\\", "e": b"\x1b"}

HELP = "\n".join(
    [
        *(f"  %{letter}  {text}" for letter, text in FIELDS.items()),
        "  %%  a percent sign; also \\n \\t \\r \\0 \\e \\\\ \\xNN",
        "  %k{hex} %k{base64} %v{hex} %v{base64}  in another encoding",
    ]
)


class BadFormat(ValueError):
    """The format is invalid; the text says why."""


class Field(NamedTuple):
    """One % field of a format. `letter` selects the part of the record, and `encoding` is "" if its bytes are printed
    unchanged."""

    letter: str
    encoding: str


Part = bytes | Field


def parse(text: str) -> tuple[Part, ...]:
    """Split a format into fields and literal text. Adjacent literal text is merged into one part. Raises
    `BadFormat`."""
    parts: list[Part] = []
    literal = bytearray()
    at = 0
    while at < len(text):
        if text[at] == "%" and text[at : at + 2] != "%%":
            field, at = _field(text, at)
            if literal:
                parts.append(bytes(literal))
                literal.clear()
            parts.append(field)
        elif text[at] == "%":
            literal += b"%"
            at += 2
        elif text[at] == "\\":
            blob, at = _escape(text, at)
            literal += blob
        else:
            literal += text[at].encode("utf-8", "surrogateescape")
            at += 1
    if literal:
        parts.append(bytes(literal))
    return tuple(parts)


def literal(text: str) -> bytes:
    """Return the bytes of a separator, in which escape sequences are expanded but % has no special meaning. Raises
    `BadFormat`."""
    parts = parse(text.replace("%", "%%"))
    assert all(isinstance(part, bytes) for part in parts)
    return b"".join([part for part in parts if isinstance(part, bytes)])


def _field(text: str, at: int) -> tuple[Field, int]:
    letter = text[at + 1 : at + 2]
    if letter not in FIELDS or not letter:
        known = " ".join([f"%{name}" for name in FIELDS])
        raise BadFormat(f"%{letter} is not a field of a format: use %% for a percent sign, or one of {known}")
    letter = ALIASES.get(letter, letter)
    at += 2
    if text[at : at + 1] != "{":
        return Field(letter, ""), at
    encoding, brace, _ = text[at + 1 :].partition("}")
    if letter not in BLOBS or not brace or encoding not in ENCODINGS:
        return Field(letter, ""), at  # An ordinary brace, as in JSON.
    return Field(letter, encoding), at + len(encoding) + 2


def _escape(text: str, at: int) -> tuple[bytes, int]:
    letter = text[at + 1 : at + 2]
    if letter == "x":
        digits = text[at + 2 : at + 4]
        try:
            if len(digits) == 2 and digits.isalnum():
                return bytes([int(digits, 16)]), at + 4
        except ValueError:
            pass
        raise BadFormat("\\x needs two hexadecimal digits")
    if letter not in ESCAPES or not letter:
        known = " ".join([f"\\{name}" for name in ESCAPES])
        raise BadFormat(f"\\{letter} is not an escape: use one of {known} \\xNN")
    return ESCAPES[letter], at + 2


Printer = Callable[[TopicPartition, Sequence[Record]], bytes]
"""A function that returns the output for records of one partition."""


class Format:
    """The `Printer` for a format. `null` is the output for a null key or value. The constructor raises `BadFormat`."""

    def __init__(self, text: str, null: bytes = b"") -> None:
        parts = parse(text)
        self._null = null
        self._fields = [part for part in parts if isinstance(part, Field)]
        self._template = b"".join(map(_placeholder, parts))

    def __call__(self, partition: TopicPartition, records: Sequence[Record]) -> bytes:
        return self.lines(partition, columns_of(records), records)

    def lines(self, partition: TopicPartition, shown: RecordColumns, received: Sequence[Record]) -> bytes:
        """Return the output for `shown`. `received` has the same records as they came, which may count deliveries."""
        if not self._fields:
            return self._template % () * len(shown)
        columns = [self._column(field, partition, shown, received) for field in self._fields]
        if self._template == b"%b\n":
            return b"\n".join([*columns[0], b""])
        return b"".join(map(self._template.__mod__, zip(*columns, strict=True)))

    def _column(
        self, field: Field, partition: TopicPartition, shown: RecordColumns, received: Sequence[Record]
    ) -> Sequence[Any]:
        null = self._null
        blobs = shown.keys if field.letter in "kK" else shown.values
        match field.letter:
            case "k" | "v" if field.encoding:
                return [null if blob is None else SPELLINGS[field.encoding](blob) for blob in blobs]
            case "k" | "v":
                return [null if blob is None else blob for blob in blobs]
            case "K" | "V":
                return [-1 if blob is None else len(blob) for blob in blobs]
            case "t" | "p":
                return [partition.topic.encode() if field.letter == "t" else partition.partition] * len(shown)
            case "o" | "T":
                return shown.offsets if field.letter == "o" else shown.timestamps
            case "h":
                return [b",".join([k + b"=" + (null if v is None else v) for k, v in some]) for some in shown.headers]
            case "H":
                return list(map(len, shown.headers))
            case _:
                return [getattr(record, "deliveries", 1) for record in received]


def _placeholder(part: Part) -> bytes:
    """A part of a format, as Python's operator % takes it."""
    if isinstance(part, bytes):
        return part.replace(b"%", b"%%")
    return b"%b" if part.letter in "tkvh" else b"%d"
