"""This module tracks the transactions of one partition, and encodes and decodes transaction markers.

Open transactions bound the last stable offset. Aborted transactions are kept for the responses to read_committed
fetches.

Invariant: the state equals that of replaying the log, on leaders and followers alike. A transaction bounds the last
stable offset until its marker is below the high watermark (KIP-98).
"""

import struct
from bisect import bisect_left
from typing import Final, NamedTuple

from odradek.core.errors import Refused
from odradek.core.records.batch import (
    CONTROL_BIT,
    HEADER_BYTES,
    LENGTH_OVERHEAD,
    MAGIC,
    TRANSACTIONAL_BIT,
    Header,
    pack,
    seal,
)
from odradek.core.records.read import Record, records
from odradek.core.types import NO_EPOCH, NO_SEQUENCE, Buffer, Offset, WallMs

ENDED_MAX: Final = 10_000
"""The maximum number of ended transactions that are tracked until the high watermark passes their markers. Beyond it,
the oldest becomes readable slightly early. Its outcome is still correct, because the coordinator decided it before the
marker was written."""

ALL_PRODUCERS: Final = 2**63 - 1
"""A reserved producer id that no producer has. A marker with this id removes the state of every producer without an
open transaction, but keeps the aborted transactions. Clients see it as an ABORT marker that aborts nothing."""

MARKER_BYTES_MAX: Final = 128
"""An upper bound on the size of a marker's batch, which has 78 bytes, and a few more after compaction."""

_KEY: Final = struct.Struct(">hh")
_VALUE: Final = struct.Struct(">hi")
_ABORT, _COMMIT = 0, 1
_RECORD: Final = struct.Struct(">8sb3sib")
_BEFORE_KIND, _BEFORE_EPOCH = bytes.fromhex("20 00 00 00 08 0000 00"), bytes.fromhex("0c 0000")
"""The record of a marker as it is first written.  Before the outcome: its length, attributes, two deltas, and length
and version of the key.  Before the coordinator epoch: length and version of the value."""

_COUNT: Final = struct.Struct(">I")
_ENDED: Final = struct.Struct(">qq")
_ABORTED: Final = struct.Struct(">qqqq")
"""The layout of an entry in the index of aborted transactions: producer id, first offset, offset of the marker, and the
lowest first offset that any later entry can have."""


class TxnMarker(NamedTuple):
    """A marker ends a transaction. `bumped` means that its epoch is above that of the transaction's records
    (KIP-890)."""

    producer_id: int
    epoch: int
    commit: bool
    coordinator_epoch: int
    bumped: bool = False


class TxnOutcome(NamedTuple):
    """The content of a marker's record: commit or abort, and the epoch of the coordinator."""

    commit: bool
    coordinator_epoch: int


class Aborted(NamedTuple):
    """An aborted transaction: the offsets of its first record and of its marker."""

    producer_id: int
    first: Offset
    marker: Offset


def marker_batch(marker: TxnMarker, timestamp: WallMs) -> bytearray:
    """The control batch of a marker."""
    length, attributes = HEADER_BYTES + _RECORD.size - LENGTH_OVERHEAD, TRANSACTIONAL_BIT | CONTROL_BIT
    producer = (marker.producer_id, marker.epoch, NO_SEQUENCE)
    batch = bytearray(pack(Header(0, length, NO_EPOCH, MAGIC, 0, attributes, 0, timestamp, timestamp, *producer, 1)))
    batch += _RECORD.pack(_BEFORE_KIND, marker.commit, _BEFORE_EPOCH, marker.coordinator_epoch, 0)
    seal(batch)
    return batch


def read_marker(batch: Buffer) -> TxnOutcome | None:
    """Return the transaction outcome in a control batch, or None if the batch is not a COMMIT or ABORT marker. Later
    marker versions with more fields are accepted."""
    if len(batch) == HEADER_BYTES + _RECORD.size:
        before_kind, kind, before_epoch, epoch, _ = _RECORD.unpack_from(batch, HEADER_BYTES)
        if before_kind == _BEFORE_KIND and before_epoch == _BEFORE_EPOCH and kind in (_ABORT, _COMMIT):
            return TxnOutcome(kind == _COMMIT, epoch)
    try:
        record = next(iter(records(batch)), None)
    except Refused:
        return None
    return None if record is None else outcome_in(record)


