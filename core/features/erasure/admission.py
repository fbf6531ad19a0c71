"""This module checks a request for an erasure against the log of the partition's leader.

Invariant: an accepted range names only records that are committed. A range beyond them could erase records that have
not been written yet.
"""

from odradek.core.controller.state.erasure_records import PendingErasure
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.partition.log import Log
from odradek.core.replica.leader import Leader
from odradek.core.types import NO_EPOCH, NO_OFFSET, Offset
from odradek.core.wire.erasure import RANGES_MAX, EraseRecordsRequest, ErasureGoal


def checked_goal(leader: Leader, request: EraseRecordsRequest) -> ErasureGoal:
    """Return what the controller is to record for a request. Raises `Refused`."""
    has_tombstone = request.tombstone_offset >= 0
    if len(request.ranges) > RANGES_MAX or not (request.ranges or request.purges or has_tombstone):
        raise Refused(ErrorCode.INVALID_REQUEST, f"A request must name something, and at most {RANGES_MAX} ranges.")
    spans = [(span.first, span.end, span.leader_epoch) for span in request.ranges]
    if has_tombstone:
        spans.append((request.tombstone_offset, request.tombstone_offset + 1, request.tombstone_epoch))
    stable = leader.log.last_stable_offset(leader.high_watermark)
    for first, end, epoch in spans:
        if not 0 <= first < end or not 0 <= epoch <= leader.epoch:
            raise Refused(ErrorCode.INVALID_REQUEST, f"Offsets {first} to {end} of leader epoch {epoch} are no range.")
        if not _may_have_epoch(leader.log, first, end, epoch):
            raise Refused(
                ErrorCode.INVALID_REQUEST,
                f"The log has no records of leader epoch {epoch} at all offsets from {first} to {end - 1}. An unclean "
                "election may have replaced them: search again.",
            )
        if end > stable:
            raise Refused(
                ErrorCode.OFFSET_NOT_AVAILABLE,
                f"Offset {end - 1} is behind an open transaction, or is not committed: the last stable offset is "
                f"{stable}.",
            )
    return ErasureGoal(
        ranges=request.ranges,
        purged_before=leader.log.earliest if request.purges else 0,
        tombstone_offset=request.tombstone_offset if has_tombstone else NO_OFFSET,
        tombstone_epoch=request.tombstone_epoch if has_tombstone else NO_EPOCH,
    )


def _may_have_epoch(log: Log, first: Offset, end: Offset, epoch: int) -> bool:
    """Whether these offsets may belong to this leader epoch. The log has forgotten the epochs before its local start,
    so any epoch passes there. That is safe: a range with a wrong epoch erases nothing."""
    if end <= log.start:
        return True
    return end <= log.end and log.epochs.at(max(first, log.start)) == epoch == log.epochs.at(end - 1)


def is_unreachable(log: Log, pending: PendingErasure) -> bool:
    """Whether the leader must abandon a pending purge or compaction. That is so if an election has brought the purged
    records back or has lost the tombstone, or if the topic is no longer compacted."""
    if log.earliest < pending.purged_before:
        return True
    offset = pending.tombstone_offset
    if offset < log.start:
        return False
    return log.config.compaction is None or not _may_have_epoch(log, offset, offset + 1, pending.tombstone_epoch)
