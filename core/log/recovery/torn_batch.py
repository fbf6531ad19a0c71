"""This module distinguishes a batch whose write was interrupted from a whole batch whose length field is damaged.

Both seem to reach beyond the end of their file, and no CRC covers the length. But the CRC of a whole batch matches its
bytes up to its true end. That end is followed by the base offset of the next batch, as far as the file goes on.
"""

from collections.abc import Generator
from typing import Any, Final

from crc32c import crc32c

from odradek.core.effects import Effect, Read
from odradek.core.log.segments.segment import Segment
from odradek.core.records.batch import ATTRIBUTES_AT, Header, parse

OFFSET_BYTES: Final = 8


def why_not_torn(
    segment: Segment, data: bytes, file_bytes: int, chunk_bytes: int
) -> Generator[list[Effect], list[Any], str]:
    """Return why no interrupted write can have left the batch after the recovered part of `segment`, or "" if one can.
    The batch begins with `data`. This is a boot script (see `boot`), which reads the rest of the file."""
    header = parse(data)
    search = EndSearch(header)
    at = segment.size + len(data)
    search.feed(data[ATTRIBUTES_AT:], is_last=at >= file_bytes)
    while at < file_bytes and not search.found:
        [chunk] = yield [Read(segment.file, at, chunk_bytes, None)]
        if not chunk or not isinstance(chunk, bytes | bytearray | memoryview):
            return f"a batch of {header.size} bytes cannot be read from byte {at} on"
        at += len(chunk)
        search.feed(bytes(chunk), is_last=at >= file_bytes)
    return f"a whole batch has the wrong length {header.length}" if search.found else ""


class EndSearch:
    """This class searches for the true end of a batch, in linear time. It is fed the bytes of the file in chunks, from
    the first one that the CRC covers."""

    __slots__ = ("_crc", "_expected_crc", "_next_offset", "_unchecked", "found")

    def __init__(self, header: Header) -> None:
        self.found = False
        """Whether the batch has ended within the bytes so far."""
        self._expected_crc = header.crc
        self._next_offset = header.next_offset.to_bytes(OFFSET_BYTES, "big")
        self._crc = 0
        """The CRC of the bytes before `_unchecked`."""
        self._unchecked = b""
        """The last bytes so far, which may be the beginning of the next base offset."""

    def feed(self, chunk: bytes, is_last: bool) -> None:
        """Search the next bytes of the file. `is_last` says whether the file ends with them."""
        data = self._unchecked + chunk
        tail = max(0, len(data) - OFFSET_BYTES + 1)
        checked = 0
        end = data.find(self._next_offset)
        while end >= 0:
            self._crc = crc32c(data[checked:end], self._crc)
            self.found |= self._crc == self._expected_crc
            checked = end
            end = data.find(self._next_offset, end + 1)
        self._crc = crc32c(data[checked:tail], self._crc)
        self._unchecked = data[tail:]
        if is_last:
            for end in range(tail, len(data) + 1):
                self.found |= crc32c(data[tail:end], self._crc) == self._expected_crc