def outcome_in(record: Record) -> TxnOutcome | None:
    """Return the transaction outcome in a control record, or None if the record is not a COMMIT or ABORT marker."""
    if record.key is None or record.value is None:
        return None
    if len(record.key) < _KEY.size or len(record.value) < _VALUE.size:
        return None
    kind = _KEY.unpack_from(record.key)[1]
    return TxnOutcome(kind == _COMMIT, _VALUE.unpack_from(record.value)[1]) if kind in (_ABORT, _COMMIT) else None


class PartitionTxns:
    """This class holds the open, the recently ended and the aborted transactions of one partition."""

    __slots__ = ("_aborted", "ended", "open")

    def __init__(self) -> None:
        self.open: dict[int, Offset] = {}
        """The first offset of each open transaction by producer id, in ascending order of offsets."""
        self.ended: list[tuple[Offset, Offset]] = []
        """(First offset, marker offset) of the transactions whose markers may not be committed yet, in marker order."""
        self._aborted = bytearray()
        """The aborted transactions in marker order. Each takes 32 bytes until its marker is deleted."""

    def last_stable_offset(self, high_watermark: Offset) -> Offset:
        """The last stable offset under this high watermark."""
        if not self.open and not self.ended:
            return high_watermark
        stable = min(high_watermark, next(iter(self.open.values()))) if self.open else high_watermark
        for first, marker in reversed(self.ended):
            if marker < high_watermark:
                break
            stable = min(stable, first)
        return stable

    def aborted(self, first: Offset, upto: Offset) -> list[Aborted]:
        """Return the aborted transactions that begin below `upto` and end at `first` or later, ordered by the offsets
        of their markers."""
        index = self._aborted
        transactions: list[Aborted] = []
        for at in range(self._position(first) if index else 0, len(index), _ABORTED.size):
            producer_id, began, marker, later = _ABORTED.unpack_from(index, at)
            if began < upto:
                transactions.append(Aborted(producer_id, began, marker))
            if later >= upto:
                break
        return transactions

    def end(self, producer_id: int, marker: Offset, aborted: bool, committed: Offset) -> None:
        """Record that the marker at offset `marker` ends the producer's open transaction. Ended transactions whose
        markers lie below the offset `committed` are no longer tracked."""
        first = self.open.pop(producer_id)
        ended = self.ended
        del ended[: max(bisect_left(ended, committed, key=_marker_of), len(ended) + 1 - ENDED_MAX)]
        ended.append((first, marker))
        if aborted:
            self._aborted += _ABORTED.pack(producer_id, first, marker, next(iter(self.open.values()), marker + 1))

    def cut_end(self, to: Offset) -> None:
        """Forget the markers from offset `to` on, which were truncated. The caller sets `open`."""
        del self.ended[bisect_left(self.ended, to, key=_marker_of) :]
        del self._aborted[self._position(to) :]

    def forget_aborted(self, before: Offset) -> None:
        """Forget the aborted transactions whose markers are below this offset, because none of their records is
        left."""
        del self._aborted[: self._position(before)]

    def encode(self, end: Offset) -> bytes:
        """The transactions that ended below `end`, for a snapshot; empty if there are none."""
        ended = [_ENDED.pack(*pair) for pair in self.ended if pair[1] < end]
        aborted = self._aborted[: self._position(end)]
        return b"".join((_COUNT.pack(len(ended)), *ended, aborted)) if ended or aborted else b""

    def restore(self, data: bytes) -> None:
        """Restore the ended and aborted transactions from bytes that `encode` returned. The caller must set `open`."""
        middle = _COUNT.size + _COUNT.unpack_from(data)[0] * _ENDED.size if data else 0
        self.ended = list(_ENDED.iter_unpack(data[_COUNT.size : middle]))
        self._aborted = bytearray(data[middle:])

    def _position(self, offset: Offset) -> int:
        """Return the byte position in `_aborted` of the first aborted transaction whose marker is at `offset` or
        later."""
        index, size = self._aborted, _ABORTED.size
        return size * bisect_left(range(0, len(index), size), offset, key=lambda at: _ABORTED.unpack_from(index, at)[2])


def _marker_of(ended: tuple[Offset, Offset]) -> Offset:
    return ended[1]
