"""This module reads the compacted part of a log for a consumer, and leaves out the batches that have no record for it.

Clients differ in what they do with a batch without records: some fetch the same offset for ever, some grow their
buffers, and some fail. All of them accept offsets that are simply missing.

Invariant: no record at or after the consumer's offset is left out, and every byte that is returned was checked.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.work import Sliced
from odradek.core.effects import Chunks, FileSlice
from odradek.core.errors import Refused
from odradek.core.log import checked, reader
from odradek.core.log.checked import Unchecked
from odradek.core.log.reader import Probe
from odradek.core.records import thin
from odradek.core.records.batch import HEADER_BYTES, parse, scan
from odradek.core.records.read import searching
from odradek.core.types import Instant, Offset

if TYPE_CHECKING:
    from odradek.core.log.log import Log

SEARCHED_RECORDS_MAX: Final = 1_000_000

SLICE_BYTES_MIN: Final = 8192
"""If the ranges to send are smaller on average, they are copied: that costs less than a system call for each."""


class Sifted(NamedTuple):
    """The batches that were selected for a consumer. The first four fields are those of `reader.Slice`."""

    slices: Chunks
    size: int
    first: Offset
    next: Offset
    hollow: bool = False
    """Whether the result is one batch without a record for the consumer, which only moves its position."""


class CompactedRead:
    """This class tracks how far one fetch has searched one compacted log.

    Call `read`. If it returns `Unchecked`, read those bytes, pass them to `Log.learn` and then to `learn`, and call
    `read` again.
    """

    __slots__ = ("_asked", "_budget", "_found", "_source", "log", "offset")

    def __init__(self, log: Log, offset: Offset) -> None:
        self.log = log
        self.offset = offset
        self._budget = 0
        self._asked: Unchecked | None = None
        self._found: Sifted | None = None
        self._source: Unchecked | None = None

    def read(
        self, max_bytes: int, upto: Offset, at_least_one: bool, since: Instant, patient: bool
    ) -> Sifted | Probe | Unchecked:
        """As `checked.read`.  The result is hollow if no record follows below `upto`, or if the caller is not `patient`
        any more."""
        log, nothing = self.log, Sifted((), 0, self.offset, self.offset)
        sifted = self._found
        if self._source is not None and (log.quarantined or checked.is_stale(log, self._source)):
            sifted = None
        if sifted is not None and sifted.next > upto:
            sifted = None
        if sifted is not None and not (sifted.hollow and patient and sifted.next < upto):
            return sifted if sifted.size <= max_bytes or at_least_one else nothing
        self._budget = max_bytes
        read_bytes_max = log.ledger.limits.recovery_read_bytes
        if sifted is None:
            piece = reader.read(log, self.offset, min(read_bytes_max, max_bytes), upto, at_least_one)
        else:
            piece = reader.read(log, sifted.next, read_bytes_max, upto, True)
        if isinstance(piece, Probe):
            return piece
        if not piece.size:
            return nothing
        wanted = min(piece.size, max_bytes)
        self._asked = Unchecked(*piece.slices[0], log.generation, piece.first, piece.next, wanted, since)
        return self._asked

    def begins_inside(self, probe: Probe | Unchecked, data: bytes) -> bool:
        """Whether the consumer's offset is inside the first batch, and records are missing there."""
        if probe is not self._asked or len(data) < HEADER_BYTES:
            return False
        header = parse(data)
        return header.base_offset < self.offset and header.count > 0 and thin.is_thinned(header)

    def learn(self, probe: Probe | Unchecked, data: bytes, reaches: bool = True) -> None:
        """Choose among the batches that the log has just checked.  `reaches` is the result of `reaching`, if the
        consumer `begins_inside`."""
        pending = self._asked
        if pending is None or probe is not pending or self.log.quarantined or checked.is_stale(self.log, pending):
            return
        view = memoryview(data)
        ranges: list[list[int]] = []
        size = at = 0
        after = pending.next
        for at, header in scan(data):
            if not header.count or (at == 0 and not reaches):
                continue
            if size and size + header.size > self._budget:
                after = header.base_offset
                break
            size += header.size
            if ranges and ranges[-1][1] == at:
                ranges[-1][1] += header.size
            else:
                ranges.append([at, at + header.size])
        self._source = pending
        if not ranges:
            self._found = Sifted((data[at:],), len(data) - at, self.offset, after, hollow=True)
        elif len(ranges) > 1 and size < SLICE_BYTES_MIN * len(ranges):
            self._found = Sifted((b"".join([view[start:stop] for start, stop in ranges]),), size, self.offset, after)
        else:
            slices = tuple([FileSlice(pending.file, pending.at + start, stop - start) for start, stop in ranges])
            self._found = Sifted(slices, size, self.offset, after)


def reaching(batch: bytes, offset: Offset) -> Sliced[bool]:
    """Whether a batch that begins before the consumer's offset still has a record for it (KAFKA-5443).  True also if
    its records are too many, or cannot be read."""
    if parse(batch).count > SEARCHED_RECORDS_MAX:
        return True
    try:
        return (yield from searching(batch, lambda found, time: found >= offset)) is not None
    except Refused:
        return True
