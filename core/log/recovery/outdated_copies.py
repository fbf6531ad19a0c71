"""This module finds out where the commit journal's copy of a part of a segment is older than the segment.

A damaged frame (one record of the journal) may have recorded a truncation. The journal then still has copies of the
removed batches, while the segment has the batches that were later written at the same positions. An intact batch in the
segment that differs from the copy shows that.
"""

import re
from collections.abc import Iterator
from typing import Final

from odradek.core.log.recovery.replay import FileRange
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, Header, check_crc, parse

MAY_BEGIN_BATCH: Final = re.compile(rb"(?=\x00.{7}[\x00-\x0f].{3}[\x00-\x7f].{3}\x02)", re.DOTALL)
"""Matches bytes that could begin a batch: a plausible base offset, length, leader epoch and magic byte."""


def current_part(copy: FileRange, stored: FileRange, only_later_epochs: bool) -> FileRange:
    """Return `copy` whole if no intact batch of the file contradicts it, and otherwise its whole batches before the
    first contradiction.

    `stored` has the bytes of the file around the copy. With `only_later_epochs`, a batch of the file counts only if its
    leader epoch is later than any in the copy. That is for a journal whose last frame may only be torn. A batch of the
    same or an earlier epoch then proves nothing: a power cut may have undone the truncation that removed it.
    """
    own = list(_intact_batches(copy, copy.end))
    epoch_min = max((header.leader_epoch + 1 for _, header in own), default=0) if only_later_epochs else 0
    for position, header in _intact_batches(stored, copy.end):
        start, end = max(position, copy.at), min(position + header.size, copy.end)
        if start < end and header.leader_epoch >= epoch_min and stored.part(start, end) != copy.part(start, end):
            kept_end = max((at + batch.size for at, batch in own if at + batch.size <= position), default=copy.at)
            return FileRange(copy.at, copy.part(copy.at, kept_end))
    return copy


def _intact_batches(source: FileRange, before: int) -> Iterator[tuple[int, Header]]:
    """Yield the file position and the header of each batch with a right CRC that begins before the position `before`.
    Other bytes are skipped."""
    data = memoryview(source.data)
    search_end = min(len(data), before - source.at + HEADER_BYTES)
    at = 0
    while (match := MAY_BEGIN_BATCH.search(data, at, search_end)) and match.start() + HEADER_BYTES <= search_end:
        at = match.start()
        header = parse(data, at)
        fits = header.length >= LENGTH_MIN and at + header.size <= len(data)
        if fits and check_crc(data[at : at + header.size]):
            yield source.at + at, header
            at += header.size
        else:
            at += 1
