"""What a follower makes of batches that its leader has compacted.

Knows: fillers and purged batches (`records.thin`).  Does not know: logs, fetches.
Invariant: only a batch with the right CRC is believed; the log refuses the others.
"""

from odradek.core.records import thin
from odradek.core.records.batch import check_crc, parse, scan
from odradek.core.types import Offset


def continuing(batches: memoryview, end: Offset) -> memoryview:
    """The batches for a log that ends at `end`.  If that is inside a filler, the filler begins there."""
    header = parse(batches)
    if not (thin.is_filler(header) and header.base_offset < end < header.next_offset and check_crc(batches)):
        return batches
    shorter = thin.filler(end, header.next_offset, header.leader_epoch, header.has_delete_horizon)
    return memoryview(shorter + batches[header.size :])


def lacks_deletions(batches: memoryview) -> bool:
    """Whether a tombstone or a marker has expired in these batches.  A log that took them might keep a deleted record,
    or an open transaction, for ever."""
    return any(
        header.has_delete_horizon and check_crc(batches, at) and thin.is_purged(batches[at:], header)
        for at, header in scan(batches)
    )
