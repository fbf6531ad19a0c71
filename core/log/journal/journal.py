"""This module defines the format of the commit journal: frames of entries about the files of a data directory.

`commit` decides when a frame is written, and `replay` interprets the entries. A frame has this layout, big-endian:

    magic 4s | salt i64 | sequence i64 | payload bytes u32 | CRC-32C u32 | payload

The CRC covers salt, sequence, length and payload. The salt is a random number of this journal, so that bytes that a
client sent can never be taken for a frame. The payload is a series of entries:

    kind u8 | name bytes u16 | base i64 | position i64 | data bytes u32 | name | data

The sequence ascends. With bit 62 set it also names the earlier frame that was durable when this one was written:

    0 1 | number of the frame, 46 bits | frames since the durable one, 16 bits; 0 if there is none

A power cut tears only frames that were not durable, so this distinguishes damage from a tear (`specs/Journal.tla`).

Invariant: a frame is accepted as a whole or not at all; `parse` returns no entry of a frame whose CRC is wrong.
"""

import re
import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.log.segments.segment import Mark
from odradek.core.types import Buffer, FileName, Offset

_FRAME: Final = struct.Struct(">4sqqII")
_SEALED: Final = struct.Struct(">qqI")
ENTRY_HEADER: Final = struct.Struct(">BHqqI")
_SYNCED: Final = struct.Struct(">qqIi")
_MAGIC: Final = b"OJF1"
_NAMES_DURABLE_FRAME: Final = 1 << 62
_DISTANCES: Final = 1 << 16

COPIED_BATCH_BYTES_MAX: Final = 4096
"""`encode_ranges` copies batches whose mean size is at most this."""

RANGE: Final = 1
SYNCED: Final = 2
CUT: Final = 3
GONE: Final = 4
START: Final = 5
STATE: Final = 6
DROP: Final = 7
QUARANTINED: Final = 8
SWAP: Final = 9


class JournalEntry(NamedTuple):
    """One statement about a log; `kind` decides which fields have a meaning.

    RANGE        `data` lies at `position` of the segment at `base`
    SYNCED       the segment is durable up to `position`; `data` has the end offset, last batch and epoch
    CUT          the segment was truncated to `position`
    GONE         the segment was removed
    START        the log start offset is `position` now
    STATE        `data` describes the log at this point (see `state`)
    DROP         the whole log was removed
    QUARANTINED  the log is damaged, `data` says where; it is not served until a DROP.  It had the offsets from `base`
                 to before `position`, as far as that is known
    SWAP         `data` is a state with only the compacted segments that replace those from its start to its end
    """

    kind: int
    name: str
    base: Offset
    position: int
    data: Buffer


class Frame(NamedTuple):
    """One write to the commit journal: a header with a checksum, and entries. It is encoded as `chunks` of `size` bytes
    in total."""

    chunks: tuple[Buffer, ...]
    size: int


class StoredFrame(NamedTuple):
    """An intact frame that occupies the bytes from `position` to before `end` of a journal file."""

    sequence: int
    position: int
    end: int

    def entries(self, file: memoryview) -> Iterator[JournalEntry]:
        """Yield the entries of the frame, given the content of its file."""
        return _entries(file[self.position + _FRAME.size : self.end])


class Parsed(NamedTuple):
    """The result of parsing one journal file."""

    entries: list[JournalEntry]
    end: int
    """The file position after the last whole frame."""
    torn: bool
    """Whether the last frame is not whole."""
    has_missing_frames: bool
    """Whether whole frames follow a frame that is not whole."""
    damaged: bool = False
    """Whether a frame is broken or out of order although another one records it as durable. No crash causes this."""
    garbled: bool = False
    """Whether the journal has bytes other than complete frames and the beginning of one more frame. Killing the process
    leaves no such bytes, so they come from a power cut or from damage."""
    lacks_first_frame: bool = False
    """The journal does not begin with a whole frame."""


JOURNAL_NAME: Final = re.compile(r"journal/(\d{20})-([0-9a-f]{16})")


def journal_file(journal_id: int, salt: int) -> FileName:
    """Return the file name of a commit journal. The name contains the salt, a random number that each of the journal's
    frames repeats, so that a damaged first frame can be distinguished from a torn one."""
    return f"journal/{journal_id:020}-{salt:016x}"


def synced_entry(name: str, base: Offset, mark: Mark, epoch: int) -> JournalEntry:
    """Build a SYNCED entry, which records that a segment is durable up to `mark`. It holds the end offset, the
    position and CRC of the last batch, and the leader epoch."""
    data = _SYNCED.pack(mark.end, mark.last_at, mark.last_crc, epoch)
    return JournalEntry(SYNCED, name, base, mark.position, data)


def mark_of(entry: JournalEntry) -> Mark:
    end, last_at, last_crc, _epoch = _SYNCED.unpack(entry.data)
    return Mark(entry.position, end, last_at, last_crc)


def encode_ranges(name: str, base: Offset, batches: list[tuple[int, int, Buffer]]) -> list[Buffer]:
    """Encode a RANGE entry for each (position, end position, bytes) of one segment. Small batches are copied into one
    chunk, which costs less than to checksum and write each of them separately."""
    label = name.encode()
    label_size = len(label)
    pack = ENTRY_HEADER.pack
    chunks: list[Buffer] = []
    for position, _, data in batches:
        chunks += (pack(RANGE, label_size, base, position, len(data)) + label, data)
    size = batches[-1][1] - batches[0][0]
    return [b"".join(chunks)] if size <= COPIED_BATCH_BYTES_MAX * len(batches) else chunks


