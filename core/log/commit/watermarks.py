"""This module stores the high watermarks of the replicated logs of a data directory, in one file.

The file is replaced a few seconds after a watermark has moved, and at a clean shutdown. No request waits for it, so a
stored watermark is only a lower bound of what was committed. A node without replicated logs never writes the file.

    magic 4s | (name bytes u16 | leader epoch i32 | offset i64 | name)* | CRC-32C u32

A log may change without the file: by a power cut, a repair, or an earlier release, which ignores the file. So each
entry also has the leader epoch of the last committed record. Two logs that have a record of the same epoch at the same
offset are equal up to that record (KIP-101).

Invariant: a log gets a stored watermark only for the very records that were committed.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.effects import Replace
from odradek.core.types import MS, NO_EPOCH, Buffer, FileName, Instant, Now, Offset

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log

WATERMARKS_FILE: Final[FileName] = "high-watermarks"

WRITE_DELAY_MS = 5_000
"""The time from a move of a watermark to the write of the file. Kafka writes its checkpoint at the same interval."""

_MAGIC: Final = b"OHW1"
_ENTRY: Final = struct.Struct(">Hiq")
_CRC: Final = struct.Struct(">I")


class Watermark(NamedTuple):
    """The records below `offset` are committed, and the last of them has the leader epoch `epoch`."""

    epoch: int
    offset: Offset


class WatermarksStored(NamedTuple):
    """The token of a write of `WATERMARKS_FILE`."""


class Watermarks:
    """This machine collects the logs whose high watermarks have moved, and writes the file."""

    __slots__ = ("_entries", "_is_outdated", "deadline", "is_writing", "moved")

    def __init__(self) -> None:
        self.moved: dict[str, Log] = {}
        """The logs, by name, whose watermarks have moved since the last write began."""
        self.deadline: Instant | None = None
        """When the next write is due; None if none is scheduled."""
        self.is_writing = False
        self._entries: dict[str, bytes] = {}
        """The encoded entry of each log, so that a write encodes only those that have moved."""
        self._is_outdated = False
        """Whether the file must be written although nothing has moved, as after a write that met a full disk."""

    def restore(self, log: Log, stored: Watermark) -> None:
        """Give a recovered log its stored watermark, as far as it still has those records."""
        offset = min(stored.offset, log.end)
        if not log.quarantined and offset > log.start and log.epochs.at(offset - 1) == stored.epoch != NO_EPOCH:
            log.committed = offset
            self._entries[log.name] = _encode_entry(log)

    def forget(self, name: str) -> None:
        """Leave a deleted log out of the next write."""
        self.moved.pop(name, None)
        self._entries.pop(name, None)

    def schedule(self, now: Now) -> None:
        """Make sure that the file is written within `WRITE_DELAY_MS`."""
        if self.deadline is None:
            self.deadline = now.mono + WRITE_DELAY_MS * MS

    def write(self, out: Out) -> None:
        """Replace the file, unless it is current or a write is in flight."""
        self.deadline = None
        if self.is_writing or not (self.moved or self._is_outdated):
            return
        for name, log in self.moved.items():
            self._entries[name] = _encode_entry(log)
        self.moved.clear()
        self.is_writing = True
        self._is_outdated = False
        body = _MAGIC + b"".join(self._entries.values())
        out.do(Replace(WATERMARKS_FILE, body + _CRC.pack(crc32c(body)), WatermarksStored()))

    def rewrite(self, out: Out) -> None:
        """Replace the file even if it is current, to see whether the disk works. A write in flight serves as well."""
        if not self.is_writing:
            self._is_outdated = True
            self.write(out)

    def written(self) -> None:
        """Handle the completion of a write."""
        assert self.is_writing
        self.is_writing = False

    def refused(self, now: Now) -> None:
        """Handle a write that has failed on a full disk. The old file stays valid, and the write is repeated later."""
        self.is_writing = False
        self._is_outdated = True
        self.schedule(now)


def _encode_entry(log: Log) -> bytes:
    name = log.name.encode()
    return _ENTRY.pack(len(name), log.committed_epoch, log.committed) + name


def decode(data: Buffer) -> dict[str, Watermark] | None:
    """Return the watermarks in the content of the file by log name, or None if the content is damaged."""
    body = bytes(data[: -_CRC.size])
    if not body.startswith(_MAGIC) or _CRC.pack(crc32c(body)) != data[-_CRC.size :]:
        return None
    watermarks = {}
    position = len(_MAGIC)
    while position + _ENTRY.size <= len(body):
        name_size, epoch, offset = _ENTRY.unpack_from(body, position)
        position += _ENTRY.size + name_size
        watermarks[body[position - name_size : position].decode(errors="replace")] = Watermark(epoch, offset)
    return watermarks if position == len(body) else None
