"""This module keeps a copy of the end of a segment while recovery writes that segment again.

Recovery fills a hole in a segment by truncating the file and appending to it (see `write_back`). The batches after the
hole, the *tail*, are then in memory only, and may be acknowledged. So they are first saved in a *tail file*:

    SEGMENT.JOURNAL.POSITION.CHECKSUM.tail

SEGMENT is the name of the segment file, and JOURNAL the number of the newest commit journal. POSITION is the byte of
the segment at which the tail belongs, and CHECKSUM is the tail's CRC-32C in hexadecimal. After its recovery, a node
begins a new journal. So a tail file with another number is outdated, and is never written into a segment.

Invariant: a tail file is removed only when the segment durably holds the bytes that were saved in it.
"""

import re
from collections.abc import Generator
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.effects import Effect, Remove, Replace, Sync
from odradek.core.log.files.boot import Fault, Unrecoverable, Values, perform_or_fail
from odradek.core.log.files.inventory import Inventory
from odradek.core.types import Buffer, FileName

TAIL_FILE_NAME: Final = r"([^/]+/[^/]+\.log)\.(\d+)\.(\d+)\.([0-9a-f]{8})\.tail"
"""A pattern whose groups are the segment, the journal, the position and the checksum."""

LEFT_OVER: Final = "an interrupted recovery has left records that their log may lack: see `odradek trash list`"


class TailFile(NamedTuple):
    """A tail file on the disk."""

    name: FileName
    checksum: int

    def matches(self, data: Buffer) -> bool:
        """Return whether `data` are the bytes that were saved."""
        return crc32c(data) == self.checksum


class TailFiles:
    """This class finds, writes and removes the tail files of a data directory during one recovery.

    Its generators yield lists of disk effects, receive their results, and raise `Unrecoverable` if the disk fails.
    """

    def __init__(self, files: Inventory, journal_id: int, out: Out) -> None:
        self._files = files
        self._journal_id = journal_id
        self._out = out
        self._found: dict[tuple[FileName, int, int], TailFile] = {}
        """The tail files that earlier recoveries have left, by segment, journal and position."""
        for name in files.files:
            if name.endswith(".tail") and (match := re.fullmatch(TAIL_FILE_NAME, name)):
                self._found[match[1], int(match[2]), int(match[3])] = TailFile(name, int(match[4], 16))

    def find(self, segment: FileName, position: int) -> TailFile | None:
        """Return the file in which an interrupted recovery has saved the segment from `position` on, or None."""
        return self._found.get((segment, self._journal_id, position))

    def save(self, segment: FileName, position: int, tail: Buffer) -> Generator[list[Effect], Values, TailFile | None]:
        """Write a tail file durably. On a full disk, warn and return None, so that the node can still start."""
        checksum = crc32c(tail)
        name = f"{segment}.{self._journal_id}.{position}.{checksum:08x}.tail"
        [result] = yield [Replace(name, bytes(tail), None)]
        if not isinstance(result, Fault):
            self._files.put(name, len(tail))
            return TailFile(name, checksum)
        if result.why != "ENOSPC":
            raise Unrecoverable(f"{name} cannot be written: {result.why}")
        self._out.note("a segment's tail is rewritten without a copy, the disk is full", level="warning", file=segment)
        return None

    def release(self, segment: FileName, tail_file: TailFile) -> Generator[list[Effect], Values]:
        """Sync a segment that has its tail again, and then remove the tail file."""
        yield from perform_or_fail([Sync(segment, None)], f"{segment} cannot be synced")
        yield from perform_or_fail([Remove(tail_file.name, None)], f"{tail_file.name} cannot be removed")
        self._files.drop(tail_file.name)

    def warn_of_leftovers(self) -> None:
        """Log the tail files that this recovery has not released. The node then moves them to the trash.

        A tail file remains if it is damaged, if the journal is damaged, or if an earlier version of Odradek, which does
        not know tail files, has completed the interrupted recovery.
        """
        for tail_file in self._found.values():
            if tail_file.name in self._files:
                self._out.note(LEFT_OVER, level="warning", file=tail_file.name, size=self._files[tail_file.name])
