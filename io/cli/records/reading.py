"""This module reads records from a stream of bytes, by a format or as JSON.

A field ends at the text that follows it in the format.  After `%K` or `%V`, `%k` or `%v` has exactly that many bytes,
so that any bytes can be read; the size -1 means null.

Invariant: the bytes of keys and values are never changed.  Memory is bounded by the largest record.
"""

from collections.abc import Callable, Iterator
from itertools import chain
from typing import Any

from odradek.core.records.read import RecordHeader
from odradek.io.cli.records.formats import BadFormat, Field, Part, parse
from odradek.io.tools.formats.jsonlines import BadLine, Unfinished, Wanted, parsed, parsed_record, record_of

RECORD_BYTES_MAX = 128 * 1024 * 1024
READABLE = "ktpTvhKV"
SIZED = {"k": "K", "v": "V"}
NUMBERS = "pTKV"


class BadInput(Exception):
    """The stream does not match the format; the text says where."""


class Source:
    """A `Source` is a buffered byte stream that is read on demand. `more` returns the next bytes, b"" at the end, and
    `idle` is called before each call of it. `decode` converts these bytes to those that are parsed (see
    `encodings.Utf8`)."""

    def __init__(
        self,
        more: Callable[[], bytes],
        idle: Callable[[], None] = lambda: None,
        decode: Callable[[bytes], bytes] = bytes,
    ) -> None:
        self._more = more
        self._idle = idle
        self._decode = decode
        self._buffer = bytearray()
        self._at = 0
        self._ended = False

    def _grow(self) -> bool:
        if self._ended:
            return False
        if self._at:
            del self._buffer[: self._at]
            self._at = 0
        if len(self._buffer) > RECORD_BYTES_MAX:
            raise BadInput(f"a record has more than {RECORD_BYTES_MAX >> 20} MiB")
        self._idle()
        piece = self._more()
        self._ended = not piece
        try:
            part = self._decode(piece)
        except UnicodeDecodeError as error:
            raise BadInput(f"it begins as {error.encoding}, but contains other bytes") from None
        self._buffer += part
        return bool(part) or not self._ended

    def is_empty(self) -> bool:
        """Whether the stream is at its end."""
        while self._at == len(self._buffer):
            if not self._grow():
                return True
        return False

    def until(self, mark: bytes) -> bytes | None:
        """The bytes before the next `mark`, which is skipped; None if no mark follows."""
        seen = 0
        while True:
            position = self._buffer.find(mark, self._at + seen)
            if position >= 0:
                part = bytes(memoryview(self._buffer)[self._at : position])
                self._at = position + len(mark)
                return part
            seen = max(0, len(self._buffer) - self._at - len(mark) + 1)
            if not self._grow():
                return None

    def line_runs(self) -> Iterator[list[bytes]]:
        """Yield the remaining lines without their newlines, in lists. Each list holds the complete lines that have been
        read so far."""
        while not self.is_empty():
            first = self.until(b"\n")
            if first is None:
                yield [self.rest()]
                return
            *others, unfinished = bytes(memoryview(self._buffer)[self._at :]).split(b"\n")
            self._at = len(self._buffer) - len(unfinished)
            yield [first, *others]

    def lines(self) -> Iterator[bytes]:
        """Yield the remaining lines without their newlines."""
        return chain.from_iterable(self.line_runs())

    def rest(self) -> bytes:
        """All remaining bytes."""
        while self._grow():
            pass
        part = bytes(memoryview(self._buffer)[self._at :])
        self._at = len(self._buffer)
        return part

    def exactly(self, size: int) -> bytes:
        """Exactly `size` bytes.  Raises `BadInput` at the end of the stream."""
        if size > RECORD_BYTES_MAX:
            raise BadInput(f"a field of {size} bytes is too large")
        while len(self._buffer) - self._at < size:
            if not self._grow():
                raise BadInput(f"it ends within a field of {size} bytes")
        part = bytes(memoryview(self._buffer)[self._at : self._at + size])
        self._at += size
        return part


