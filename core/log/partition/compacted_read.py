"""This module reads the compacted part of a log for a consumer, and leaves out the batches that have no record for it.

Clients differ in what they do with a batch without records: some fetch the same offset for ever, some grow their
buffers, and some fail. All of them accept offsets that are simply missing. If no record follows, the consumer gets one
batch that only moves its position: the last one that was searched, or a control batch in its place.

Invariant: no record at or after the consumer's offset is left out, and every byte that is returned was checked.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.work import Sliced
from odradek.core.effects import Chunks, FileSlice
from odradek.core.errors import Refused
from odradek.core.log.partition import checked, reader
from odradek.core.log.partition.checked import Unchecked
from odradek.core.log.partition.reader import Probe
from odradek.core.records import thin
from odradek.core.records.batch import HEADER_BYTES, parse, scan
from odradek.core.records.build import Record, build
from odradek.core.records.read import searching
from odradek.core.types import NO_TIMESTAMP, Instant, Offset

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log

SEARCHED_RECORDS_MAX: Final = 1_000_000

SLICE_BYTES_MIN: Final = 8192
"""If the file ranges to send average fewer bytes than this, they are copied into one buffer, which is cheaper than a
system call for each."""

UNKNOWN_CONTROL_KEY: Final = bytes((0, 0, 0xFF, 0xFF))
"""The key of a control record of version 0 and the type -1, UNKNOWN, which Kafka's clients must ignore."""


class SelectedBatches(NamedTuple):
    """The batches that were selected for a consumer. The first four fields are those of `reader.Slice`."""

    slices: Chunks
    size: int
    first: Offset
    next: Offset
    without_records: bool = False
    """Whether the result is one batch without a record for the consumer, which only moves its position."""


class CompactedRead:
    """This class tracks how far one fetch has searched one compacted log.

    Call `read`. If it returns `Unchecked`, read those bytes, pass them to `Log.learn` and then to `learn`, and call
    `read` again. `needs_control_batch` is for a consumer that does not move past a batch without records.
    """

    __slots__ = ("_budget", "_found", "_needs_control_batch", "_pending_read", "_source", "log", "offset")

    def __init__(self, log: Log, offset: Offset, *, needs_control_batch: bool = False) -> None:
        self.log = log
        self.offset = offset
        self._needs_control_batch = needs_control_batch
        self._budget = 0
        self._pending_read: Unchecked | None = None
        self._found: SelectedBatches | None = None
        self._source: Unchecked | None = None

    def read(
        self, max_bytes: int, upto: Offset, at_least_one: bool, since: Instant, keep_searching: bool
    ) -> SelectedBatches | Probe | Unchecked:
        """Read as `checked.read` does, but leave out batches without a record for the consumer. The result is
        `without_records` if no record follows below `upto`, or if `keep_searching` is False."""
        log, nothing = self.log, SelectedBatches((), 0, self.offset, self.offset)
        selected = self._found
        if self._source is not None and (log.quarantined or checked.is_stale(log, self._source)):
            selected = None
        if selected is not None and selected.next > upto:
            selected = None
        if selected is not None and not (selected.without_records and keep_searching and selected.next < upto):
            return selected if selected.size <= max_bytes or at_least_one else nothing
        self._budget = max_bytes
        read_bytes_max = log.committer.limits.recovery_read_bytes
        if selected is None:
            found = reader.read(log, self.offset, min(read_bytes_max, max_bytes), upto, at_least_one)
        else:
            found = reader.read(log, selected.next, read_bytes_max, upto, at_least_one=True)
        if isinstance(found, Probe):
            return found
        if not found.size:
            return nothing
        wanted = min(found.size, max_bytes)
        self._pending_read = Unchecked(*found.slices[0], log.generation, found.first, found.next, wanted, since)
        return self._pending_read

    def begins_inside(self, probe: Probe | Unchecked, data: bytes) -> bool:
        """Return whether the consumer's fetch offset lies inside the first batch of `data`, and compaction has removed
        records from that batch."""
        if probe is not self._pending_read or len(data) < HEADER_BYTES:
            return False
        header = parse(data)
        return header.base_offset < self.offset and header.count > 0 and thin.is_thinned(header)

    def learn(self, probe: Probe | Unchecked, data: bytes, reaches: bool = True) -> None:
        """Select the batches to send from the bytes whose CRCs the log has just checked. If `begins_inside` was true,
        pass the result of `reaching` as `reaches`; the first batch is skipped if it is False."""
        pending = self._pending_read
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
            last = control_batch(after - 1, header.leader_epoch) if self._needs_control_batch else data[at:]
            self._found = SelectedBatches((last,), len(last), self.offset, after, without_records=True)
        elif len(ranges) > 1 and size < SLICE_BYTES_MIN * len(ranges):
            self._found = SelectedBatches(
                (b"".join([view[start:stop] for start, stop in ranges]),), size, self.offset, after
            )
        else:
            slices = tuple([FileSlice(pending.file, pending.at + start, stop - start) for start, stop in ranges])
            self._found = SelectedBatches(slices, size, self.offset, after)


def control_batch(offset: Offset, leader_epoch: int) -> bytes:
    """Return a control batch that moves a consumer past `offset`. It has no producer, so it ends no transaction."""
    record = Record(offset, NO_TIMESTAMP, UNKNOWN_CONTROL_KEY, b"", ())
    return bytes(build([record], base_offset=offset, leader_epoch=leader_epoch, control=True))


def reaching(batch: bytes, offset: Offset) -> Sliced[bool]:
    """Compute whether a batch that begins before the consumer's fetch offset still has a record at or after that offset
    (KAFKA-5443). The result is also True if the batch has too many records to search, or cannot be decoded."""
    if parse(batch).count > SEARCHED_RECORDS_MAX:
        return True
    try:
        return (yield from searching(batch, range(offset, 1 << 63))) is not None
    except Refused:
        return True
