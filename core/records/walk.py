"""A walk checks that every record of a batch is well-formed, without keeping any. `read` has the record's layout.

Parsing each field in Python is slow, so there are three ways to get past a record:

* `_careful` parses one record field by field, and notes its layout: the positions of its lengths and header keys.
* `_alike` checks a run of records that have the same layout as the record before them.  Such records have equal sizes,
  so the bytes at one position of each record, a "column", are a slice with a stride, and are compared in C.
* `_lean` is a tight loop for records with short varints, whose headers have a layout that the batch has shown before.

Invariant: only `_careful` rejects a record.  The two fast paths accept a record only if `_careful` would, and leave any
other to it.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from typing import Final, NamedTuple

from odradek.core.base.work import Sliced, finished
from odradek.core.errors import ErrorCode, Refused
from odradek.core.records.read import HEADERS_DEFAULT, RECORD_BYTES_MIN, SLICE_ITEMS, malformed
from odradek.core.records.varint import get_varint
from odradek.core.types import Buffer, made

RUN_MIN: Final = 12
"""The fewest consecutive records of equal layout that are validated together, by comparing their bytes position by
position (`_alike`). For fewer records, that costs more than it saves."""

COLUMNS_PER_RECORD: Final = 8
COLUMNS_MAX: Final = 512
"""Records of equal layout are validated together (`_alike`) only if the headers of one record have at most this many
bytes. Each byte position is compared across the records, and costs about one unit of work."""

FEW_RECORDS: Final = 2
"""In a batch with at most this many records, the layout of a record's headers is not remembered to speed up the
validation of later records, because that would cost more than it saves."""

HEADERS_LEARNED_MAX: Final = 16
LAYOUTS_MAX: Final = 256
CAREFUL_WORK: Final = 4

_FAR: Final = 1 << 63
"""A number larger than any timestamp delta. The search for the smallest and the largest delta of a batch starts from
it."""

_BEYOND: Final = 1 << 40
"""A length larger than any batch. The fast validation loops use it for a varint that they cannot decode, so that their
bounds check fails and the record is parsed field by field instead."""

_LOW: Final = tuple([_BEYOND if byte & 1 else (byte & 0x7F) >> 1 for byte in range(256)])
_HIGH: Final = tuple([byte << 6 if 0 < byte < 0x80 else _BEYOND for byte in range(256)])
"""`_LOW` and `_HIGH` give what the first and the second byte of a varint add to a length."""

_MORE: Final = bytes(0x80) + b"\1" * 0x80
_NOT_MORE: Final = b"\1" * 0x80 + bytes(0x80)
_NOT_LAST: Final = b"\1" + _MORE[1:]
"""These translation tables map a byte to 1 if it cannot be the only byte of a varint (`_MORE`), a byte before the last
(`_NOT_MORE`), or the last of several bytes (`_NOT_LAST`)."""

_EVEN: Final = bytes(range(0, 0x80, 2))
_FIRST_BYTES: Final = bytes(range(0x80, 0x100, 2)) * 128
_SECOND_BYTES: Final = b"".join([bytes((high,)) * 64 for high in range(128)])
"""These tables hold the varint bytes that the offset delta of each record must have, by the record's index in the
batch. Deltas below 64 have one byte (`_EVEN`), and those below 8,192 have two (`_FIRST_BYTES`, `_SECOND_BYTES`)."""

Spans = list[tuple[int, int]]


class Walked(NamedTuple):
    """The result of validating every record of a batch. The timestamp deltas are relative to the batch's base
    timestamp."""

    delta_min: int
    delta_max: int
    keyless: int
    """The number of records without a key."""


class RecordLayout(NamedTuple):
    """A layout gives the positions of the parts of one record in the batch's body."""

    time_at: int
    """The position of the timestamp delta."""
    offset_at: int
    """The position of the offset delta."""
    fixed: Spans
    """The (start, end) spans of the bytes that are equal in all records of this layout. They are the record's length
    with its attributes, the key's length, the value's length, and then the lengths and keys of the headers."""
    headers: int
    """The number of headers."""
    stop: int
    """The position after the record."""


