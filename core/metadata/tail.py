"""The part of the metadata log that is not committed yet.

Knows: the records of each batch, in order.  Does not know: what they mean together (`quorum.image`), how they are
committed.
Invariant: the image followed by the tail is the whole log.  It has the same bound as the log: the distance of two
snapshots.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.core.quorum import level
from odradek.core.quorum import records as r
from odradek.core.quorum.records import Metadata
from odradek.core.records.batch import parse, scan
from odradek.core.records.read import records
from odradek.core.types import Buffer, Offset
from odradek.core.wire.primitives import WireError

REMEMBERED_BYTES_MAX: Final = 1024


class TailBatch(NamedTuple):
    """One batch: the offset after it, and its records; none for the quorum's own control records."""

    end: Offset
    records: tuple[Metadata, ...]


def read(batches: memoryview) -> list[TailBatch]:
    """Decode complete batches.  Raises `WireError` for records of another release, and `Refused` for incomplete
    batches."""
    found = []
    for at, header in scan(batches):
        batch = batches[at : at + header.size]
        small = len(batch) <= REMEMBERED_BYTES_MAX
        found.append(_remembered(bytes(batch), level.NEWEST) if small else _decoded(batch))
    return found


def _decoded(batch: Buffer) -> TailBatch:
    header = parse(batch)
    values = [] if header.is_control else [record.value for record in records(batch)]
    if None in values:
        raise WireError(f"a metadata record at offset {header.base_offset} has no value")
    return TailBatch(header.next_offset, tuple([r.decode(value) for value in values if value is not None]))


@lru_cache(maxsize=512)
def _remembered(batch: bytes, newest_level: int) -> TailBatch:
    """Nodes in one process, as in the simulator, read the same batches at each start.  No record is ever changed.  The
    level decides what is refused, and tests lower it."""
    return _decoded(batch)


class Tail:
    """Batches that are appended and not committed."""

    __slots__ = ("stretches",)

    def __init__(self) -> None:
        self.stretches: deque[TailBatch] = deque()

    def __iter__(self) -> Iterator[Metadata]:
        for stretch in self.stretches:
            yield from stretch.records

    def add(self, found: list[TailBatch]) -> None:
        """These batches were appended."""
        assert not self.stretches or self.stretches[-1].end < found[0].end, (self.stretches[-1].end, found[0].end)
        self.stretches.extend(found)

    def cut(self, to: Offset) -> None:
        """The log was cut at offset `to`."""
        while self.stretches and self.stretches[-1].end > to:
            self.stretches.pop()

    def take(self, high: Offset) -> Iterator[TailBatch]:
        """Everything below `high` is committed: remove it from the tail and return it, in order."""
        while self.stretches and self.stretches[0].end <= high:
            yield self.stretches.popleft()
