"""This module inspects fetched batches that the leader has compacted, before a follower appends them.

Compaction leaves two special kinds of batches (`records.thin`): fillers, which stand for offsets without records, and
purged batches, in which a tombstone or a marker has expired.

A follower that meets a purged batch may hold a value that the tombstone had deleted, so it must copy the log again. But
leaders report how far they have compacted, and a log remembers the lowest such offset since it was empty (`Log.copy`).
Whatever the tombstones below that offset delete was removed before the follower could fetch it. So a copy that an
election or a restart has interrupted goes on past them (`specs/Compaction.tla`).

Invariant: only a batch with the right CRC is trusted; the log rejects the others.
"""

from typing import Final

from odradek.core.errors import Refused
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.state import NO_COPY, CompactedCopy
from odradek.core.log.producers.producer_txns import read_marker
from odradek.core.records import compress, thin
from odradek.core.records.batch import HEADER_BYTES, check_crc, parse, scan
from odradek.core.types import Offset

RECORDS_MAX: Final = 100_000
UNPACKED_BYTES_MAX: Final = 16 << 20
"""A batch that decompresses to more than this is not searched for tombstones. It is treated as if its tombstones had
expired."""

RESPONSE_WORK_MAX: Final = 5_000
"""The most CPU work, in the units of the module `work`, that a follower spends on searching the compacted batches of
one fetch response for expired tombstones. Further batches are left to the next fetch."""


def continuing(batches: memoryview, end: Offset) -> memoryview:
    """Return fetched batches in a form that can be appended to a log that ends at the offset `end`. If the first batch
    is a filler (an empty batch for offsets that compaction removed) and `end` is inside it, it is shortened to begin at
    `end`."""
    header = parse(batches)
    if not (thin.is_filler(header) and header.base_offset < end < header.next_offset and check_crc(batches)):
        return batches
    if thin.is_gap(header):
        shorter = thin.gap(end, header.next_offset, header.leader_epoch)
    else:
        shorter = thin.filler(end, header.next_offset, header.leader_epoch, header.has_delete_horizon)
    return memoryview(shorter + batches[header.size :])


def copy_after(log: Log, clean_end: Offset, leader_epoch: int) -> CompactedCopy:
    """Return what `log.copy` must be before the log takes batches from a leader that reports this `clean_end`."""
    if not log.size:
        return CompactedCopy(clean_end, leader_epoch) if clean_end else NO_COPY
    if max(log.end, clean_end) < log.copy.clean_end:
        return log.copy._replace(clean_end=clean_end)
    return log.copy


def resumable_part(batches: memoryview, log: Log, interrupted_at: Offset) -> memoryview:
    """Return the leading batches that an interrupted copy can take although they may be purged, which may be none.

    A purged batch may also have been the marker of a transaction that was open at the offset `interrupted_at`. That
    does no harm if the producer's next marker commits, because the log has no aborted records from below `clean_end`.
    """
    unfinished = {producer_id for producer_id, first in log.producers.txns.open.items() if first < interrupted_at}
    may_lack_marker = False
    size = 0
    for at, header in scan(batches):
        if header.next_offset > log.copy.clean_end or header.leader_epoch > log.copy.leader_epoch:
            break
        if header.is_control and header.producer_id in unfinished:
            outcome = read_marker(batches[at : at + header.size])
            if may_lack_marker and not (outcome and outcome.commit):
                break
            unfinished.remove(header.producer_id)
        may_lack_marker = bool(unfinished) and (may_lack_marker or thin.may_be_purged(header))
        if not may_lack_marker:
            size = at + header.size
    return batches[:size]


def within_work_budget(batches: memoryview) -> memoryview:
    """Return as many leading batches as `lacks_deletions` can inspect without stalling the node, but at least one."""
    work = 0
    for at, header in scan(batches):
        if work > RESPONSE_WORK_MAX:
            return batches[:at]
        if thin.may_be_purged(header):
            packed = batches[at + HEADER_BYTES : at + header.size]
            try:
                work += 5 + header.count + 2 * sum(compress.unpacking(packed, header.compression, UNPACKED_BYTES_MAX))
            except Refused:
                return batches[: at + header.size]
    return batches


def lacks_deletions(batches: memoryview) -> bool:
    """Whether compaction has removed an expired tombstone or transaction marker from these batches.

    A follower that appended them might keep a deleted record, or an open transaction, for ever.
    """
    return any(
        thin.may_be_purged(header)
        and check_crc(batches, at)
        and (header.count > RECORDS_MAX or thin.is_purged(batches[at:], header, UNPACKED_BYTES_MAX))
        for at, header in scan(batches)
    )