class RecordWalk:
    """This is the state of a walk in progress.

    `at` and `index` are the position and the number of the next record.  `keyless` counts the records without a key so
    far, and `headers` their headers.  `low` and `high` are the smallest and the largest timestamp delta so far.
    """

    __slots__ = ("at", "body", "headers", "high", "index", "keyless", "layouts", "low")

    def __init__(self, body: Buffer) -> None:
        self.body = body
        self.at = self.index = self.keyless = self.headers = 0
        self.low, self.high = _FAR, -_FAR
        self.layouts: dict[int, tuple[Callable[[Buffer, int], tuple[bytes, ...]], tuple[bytes, ...], int]] = {}
        """The layouts of record headers seen so far in the batch, by the headers' total size in bytes. Each entry has a
        function that reads the headers' lengths and keys, the values that it must return, and the number of headers."""

    def saw(self, time: int) -> None:
        """Include a record's timestamp delta, given in its zigzag encoding, in the bounds `low` and `high`."""
        delta = (time >> 1) ^ -(time & 1)
        if delta > self.high:  # noqa: PLR1730 (a call of max would double the cost)
            self.high = delta
        if delta < self.low:  # noqa: PLR1730
            self.low = delta


def walk(body: Buffer, count: int) -> Walked:
    """Check that `body` is exactly `count` (> 0) well-formed records with offset deltas 0, 1, 2 …, and without
    attributes.

    Refuses with INVALID_RECORD.  Stricter than `read.records`: offsets must be consecutive, as a client must send them,
    attributes zero, and header keys UTF-8, because some client libraries fail on other records.
    """
    return finished(walking(body, count))


def walking(body: Buffer, count: int, headers_max: int = HEADERS_DEFAULT) -> Sliced[Walked]:
    """Validate the records in `body` like `walk`, but as a generator that yields between slices of work. Raises
    `Refused(MESSAGE_TOO_LARGE)` if they have more than `headers_max` headers."""
    if count * RECORD_BYTES_MIN > len(body):
        raise Refused(ErrorCode.INVALID_RECORD, f"{count} records announced in {len(body)} bytes")
    state = RecordWalk(body)
    while state.index < count:
        upto = count if count <= SLICE_ITEMS else min(count, state.index + SLICE_ITEMS)
        yield upto - state.index
        in_run = upto - state.index > RUN_MIN and not isinstance(body, memoryview)
        while state.index < upto:
            if not in_run:
                _lean(state, upto)
            if state.index < upto:
                layout = yield from _careful(state, headers_max)
                in_run = in_run and _alike(state, layout, upto)
                if layout.headers and not in_run and state.index < count and count > FEW_RECORDS:
                    _learn(state, layout)
        if state.headers > headers_max:
            raise _too_many_headers(headers_max)
    if state.at != len(body):
        raise Refused(ErrorCode.INVALID_RECORD, f"{len(body) - state.at} bytes follow the last of {count} records")
    return made(Walked, (state.low, state.high, state.keyless))


