"""This module maps the batches of a mirrored log to the leader epochs that they had at the source.

A copied batch is stored with the epoch of the local leader, but the mirror needs the source's epoch to detect
truncation there. The partition's checkpoint therefore has an entry for each point at which the source's epoch changes.

Invariant: an entry is committed before the first batch that it describes is appended. It has the epoch of the leader
that requested it, so it says nothing about batches that an earlier leader left at the same offsets on another replica.
"""

from collections.abc import Sequence

from odradek.core.controller.state.mirror_records import StoredEpoch, epochs_as
from odradek.core.features.mirroring.broker.controller import SOURCE_EPOCHS_MAX
from odradek.core.replica.leader import Leader
from odradek.core.types import NO_EPOCH, Offset
from odradek.core.wire.mirrors import SourceEpoch


def _find(stored: Sequence[StoredEpoch], leader_epoch: int, offset: Offset) -> int:
    """Return the index of the entry in `stored` that gives the source cluster's leader epoch for the batch with this
    local leader epoch and offset; -1 if there is none."""
    for index in reversed(range(len(stored))):
        if stored[index].leader_epoch <= leader_epoch and stored[index].first_offset <= offset:
            return index
    return -1


def at_end(stored: Sequence[StoredEpoch], leader: Leader) -> int:
    """Return the leader epoch that the log's last batch had at the source, or -1 if the log has no batch or the epoch
    is unknown."""
    last = leader.log.end - 1
    index = _find(stored, leader.log.epochs.at(last), last)
    return stored[index].source_epoch if index >= 0 else NO_EPOCH


def of_next(stored: Sequence[StoredEpoch], leader: Leader) -> int | None:
    """The source epoch that the stored entries would assign to any batch that this leader appends from now on.

    Returns None if that depends on the batch's offset, because an entry lies beyond the end of the log.
    """
    if not stored:
        return NO_EPOCH
    return stored[-1].source_epoch if stored[-1].first_offset <= leader.log.end else None


def extended(stored: Sequence[StoredEpoch], leader: Leader, source_epoch: int) -> tuple[SourceEpoch, ...]:
    """Return the stored entries plus a new one that maps the batches from the log's end on to `source_epoch`. Entries
    that only describe batches before the last committed one are left out."""
    last = leader.high_watermark - 1
    kept = stored[max(0, _find(stored, leader.log.epochs.at(last), last)) :][1 - SOURCE_EPOCHS_MAX :]
    new = SourceEpoch(leader_epoch=leader.epoch, first_offset=leader.log.end, source_epoch=source_epoch)
    return (*epochs_as(SourceEpoch, kept), new)


def are_same(wanted: Sequence[SourceEpoch], stored: Sequence[StoredEpoch]) -> bool:
    """Return whether the source epochs of a checkpoint equal the stored ones."""
    return epochs_as(StoredEpoch, wanted) == tuple(stored)