class LineFormat:
    """A `LineFormat` parses records by a format string such as `%k:%v`; one object can read several streams. The
    constructor raises `BadFormat`."""

    def __init__(self, text: str) -> None:
        self.parts = parse(text)
        fields = [part for part in self.parts if isinstance(part, Field)]
        letters = [field.letter for field in fields]
        for field in fields:
            if field.letter not in READABLE or field.encoding:
                raise BadFormat(f"%{field.letter} cannot be read, only printed")
        if len(set(letters)) < len(letters) or not fields:
            raise BadFormat("an input format has each field once, and at least one")
        self._check_ends()

    def _check_ends(self) -> None:
        """Raise `BadFormat` unless the end of each field can be found: by the text after it, by a size before it or,
        for the last field, by the end of the stream."""
        sized: list[str] = []
        for index, part in enumerate(self.parts):
            if not isinstance(part, Field):
                continue
            following = self.parts[index + 1] if index + 1 < len(self.parts) else None
            known = SIZED.get(part.letter) in sized
            if not known and isinstance(following, Field):
                raise BadFormat(f"%{part.letter} and %{following.letter} need text between them, or a size before")
            sized.append(part.letter)

    @property
    def is_text(self) -> bool:
        """Whether each record of this format is a line of text, as opposed to bytes of a given size or bytes up to the
        end of the stream."""
        end = self.parts[-1]
        sized = any(isinstance(part, Field) and part.letter in SIZED.values() for part in self.parts)
        return isinstance(end, bytes) and end.endswith(b"\n") and not sized

    def records(self, source: Source) -> Iterator[Wanted]:
        """The records of a stream.  Raises `BadInput` with the number of the record."""
        number = 0
        while not source.is_empty():
            number += 1
            try:
                yield self._read_record(source)
            except BadInput as error:
                raise BadInput(f"record {number}: {error}") from None

    def _read_record(self, source: Source) -> Wanted:
        fields: dict[str, bytes | None] = {}
        sizes: dict[str, int] = {}
        index = 0
        while index < len(self.parts):
            part = self.parts[index]
            index += 1
            if isinstance(part, bytes):
                _skip(source, part, last=index == len(self.parts))
                continue
            size = sizes.get(SIZED.get(part.letter, ""))
            if size is not None:
                fields[part.letter] = None if size < 0 else source.exactly(size)
                continue
            following = self.parts[index] if index < len(self.parts) else None
            fields[part.letter] = text = _upto(source, following, last=index + 1 == len(self.parts))
            index += 1
            if part.letter in NUMBERS:
                sizes[part.letter] = _number(text, part.letter)
        return _wanted(fields, sizes)


def _upto(source: Source, mark: Part | None, last: bool) -> bytes:
    if not isinstance(mark, bytes):
        return source.rest()
    part = source.until(mark)
    if part is None and last:
        return source.rest()  # The last record may lack its end, as the last line of a file may.
    if part is None:
        raise BadInput(f"there is no {mark!r} after a field")
    return part


def _skip(source: Source, text: bytes, last: bool) -> None:
    if last and source.is_empty():
        return
    actual = source.exactly(len(text))
    if actual != text:
        raise BadInput(f"there is {actual!r} where the format has {text!r}")


def _number(text: bytes, letter: str) -> int:
    digits = text.strip()
    if len(digits) > 20 or not digits.removeprefix(b"-").isdigit() or int(digits) < -1:
        raise BadInput(f"%{letter} is {text[:40]!r}, not a number")
    return int(digits)


def _wanted(fields: dict[str, bytes | None], sizes: dict[str, int]) -> Wanted:
    topic = fields.get("t")
    return Wanted(
        topic=None if topic is None else topic.decode("utf-8", "replace"),
        partition=sizes.get("p"),
        timestamp=sizes.get("T"),
        key=fields.get("k"),
        value=fields.get("v"),
        headers=_headers(fields.get("h") or b""),
    )


def _headers(text: bytes) -> tuple[RecordHeader, ...]:
    headers: list[RecordHeader] = []
    for header in text.split(b",") if text else []:
        name, equals, value = header.partition(b"=")
        headers.append((name, value if equals else None))
    return tuple(headers)


def split_lines(lines: list[bytes], separator: bytes) -> tuple[list[bytes | None], list[bytes]]:
    """Return the key and the value of each line. The key is the part before the first `separator`; a line without one
    is a value without a key."""
    parts = [line.partition(separator) for line in lines]
    return [key if mark else None for key, mark, _ in parts], [rest if mark else line for line, mark, rest in parts]


def json_records(source: Source, convert: Callable[[Any], Wanted] = record_of) -> Iterator[Wanted]:
    """Records as JSON objects, one after another or in one array.  `convert` makes the record of one object.

    Raises `BadInput` with the line of the error.
    """
    number = 1
    pending: list[bytes] = []
    while not source.is_empty():
        line = _line(source)
        if not pending and line.lstrip().startswith(b"["):
            yield from _array(line + source.rest(), number, convert)
            return
        if not pending and not line.strip():
            number += 1
            continue
        pending.append(line)
        if len(pending) > 1 and not line.rstrip().endswith(b"}") and not source.is_empty():
            continue  # An object over several lines can only end with a brace.
        try:
            record = convert(parsed_record(b"".join(pending)))
        except BadLine as error:
            if isinstance(error, Unfinished) and not source.is_empty():
                continue
            raise BadInput(f"line {number + error.line}: {error}") from None
        yield record
        number += len(pending)
        pending.clear()


def _array(text: bytes, number: int, convert: Callable[[Any], Wanted]) -> Iterator[Wanted]:
    try:
        elements = parsed(text, digits=True)
    except BadLine as error:
        raise BadInput(f"line {number + error.line}: {error}") from None
    for index, element in enumerate(elements):
        try:
            yield convert(element)
        except BadLine as error:
            raise BadInput(f"element {index + 1}: {error}") from None


def _line(source: Source) -> bytes:
    """The next line, including its newline."""
    line = source.until(b"\n")
    return source.rest() if line is None else line + b"\n"
