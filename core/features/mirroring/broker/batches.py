"""This module checks the batches of another cluster, and adds them to a log with the local leader's epoch.

Offsets that the source skips are covered by fillers, which are batches without records. The records of a batch are
never parsed.

Invariant: a batch keeps its offsets, its producer and the bytes of its records. No batch enters the log with a delete
horizon: a follower would take that for a deletion that it has missed, and empty its log.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.producers.producer_txns import ALL_PRODUCERS, MARKER_BYTES_MAX
from odradek.core.records import batch as b
from odradek.core.records import thin
from odradek.core.records.batch import Header
from odradek.core.replica.leader import Leader
from odradek.core.types import Now, Offset
from odradek.core.wire.mirrors import OFFSET_MAX

MAGIC_AT: Final = 16

SKIPPED_OFFSETS_MAX: Final = 1 << 40
"""The most offsets that may be skipped between two mirrored batches. Covering that many takes 512 empty
filler batches, each with its own segment file and append."""


def header_at(batches: memoryview, at: int) -> Header | None:
    """Return the header of the batch at byte `at`, or None if that batch is not complete. Raises `Refused` unless it is
    a valid header of format 2."""
    left = len(batches) - at
    if left > MAGIC_AT and batches[at + MAGIC_AT] < b.MAGIC:
        why = f"the source has records of format {batches[at + MAGIC_AT]}, and only format 2 can be copied"
        raise Refused(ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT, why)
    if left < b.HEADER_BYTES:
        return None
    header = b.parse(batches, at)
    first, length, _, magic, _, attributes, delta, _, _, producer_id, producer_epoch, _, count = header
    if magic != b.MAGIC or length < b.LENGTH_MIN or not 0 <= count <= delta + 1 or delta < 0:
        raise _damaged(header, "its header is invalid")
    if not 0 <= first <= OFFSET_MAX or attributes & b.COMPRESSION_MASK > b.ZSTD:
        raise _damaged(header, "its offset or its compression is invalid")
    if attributes & b.TRANSACTIONAL_BIT and count and (producer_id < 0 or producer_epoch < 0):
        raise _damaged(header, "it is in a transaction, and has no producer")
    if producer_id == ALL_PRODUCERS and not attributes & b.CONTROL_BIT:
        raise _damaged(header, "its producer id is reserved")  # No marker could end its transaction.
    packed = attributes & b.COMPRESSION_MASK and (count or length > b.LENGTH_MIN)
    if attributes & b.CONTROL_BIT and (length > MARKER_BYTES_MAX or packed):
        raise _damaged(header, "it is too large for a marker, or compressed")
    return header if length + b.LENGTH_OVERHEAD <= left else None


def check(header: Header, batch: memoryview, end: Offset) -> None:
    """Raise `Refused` if the batch is corrupt, or cannot be appended at the log end offset `end`. The batch must extend
    beyond `end`."""
    if not b.check_crc(batch):
        raise _damaged(header, "its checksum is wrong")
    if header.base_offset < end and header.count:
        why = f"the batch of offsets {header.base_offset} to {header.last_offset} begins before the end, {end}"
        raise Refused(ErrorCode.OFFSET_OUT_OF_RANGE, why)
    check_skipped_offsets(end, header.base_offset)


def check_skipped_offsets(end: Offset, first: Offset) -> None:
    """Raise `Refused` if the offsets from the log end offset `end` to `first` would need too many empty filler
    batches."""
    if first - end > SKIPPED_OFFSETS_MAX:
        raise Refused(ErrorCode.OFFSET_OUT_OF_RANGE, f"the gap from offset {end} to {first} is too large")


def _damaged(header: Header, why: str) -> Refused:
    return Refused(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {header.base_offset} is damaged: {why}")


def stage(leader: Leader, header: Header, batch: memoryview, now: Now, out: Out) -> None:
    """Queue a validated batch for appending to the leader's log, preceded by empty filler batches if it skips offsets.
    No truncation of the log may be in progress (`Log.steady`). Call `Log.write_staged` after the last batch."""
    log = leader.log
    if header.base_offset != log.end:
        if header.base_offset < log.end:
            fill(leader, header.next_offset, now, out)  # It has no records: the source has merged fillers.
            return
        fill(leader, header.base_offset, now, out)
    if header.attributes & b.DELETE_HORIZON_BIT:
        # The horizon stays as the base timestamp, from which the records count their times.
        batch[: b.HEADER_BYTES] = b.pack(header._replace(attributes=header.attributes & ~b.DELETE_HORIZON_BIT))
        b.seal(batch)
    b.place(batch, header.base_offset, leader.epoch)
    log.stage_unchanged(b.parse(batch), batch, now, out)


def fill(leader: Leader, end: Offset, now: Now, out: Out) -> None:
    """Queue empty filler batches for appending to the leader's log, until its log end offset is `end`. No truncation of
    the log may be in progress (`Log.steady`)."""
    log = leader.log
    while log.end < end:
        filler = thin.filler(log.end, min(end, log.end + thin.FILLER_OFFSETS_MAX), leader.epoch, purged=False)
        log.stage_unchanged(b.parse(filler), memoryview(filler), now, out)
