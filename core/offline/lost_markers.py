"""This module chooses the markers that a repair writes where damage may have destroyed the end of a transaction. It has
only the open transactions before the damage and the damaged bytes, not the coordinator's decision.

Invariant: a marker is called restored only if the damaged bytes prove it. Without any marker a transaction would hang,
or end as the next one of its producer does.
"""

from itertools import product
from typing import NamedTuple

from odradek.core.log.producers.producer_txns import MARKER_BYTES_MAX, TxnMarker, marker_batch, read_marker
from odradek.core.log.producers.producers import Producers
from odradek.core.offline.salvage import DamagedRange, claimed_batches
from odradek.core.records.batch import ATTRIBUTES_AT, Header, parse
from odradek.core.types import Offset

MARKER_BYTES = len(marker_batch(TxnMarker(producer_id=0, epoch=0, commit=False, coordinator_epoch=0), timestamp=0))


class RepairMarker(NamedTuple):
    """A `RepairMarker` is the transaction marker that a repair writes for the open transaction that begins at offset
    `first`. The marker takes the place of a lost offset, `offset`; that is None if all lost offsets are used by other
    markers."""

    producer_id: int
    first: Offset
    offset: Offset | None
    batch: bytearray
    restored: bool


def repair_markers(lost: DamagedRange, producers: Producers, commit: bool) -> list[RepairMarker]:
    """Return the markers, in offset order, that end the transactions whose original markers may have been in the lost
    range. `commit` is the outcome for transactions whose real outcome cannot be determined."""
    if not producers.txns.open:
        return []
    suspects = _suspects(lost)
    waiting = dict(producers.txns.open)
    markers = []
    unexplained = suspects is None
    for data, header in suspects or ():
        batch = _restored(data, header, producers, waiting)
        producer_id = header.producer_id if batch is None else parse(batch).producer_id
        if producer_id in waiting:
            marker = batch or _chosen(producer_id, producers, commit)
            markers.append(
                RepairMarker(producer_id, waiting.pop(producer_id), header.base_offset, marker, batch is not None)
            )
        else:
            unexplained = True
    taken = {repair_marker.offset for repair_marker in markers}
    free = (offset for offset in range(lost.first, lost.end) if offset not in taken)
    for producer_id, first in waiting.items() if unexplained else ():
        markers.append(
            RepairMarker(producer_id, first, next(free, None), _chosen(producer_id, producers, commit), restored=False)
        )
    return sorted(markers, key=lambda repair_marker: lost.end if repair_marker.offset is None else repair_marker.offset)


def may_hold_markers(lost: DamagedRange) -> bool:
    """Whether the damaged bytes may have held a transaction marker. It is False only if what remains of their batches
    shows that none was a marker."""
    return _suspects(lost) != []


def _suspects(lost: DamagedRange) -> list[tuple[bytes, Header]] | None:
    """Return the damaged batches that look like transaction markers, or None if the batch headers do not account for
    the whole lost range."""
    if lost.first == lost.end or (lost.end - lost.first == 1 and lost.size > MARKER_BYTES_MAX):
        return []
    suspects = []
    for at, header in claimed_batches(lost.source, lost.at, lost.first):
        unsequenced = header.is_transactional and header.base_sequence < 0 and header.size == MARKER_BYTES
        if header.size <= MARKER_BYTES_MAX and (header.is_control or unsequenced):
            suspects.append((lost.source.read(at, header.size), header))
        if at + header.size >= lost.at + lost.size:
            if (at + header.size, header.next_offset) == (lost.at + lost.size, lost.end):
                return suspects
            break
    if (lost.size, lost.end - lost.first) == (MARKER_BYTES, 1):
        data = lost.source.read(lost.at, lost.size)
        return [(data, parse(data)._replace(base_offset=lost.first))]
    return None


def _restored(data: bytes, header: Header, producers: Producers, waiting: dict[int, Offset]) -> bytearray | None:
    """Try to rebuild a damaged marker from the open transactions. Returns a candidate that matches either the stored
    CRC or all the stored bytes that the CRC covers, or None."""
    stored = read_marker(data) if len(data) == MARKER_BYTES else None
    stored_epoch = int.from_bytes(data[-5:-1], "big", signed=True) if stored is None else stored.coordinator_epoch
    for producer_id in waiting:
        known = producers.table[producer_id]
        for epoch, commit, coordinator_epoch, timestamp in product(
            (known.epoch, min(known.epoch + 1, 0x7FFF)),
            (False, True),
            (stored_epoch, max(0, known.coordinator_epoch)),
            (header.base_timestamp, header.max_timestamp),
        ):
            batch = marker_batch(TxnMarker(producer_id, epoch, commit, coordinator_epoch), timestamp)
            if parse(batch).crc == header.crc or _same_but_for_the_crc(batch, data, header):
                return batch
    return None


def _same_but_for_the_crc(batch: bytearray, data: bytes, header: Header) -> bool:
    """Return whether the rebuilt batch has the stored content, and its CRC differs in exactly one byte. That points to
    damage in the CRC itself: changed content would alter all four bytes."""
    difference = (parse(batch).crc ^ header.crc).to_bytes(4, "big")
    return batch[ATTRIBUTES_AT:] == data[ATTRIBUTES_AT:] and difference.count(0) == 3


def _chosen(producer_id: int, producers: Producers, commit: bool) -> bytearray:
    known = producers.table[producer_id]
    return marker_batch(TxnMarker(producer_id, known.epoch, commit, max(0, known.coordinator_epoch)), known.timestamp)