def frame(
    salt: int, number: int, entries: list[JournalEntry], durable: int = 0, ranges: Sequence[Buffer] = ()
) -> Frame:
    """Build a journal frame from the entries, whose data is referenced and not copied. `durable` is the number of the
    last frame of this journal that is known to be durable, or 0. `ranges` are results of `encode_ranges`, which
    follow the entries."""
    distance = number - durable if durable and number - durable < _DISTANCES else 0
    return frame_with_sequence(salt, _NAMES_DURABLE_FRAME + number * _DISTANCES + distance, entries, ranges)


def frame_with_sequence(salt: int, sequence: int, entries: list[JournalEntry], ranges: Sequence[Buffer] = ()) -> Frame:
    """Build a journal frame with this value in the field `sequence` of its header."""
    payload: list[Buffer] = []
    for kind, name, base, position, data in entries:
        label = name.encode()
        size = len(data)
        payload.append(ENTRY_HEADER.pack(kind, len(label), base, position, size) + label)
        payload.append(data)
    payload += ranges
    length = sum(map(len, payload))
    crc = crc32c(_SEALED.pack(salt, sequence, length))
    for chunk in payload:
        crc = crc32c(chunk, crc)
    head = _FRAME.pack(_MAGIC, salt, sequence, length, crc)
    return Frame((head, *payload), _FRAME.size + length)


def parse(data: Buffer, salt: int, take: Callable[[list[JournalEntry]], None] | None = None) -> Parsed:
    """Parse a journal, and return the entries of all its intact frames in order. If `take` is given, it receives the
    entries frame by frame, and they are not kept in the result."""
    view = memoryview(data)
    frames = list(intact_frames(data, salt))
    ascending: dict[int, StoredFrame] = {}
    end = 0
    last_sequence = -1
    damaged = False
    number_before_missing: int | None = None
    for stored in frames:
        number, durable = _numbers(stored.sequence)
        if stored.sequence in ascending:
            continue
        if stored.sequence <= last_sequence:
            # This is the rest of a write that a full disk refused, unless an earlier frame of the file records it as
            # durable. Then the disk has written that frame to a wrong position.
            damaged = damaged or 0 < number <= _numbers(last_sequence)[1]
            continue
        if stored.position != end and number_before_missing is None:
            number_before_missing = _numbers(last_sequence)[0]
        damaged = damaged or (number_before_missing is not None and durable > number_before_missing)
        ascending[stored.sequence] = stored
        last_sequence = stored.sequence
        end = stored.end

    entries: list[JournalEntry] = []
    accepted = _in_order_of_writing(frames) if damaged else ascending.values()
    for stored in accepted:
        (take or entries.extend)(list(stored.entries(view)))
    torn = end < len(view)
    has_missing_frames = number_before_missing is not None
    garbled = has_missing_frames or (torn and not _is_beginning(view[end:], salt))
    lacks_first_frame = not frames or frames[0].position > 0
    return Parsed(entries, end, torn, has_missing_frames, damaged, garbled, lacks_first_frame)


def _in_order_of_writing(frames: list[StoredFrame]) -> list[StoredFrame]:
    """Return each frame once, sorted by sequence. A misplaced frame must not hide the older frames that follow it in
    the file, because they may have the only copies of acknowledged records."""
    by_sequence = {stored.sequence: stored for stored in frames}
    return [by_sequence[sequence] for sequence in sorted(by_sequence)]


def _numbers(sequence: int) -> tuple[int, int]:
    """Split a frame's sequence field into the frame's own number and the number of the last frame that was durable when
    it was written. An unknown number is 0."""
    if sequence < _NAMES_DURABLE_FRAME:
        return 0, 0
    number, distance = divmod(sequence - _NAMES_DURABLE_FRAME, _DISTANCES)
    return number, number - distance if distance else 0


def _is_beginning(rest: memoryview, salt: int) -> bool:
    """Return whether `rest` is the incomplete beginning of a frame, as opposed to a complete frame with a damaged
    length field."""
    if len(rest) < _FRAME.size:
        return True
    magic, owner, sequence, length, crc = _FRAME.unpack_from(rest)
    payload = rest[_FRAME.size :]
    has_right_crc = crc32c(payload, crc32c(_SEALED.pack(owner, sequence, len(payload)))) == crc
    return (magic, owner) == (_MAGIC, salt) and len(payload) < length and not has_right_crc


def intact_frames(data: Buffer, salt: int) -> Iterator[StoredFrame]:
    """Yield every frame of this journal whose CRC is right, in the order of the file. Other bytes are skipped."""
    view = memoryview(data)
    searchable = data if isinstance(data, bytes | bytearray) else bytes(view)
    beginning = _MAGIC + struct.pack(">q", salt)
    position = searchable.find(beginning)
    while 0 <= position <= len(view) - _FRAME.size:
        _, _, sequence, length, crc = _FRAME.unpack_from(view, position)
        end = position + _FRAME.size + length
        payload = view[position + _FRAME.size : end]
        is_intact = end <= len(view) and crc32c(payload, crc32c(_SEALED.pack(salt, sequence, length))) == crc
        if is_intact:
            yield StoredFrame(sequence, position, end)
        position = searchable.find(beginning, end if is_intact else position + 1)


def _entries(payload: memoryview) -> Iterator[JournalEntry]:
    at = 0
    while at < len(payload):
        kind, label, base, position, size = ENTRY_HEADER.unpack_from(payload, at)
        at += ENTRY_HEADER.size
        name = bytes(payload[at : at + label]).decode()
        at += label
        yield JournalEntry(kind, name, base, position, payload[at : at + size])
        at += size