def _careful(state: RecordWalk, headers_max: int) -> Sliced[RecordLayout]:
    """Parse the next record field by field, and return its layout. Raises `Refused` with the reason if it is
    invalid."""
    body, index, begin = state.body, state.index, state.at
    if state.headers > headers_max:
        raise _too_many_headers(headers_max)
    length, at = get_varint(body, begin)
    stop = at + length
    if length < 0 or stop > len(body):
        raise malformed(index, f"{length} bytes announced, {len(body) - at} left")
    if at == len(body) or body[at]:
        raise malformed(index, "it is cut short" if at == len(body) else f"attributes {body[at]}, none are defined")
    time_at = at + 1
    if body[time_at : time_at + 2] == b"\0\0":  # As a rule, the first record.
        delta, offset_at, offset_delta, at = 0, time_at + 1, 0, time_at + 2
    else:
        delta, offset_at = get_varint(body, time_at, 64)
        offset_delta, at = get_varint(body, offset_at)
    if offset_delta != index:
        raise malformed(index, f"its offset delta is {offset_delta}")

    fixed = [(begin, time_at)]
    value_at = _behind(body, at, at, index, fixed)
    keyless = body[at] == 1
    fixed_from = _behind(body, value_at, value_at, index, fixed)
    headers, at = get_varint(body, fixed_from)
    if headers < 0 or (headers and headers > (stop - at) // 2):
        raise malformed(index, f"{headers} headers with {stop - at} bytes left")
    if state.headers + headers > headers_max:
        raise _too_many_headers(headers_max)
    if not headers:
        fixed.append((fixed_from, at))
    yield CAREFUL_WORK + min(SLICE_ITEMS, headers)
    for number in range(headers):
        if number and not number % SLICE_ITEMS:
            del fixed[3:]
            yield min(SLICE_ITEMS, headers - number)
        fixed_from = at = _behind(body, fixed_from, _behind_header_key(body, at, stop, index), index, fixed)
    if at != stop:
        raise malformed(index, f"its parts end at byte {at}, its length says {stop}")

    state.at, state.index = stop, index + 1
    state.keyless += keyless
    state.headers += headers
    state.saw((delta << 1) ^ (delta >> 63))
    return made(RecordLayout, (time_at, offset_at, fixed, headers, stop))


def _behind(body: Buffer, fixed_from: int, at: int, index: int, fixed: Spans) -> int:
    """Return the position after the key or value whose length is at `at`, and add the span up to the end of that length
    to `fixed`. The caller compares the position with the record's end."""
    if at < len(body) and not (byte := body[at]) & 0x81:
        fixed.append((fixed_from, at + 1))
        return at + 1 + (byte >> 1)
    length, at = get_varint(body, at)
    if length < -1:
        raise malformed(index, f"a field of {length} bytes")
    fixed.append((fixed_from, at))
    return at + length if length > 0 else at


def _behind_header_key(body: Buffer, at: int, stop: int, index: int) -> int:
    length, at = (body[at] >> 1, at + 1) if at < stop and not body[at] & 0x81 else get_varint(body, at)
    if not 0 <= length <= stop - at:
        raise malformed(index, "a header without a key" if length == -1 else f"a header key of {length} bytes")
    try:
        str(body[at : at + length], "utf-8")
    except UnicodeDecodeError as error:
        raise malformed(index, f"a header key is not UTF-8: {error.reason}") from None
    return at + length


def _too_many_headers(headers_max: int) -> Refused:
    return Refused(
        ErrorCode.MESSAGE_TOO_LARGE, f"the batch has more than {headers_max} record headers, send smaller ones"
    )


def _learn(state: RecordWalk, layout: RecordLayout) -> None:
    """Remember the lengths and keys of this record's headers, so that the fast validation loop (`_lean`) accepts later
    records whose headers differ only in the bytes of their values."""
    if layout.headers > HEADERS_LEARNED_MAX or len(state.layouts) >= LAYOUTS_MAX:
        return
    begin = at = layout.fixed[3][0]
    form = ""
    for start, end in layout.fixed[3:]:
        form += f"{start - at}x{end - start}s"
        at = end
    read = Struct(form).unpack_from
    state.layouts[layout.stop - begin] = read, read(state.body, begin), layout.headers


def _alike(state: RecordWalk, layout: RecordLayout, upto: int) -> bool:
    """Validate and skip the following records that have the same `layout`, up to the index `upto`. Such records have
    equal sizes, so each byte position is compared across all of them at once, as a strided slice.

    Returns whether there were enough such records to make another attempt worthwhile.
    """
    body, index = state.body, state.index
    time_at, offset_at, fixed, headers, stop = layout
    assert not isinstance(body, memoryview)
    stride, key_at = stop - fixed[0][0], fixed[1][0]
    wide = key_at - offset_at > 1
    count = min(upto, len(_FIRST_BYTES) if wide else len(_EVEN), index + (len(body) - stop) // stride) - index
    columns = stop - fixed[3][0]
    least = max(RUN_MIN, columns // COLUMNS_PER_RECORD)
    if count < least or headers > HEADERS_LEARNED_MAX or columns > COLUMNS_MAX or offset_at - time_at > 8:
        return False

    limit = stop + count * stride
    for start, end in fixed:
        for at in range(start, end):
            if body[at:limit:stride].count(body[at]) <= count:
                count -= len(body[at:limit:stride].lstrip(body[at : at + 1]))
                if count < least:
                    return False
                limit = stop + count * stride
    if wide and body[offset_at + 1 + stride : limit : stride] != _SECOND_BYTES[index : index + count]:
        return False
    if body[offset_at + stride : limit : stride] != (_FIRST_BYTES if wide else _EVEN)[index : index + count]:
        return False

    count = _pass_times(state, body, range(time_at + stride, offset_at + stride), stride, count)
    state.at, state.index = stop + count * stride, index + count
    state.keyless += count if body[key_at] == 1 else 0
    state.headers += count * headers
    return count >= least


def _pass_times(state: RecordWalk, body: bytes | bytearray, positions: range, stride: int, count: int) -> int:
    """Include the timestamp deltas of up to `count` records of `stride` bytes each in the bounds that `state` keeps. It
    stops at the first record whose delta has a varint of another length.

    `positions` are the byte positions of the first record's delta. Returns the number of records that were read.
    """
    if len(positions) == 1 and (column := body[positions[0] : positions[0] + count * stride : stride]).isascii():
        for time in dict.fromkeys(column):
            state.saw(time)
        return count
    columns = [body[at : at + count * stride : stride] for at in positions]
    tables = [_NOT_MORE] * (len(positions) - 1) + [_NOT_LAST if len(positions) > 1 else _MORE]
    for column, table in zip(columns, tables, strict=True):
        if 0 <= (unfit := column.translate(table).find(1)) < count:
            count = unfit
    for parts in dict.fromkeys(zip(*[column[:count] for column in reversed(columns)], strict=True)):
        time = 0
        for byte in parts:
            time = time << 7 | byte & 0x7F
        state.saw(time)
    return count


def _behind_plain_headers(body: Buffer, at: int) -> int:
    """Return the position after the record headers that begin at `at`, if there are at most `HEADERS_LEARNED_MAX` and
    their keys are short and ASCII. Otherwise it returns a position beyond any batch (`_BEYOND` or more), or raises
    IndexError."""
    count = _LOW[body[at]]
    if count > HEADERS_LEARNED_MAX or body[at] > 0x7F:
        return _BEYOND
    at += 1
    for _ in range(count):
        byte = body[at]
        if byte & 0x81 or not bytes(body[at + 1 : (at := at + 1 + (byte >> 1))]).isascii():
            return _BEYOND
        byte = body[at]
        if byte < 0x80:
            at += 1 if byte == 1 else 1 + _LOW[byte]
        else:
            at += 2 + _LOW[byte] + _HIGH[body[at + 1]]
    return at


def _lean(state: RecordWalk, upto: int) -> None:
    """Validate and skip records in a fast loop, up to the index `upto`. It stops early at a record that it cannot
    accept, which `_careful` must then parse field by field."""
    body, at, layouts, last_time = state.body, state.at, state.layouts, -1
    size, low, high, passed, keyless, headers = len(body), _LOW, _HIGH, state.at, 0, 0
    try:
        for offset in range(2 * state.index, 2 * upto, 2):  # As its varint has it.
            byte = body[at]
            if byte < 0x80:
                at += 1
                stop = at + low[byte]
            else:
                at += 2
                stop = at + low[byte] + high[body[at - 1]]
            if stop > size or body[at]:
                break

            time = body[at + 1]
            if time < 0x80:
                at += 2
            elif 0 < (byte := body[at + 2]) < 0x80:
                time, at = time - 0x80 + byte * 0x80, at + 3
            else:
                time, at = get_varint(body, at + 1, 64)
                time = (time << 1) ^ (time >> 63)

            if offset < 0x80 and body[at] == offset:
                at += 1
            elif 0x80 <= offset < 0x4000 and body[at] == offset & 0x7F | 0x80 and body[at + 1] == offset >> 7:
                at += 2
            else:
                offset_delta, at = get_varint(body, at)
                if 2 * offset_delta != offset:
                    break

            key = body[at]
            if key < 0x80:
                at += 1 if key == 1 else 1 + low[key]
            else:
                at += 2 + low[key] + high[body[at + 1]]
            byte = body[at]
            if byte < 0x80:
                at += 1 if byte == 1 else 1 + low[byte]
            else:
                at += 2 + low[byte] + high[body[at + 1]]

            if not body[at]:
                if at + 1 != stop:
                    break
            elif upto > FEW_RECORDS:
                read, fixed, count = layouts[stop - at]
                if read(body, at) != fixed:
                    break
                headers += count
            elif _behind_plain_headers(body, at) == stop:
                headers += body[at] >> 1
            else:
                break
            if key == 1:
                keyless += 1
            if time != last_time:
                state.saw(last_time := time)
            passed = at = stop
        else:
            offset = 2 * upto
    except (LookupError, Refused):
        pass
    state.at, state.index = passed, offset // 2
    state.keyless += keyless
    state.headers += headers
