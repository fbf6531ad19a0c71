"""This module removes records from the batches and the files of a backup, so that none of their bytes remain.

Invariant: a record that stays keeps its offset. No file is changed in place, because other backups may have hard links
to it.
"""

import hashlib
import os
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from operator import attrgetter
from pathlib import Path

from odradek.core.errors import Refused
from odradek.core.records.batch import HEADER_BYTES, Header, parse
from odradek.core.records.build import with_packed
from odradek.core.records.read import body_of
from odradek.core.records.thin import thinned
from odradek.core.types import Buffer
from odradek.io.client import TopicPartition
from odradek.io.client.errors import ClientError
from odradek.io.client.unpack import ZSTD_WINDOW_BYTES_MAX, unpacked
from odradek.io.tools.backup.archive import RECORD_BYTES_MAX, SavedPart


def batch_without(partition: TopicPartition, batch: Buffer, removed: Sequence[range]) -> Buffer | None:
    """Return the batch without its records at the `removed` offsets: the same object if it has none of them, and None
    if it has no others. The ranges are sorted, and do not overlap. Raises `ClientError` if the batch must be unpacked,
    and cannot be."""
    header = parse(batch)
    first = bisect_right(removed, header.base_offset, key=attrgetter("stop"))
    overlapping = removed[first : bisect_left(removed, header.next_offset, key=attrgetter("start"))]
    if not overlapping:
        return batch
    if any(header.base_offset in span and header.last_offset in span for span in overlapping):
        return None
    offsets = (record.offset for record in unpacked(partition, batch, omit=True))
    stays = [not _is_among(offset, overlapping) for offset in offsets]
    if not any(stays):
        return None
    if all(stays):
        return batch
    try:
        window_log = ZSTD_WINDOW_BYTES_MAX.bit_length() - 1
        body = body_of(batch, header, decompressed_bytes_max=RECORD_BYTES_MAX, zstd_window_log_max=window_log)
    except Refused as error:
        raise ClientError(f"the batch at offset {header.base_offset} of {partition} cannot be read: {error}") from None
    return thinned(header, bytes(body), stays, header.delete_horizon)


def _is_among(offset: int, spans: Sequence[range]) -> bool:
    index = bisect_right(spans, offset, key=attrgetter("stop"))
    return index < len(spans) and offset in spans[index]


def batch_before(partition: TopicPartition, batch: Buffer, end: int) -> Buffer | None:
    """Return the part of a batch before the offset `end`, or None if it has no record there. Unlike `batch_without`, it
    also lowers the batch's last offset, so that new records can have the offsets from `end` on."""
    kept = batch_without(partition, batch, [range(end, parse(batch).next_offset)])
    if kept is None:
        return None
    header = parse(kept)
    shortened = header._replace(last_offset_delta=end - 1 - header.base_offset)
    return with_packed(shortened, memoryview(kept)[HEADER_BYTES:], header.compression)


def rewrite_without(
    partition: TopicPartition, old: Path, new: Path, part: SavedPart, removed: Sequence[range]
) -> tuple[SavedPart, Header | None]:
    """Write the intact file `old` without its records at the `removed` offsets to the file `new`, and sync that.

    Returns `part` with the new size and checksum, and the header of the largest batch if there is one: a batch may
    grow when it is compressed again. Raises OSError or `ClientError`.
    """
    digest = hashlib.sha256()
    largest = None
    with new.open("xb") as target:
        for batch in batches_in_file(old):
            if (kept := batch_without(partition, batch, removed)) is not None:
                digest.update(kept)
                target.write(kept)
                if largest is None or len(kept) > largest.size:
                    largest = parse(kept)
        target.flush()
        os.fsync(target.fileno())
        return part._replace(bytes=target.tell(), sha256=digest.hexdigest()), largest


def batches_in_file(file: Path) -> Iterator[bytes]:
    """Yield the batches of a file. The caller must have verified its checksum."""
    with file.open("rb") as opened:
        while head := opened.read(HEADER_BYTES):
            yield head + opened.read(parse(head).size - HEADER_BYTES)
