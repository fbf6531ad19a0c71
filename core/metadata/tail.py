"""The tail is the part of the metadata log that is not committed yet, kept in memory as decoded records.

Invariant: the image followed by the tail is the whole log.  The tail has the same bound as the log: the distance
between two snapshots.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.core.controller.state import level
from odradek.core.controller.state import records as r
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.records.batch import parse, scan
from odradek.core.records.read import records
from odradek.core.types import NO_TIMESTAMP, Buffer, Offset, WallMs
from odradek.core.wire.primitives import WireError

CACHED_BYTES_MAX: Final = 1024
"""The decoded form of a batch of up to this size is cached."""


class TailBatch(NamedTuple):
    """This is one decoded batch of the metadata log."""

    end: Offset
    """The offset after the batch."""
    records: tuple[MetadataRecord, ...]
    """The metadata records of the batch; empty for a batch of Raft's control records."""
    written_at: WallMs = NO_TIMESTAMP
    """The controller's time when it wrote the batch; known only for a batch that was decoded."""


def read(batches: memoryview) -> list[TailBatch]:
    """Decode complete batches.  Raises `WireError` for records of another release, and `Refused` for incomplete
    batches."""
    decoded = []
    for at, header in scan(batches):
        batch = batches[at : at + header.size]
        small = len(batch) <= CACHED_BYTES_MAX
        decoded.append(_decoded_cached(bytes(batch), level.NEWEST) if small else _decoded(batch))
    return decoded


def _decoded(batch: Buffer) -> TailBatch:
    header = parse(batch)
    values = [] if header.is_control else [record.value for record in records(batch)]
    if None in values:
        raise WireError(f"a metadata record at offset {header.base_offset} has no value")
    decoded = tuple([r.decode(value) for value in values if value is not None])
    return TailBatch(header.next_offset, decoded, header.max_timestamp)


@lru_cache(maxsize=512)
def _decoded_cached(batch: bytes, newest_level: int) -> TailBatch:
    """Decode a batch through a cache, because nodes in one process, as in the simulator, read the same batches at each
    start.

    Sharing is safe, since no record is ever changed.  `newest_level` is part of the cache key, because the level
    decides which records are rejected, and tests lower it.
    """
    return _decoded(batch)


class Tail:
    """The tail is a queue of the batches that are appended and not committed."""

    __slots__ = ("batches",)

    def __init__(self) -> None:
        self.batches: deque[TailBatch] = deque()
        """The batches, in the order of their offsets."""

    def __iter__(self) -> Iterator[MetadataRecord]:
        for batch in self.batches:
            yield from batch.records

    def add(self, batches: list[TailBatch]) -> None:
        """Add batches that were appended to the log."""
        assert not self.batches or self.batches[-1].end < batches[0].end, (self.batches[-1].end, batches[0].end)
        self.batches.extend(batches)

    def cut(self, to: Offset) -> None:
        """Drop the batches that end after offset `to`, because the log was truncated there."""
        while self.batches and self.batches[-1].end > to:
            self.batches.pop()

    def take(self, high_watermark: Offset) -> Iterator[TailBatch]:
        """Remove and yield, in order, the batches below the high watermark, which are now committed."""
        while self.batches and self.batches[0].end <= high_watermark:
            yield self.batches.popleft()
