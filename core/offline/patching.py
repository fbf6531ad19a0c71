"""This module plans the new files of a damaged log: its intact batches, copies from other replicas, and batches
without records in the place of lost ones. `repair.py` replaces the files.

Invariant: every record that stays keeps its offset. The plan for files that were patched already changes nothing.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from odradek.core.base.offset_ranges import OffsetInterval
from odradek.core.limits import MIB
from odradek.core.log.partition.tier import Tier
from odradek.core.log.producers.producer_txns import read_marker
from odradek.core.log.producers.producers import Producers
from odradek.core.offline.completion import CopiedBatch, LogPart, LostOffsets
from odradek.core.offline.lost_markers import RepairMarker, repair_markers
from odradek.core.offline.other_replicas import ReplicaBatch
from odradek.core.offline.ports import Row
from odradek.core.offline.salvage import DamagedRange, IntactBatch, SegmentBytes
from odradek.core.records import thin
from odradek.core.records.batch import HEADER_BYTES, pack, parse, place
from odradek.core.types import Buffer, FileName, NodeId, Offset


class CopiedBytes(NamedTuple):
    """A range of the old file that is copied unchanged into the new file."""

    at: int
    size: int


FileParts = list[CopiedBytes | ReplicaBatch | bytes]


class LogPatch:
    """A `LogPatch` is the plan for the repaired files of one damaged log.

    `epoch_max` is the partition's leader epoch. `commit` says whether transactions whose marker may be lost are
    committed rather than aborted. `tier` describes the partition's records in the object store, which the local log
    continued. At the offset where these end, the repaired log must still have the same leader epoch as they do, or the
    node would drop all later records. With `marks_gaps`, the batches in the place of lost records are marked, so that
    the other replicas can compare their logs with this one (`features/gate/`).
    """

    def __init__(
        self,
        found: Iterable[LogPart | DamagedRange],
        start: Offset,
        epoch_max: int,
        commit: bool,
        tier: Tier | None,
        marks_gaps: bool = False,
    ) -> None:
        self.start = self.end = start
        self.files: dict[FileName, FileParts] = {}
        """The content of each file of the repaired log, as a sequence of new bytes, ranges to copy from the old
        file, and batches of other replicas."""
        self.changed: dict[FileName, None] = {}
        self.rows: list[Row] = []
        """The rows of the report, which describe what changes."""
        self.fills = False
        """Whether the repair writes new empty batches, which cover the offsets of lost records."""
        self.filled_end: Offset = -1
        """The offset after the last empty batch that replaces lost batches, or -1 if there is none."""
        self.gaps: list[OffsetInterval] = []
        """The offsets of the marked batches in the repaired log. Those of an earlier repair are included, because that
        repair may have been interrupted before it announced them."""
        self._marks_gaps = marks_gaps
        self._epoch, self._epoch_max, self._commit = 0, epoch_max, commit
        self._producers = Producers(0)
        self._tier = tier
        for part in found:
            match part:
                case IntactBatch():
                    self._keep(part)
                case CopiedBatch():
                    self._copy(part)
                case LostOffsets():
                    self._fill(part)
                case DamagedRange():
                    self._fill(LostOffsets(part, part.source.file))

    def _extend_to(self, end: Offset) -> None:
        """Move the end of the log. The part that reaches the end of tiered storage gets at least its leader epoch."""
        if self._tier is not None and self.end < self._tier.end <= end:
            self._epoch = max(self._epoch, self._tier.epoch)
        self.end = end

    def _replay(self, batch: IntactBatch) -> None:
        """Update the end, the producers and the leader epoch of the log for its next batch."""
        source, at, header = batch
        self._extend_to(header.next_offset)
        if header.producer_id >= 0:
            self._producers.replay(header, batch=source.read(at, header.size) if header.is_control else b"")
        if thin.is_filler(header):
            self.filled_end = header.next_offset
        if thin.is_gap(header):
            self.gaps.append(OffsetInterval(header.base_offset, header.next_offset))
        if self._has_its_epoch(batch):
            self._epoch = header.leader_epoch

    def _keep(self, batch: IntactBatch) -> None:
        source, at, header = batch
        file_parts = self.files.setdefault(source.file, [])
        copied = CopiedBytes(at, header.size)
        self._replay(batch)
        if header.leader_epoch != self._epoch:
            self.changed[source.file] = None
            self.rows.append({"kind": "restored", "offset": header.base_offset, "what": "leader epoch"})
            file_parts.append(pack(header._replace(leader_epoch=self._epoch)))
            copied = CopiedBytes(at + HEADER_BYTES, header.size - HEADER_BYTES)
        last = file_parts[-1] if file_parts else None
        if isinstance(last, CopiedBytes) and last.at + last.size == copied.at:
            file_parts[-1] = CopiedBytes(last.at, last.size + copied.size)
        else:
            file_parts.append(copied)

    def _copy(self, copy: CopiedBatch) -> None:
        original = copy.original
        header = original.header
        file_parts = self.files.setdefault(copy.file, [])
        self.changed[copy.file] = None
        self._replay(original.batch)
        if header.leader_epoch == self._epoch:
            file_parts.append(original)
        else:
            file_parts.append(pack(header._replace(leader_epoch=self._epoch)) + original.read()[HEADER_BYTES:])
        self._report_copy(original.node_id, max(header.base_offset, self.start), header.next_offset)

    def _report_copy(self, node_id: NodeId, first: Offset, end: Offset) -> None:
        """Add a row for copied offsets, or extend the last row if they continue it."""
        last = self.rows[-1] if self.rows else {}
        if (last.get("kind"), last.get("from_node"), last.get("last_offset")) == ("copied", node_id, first - 1):
            first = self.rows.pop()["first_offset"]
        if first < end:
            self.rows.append({"kind": "copied", **_offsets(first, end), "from_node": node_id})

    def _has_its_epoch(self, batch: IntactBatch) -> bool:
        """Return whether the leader epoch of a batch is plausible; the CRC does not cover it. The epoch is wrong if it
        is lower than the previous one, has never begun, or is higher than that of the next batch."""
        epoch = batch.header.leader_epoch
        if epoch <= self._epoch or epoch > self._epoch_max:
            return epoch == self._epoch
        following = batch.source.intact(batch.at + batch.header.size)
        return following is None or not self._epoch <= following.leader_epoch < epoch

    def _fill(self, part: LostOffsets) -> None:
        lost = part.damage
        file_parts = self.files.setdefault(part.file, [])
        self.changed[part.file] = None
        self._extend_to(lost.end)
        if part.diverging:
            self._diverge(part)
        first = lost.first
        markers = repair_markers(lost, self._producers, self._commit) if part.may_hold_markers else []
        for repair_marker in markers:
            if repair_marker.offset is not None:
                self._lose(lost, first, repair_marker.offset, file_parts)
                place(repair_marker.batch, repair_marker.offset, self._epoch)
                self._producers.replay(parse(repair_marker.batch), batch=repair_marker.batch)
                file_parts.append(bytes(repair_marker.batch))
                first = repair_marker.offset + 1
                if not repair_marker.restored:
                    self._report(lost, repair_marker.offset, first)
            self.rows.append(_row_of(repair_marker))
        self._lose(lost, first, lost.end, file_parts)

    def _diverge(self, part: LostOffsets) -> None:
        """Raise the leader epoch, so that the replicas with unconfirmed batches at these offsets truncate them."""
        lost = part.damage
        epoch = min(part.epoch_min, self._epoch_max)
        if self._tier is not None and lost.first < self._tier.end:
            epoch = min(epoch, self._tier.epoch)
        self._epoch = max(self._epoch, epoch)
        self.rows.append({"kind": "unconfirmed", **_offsets(lost.first, lost.end), "nodes": list(part.diverging)})

    def _lose(self, lost: DamagedRange, first: Offset, end: Offset, file_parts: FileParts) -> None:
        for offset in range(first, end, thin.FILLER_OFFSETS_MAX):
            offsets = OffsetInterval(offset, min(end, offset + thin.FILLER_OFFSETS_MAX))
            if self._marks_gaps:
                file_parts.append(bytes(thin.gap(*offsets, self._epoch)))
                self.gaps.append(offsets)
            else:
                file_parts.append(bytes(thin.filler(*offsets, self._epoch, purged=False)))
            self.fills, self.filled_end = True, end
        self._report(lost, first, end)

    def _report(self, lost: DamagedRange, first: Offset, end: Offset) -> None:
        first = max(first, self.start)
        if first < end:
            row: Row = {"kind": "lost", **_offsets(first, end)}
            row |= {"file": lost.source.file, "position": lost.at, "bytes": lost.size}
            self.rows.append(row | {"end_is_estimated": True} if lost.guessed else row)


def _offsets(first: Offset, end: Offset) -> Row:
    return {"first_offset": first, "last_offset": end - 1, "offsets": end - first}


def _row_of(repair_marker: RepairMarker) -> Row:
    outcome = read_marker(repair_marker.batch)
    assert outcome is not None
    row: Row = {"producer_id": repair_marker.producer_id, "first_offset": repair_marker.first}
    if repair_marker.offset is None:
        return {"kind": "in_doubt", **row, "outcome": "open"}
    row["outcome"] = "commit" if outcome.commit else "abort"
    if repair_marker.restored:
        return {"kind": "restored", "offset": repair_marker.offset, "what": "marker", **row}
    return {"kind": "in_doubt", **row}


def content(file_parts: FileParts, old: SegmentBytes) -> Iterator[Buffer]:
    """Yield the bytes of a new segment file, from its parts. `old` is the file that it replaces."""
    for part in file_parts:
        if isinstance(part, bytes):
            yield part
        elif isinstance(part, ReplicaBatch):
            yield part.read()
        else:
            end = part.at + part.size
            yield from (old.read(at, min(MIB, end - at)) for at in range(part.at, end, MIB))
