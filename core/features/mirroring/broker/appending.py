"""This module appends the batches of an AppendMirrors request to one partition.

An append may take several steps. It pauses when the budget of the turn is used up, and when a batch needs a checkpoint
in the metadata first: for a new leader epoch of the source, or for a producer id that this cluster may issue.

Invariant: every step checks all conditions again. So a batch is appended only at the end offset that the mirror
expected, in the mirror's generation, and to a log that has not been reset since.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.mirroring.broker import batches, source_epochs
from odradek.core.features.mirroring.key import MIRRORING
from odradek.core.log.producers.producer_txns import ALL_PRODUCERS
from odradek.core.records.batch import Header
from odradek.core.records.thin import FILLER_OFFSETS_MAX
from odradek.core.replica.leader import Leader
from odradek.core.types import NO_EPOCH, Now, Offset
from odradek.core.wire import mirrors as w

if TYPE_CHECKING:
    from odradek.core.features.mirroring.broker.ports import MirroringServices

STEP_WORK: Final = 15
BATCH_WORK: Final = 8
SEGMENT_WORK: Final = 200
"""The units of work that an append is charged for each new segment file. Files are counted because a client can choose
batch headers that make every batch begin a new one."""
BYTES_PER_WORK: Final = 1000

WITH_POSITION: Final = (ErrorCode.NONE, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.OFFSET_OUT_OF_RANGE)


class AppendStep(Enum):
    """The outcome of one call of `PartitionAppend.step`."""

    DONE = "the result is known, but for the commit"
    TURN_OVER = "the turn is over"
    BLOCKED = "it waits for a checkpoint, or for the reset of the log"


class PartitionAppend:
    """The progress of the append to one partition."""

    __slots__ = ("at", "batches", "broker", "end", "leader", "may_delete", "request", "result", "topic")

    def __init__(
        self,
        broker: MirroringServices,
        topic: w.MirrorAppendTopic,
        request: w.MirrorAppend,
        may_delete: Callable[[Out], bool],
    ) -> None:
        self.broker = broker
        self.may_delete = may_delete
        """Returns whether the ACLs let the copy drop the records that its source has deleted."""
        self.topic = topic
        self.request = request
        """The part of the request that concerns this partition."""
        self.result = w.MirrorPosition(partition_index=request.partition_index)
        self.leader: Leader | None = None
        """The partition's leader object when this append began. The append takes several steps, and fails if the leader
        changes between them."""
        assert not isinstance(request.records, tuple), "decoded records are one slice of their frame"
        self.batches = memoryview(request.records or b"")
        self.at = 0
        """The byte position of the next batch in `batches`."""
        self.end = request.expected_end
        """The offset at which the log must end for the next batch."""

    def step(self, now: Now, out: Out) -> AppendStep:
        """Append batches until the work budget of the turn is used up, but at least one batch or filler (an empty batch
        that covers skipped offsets)."""
        self.broker.scheduler.left -= STEP_WORK
        try:
            leader = self._admitted()
            if self.leader is None:
                self.leader = leader
                MIRRORING.of(self.broker).report(leader, self.request, now)
            step = AppendStep.DONE if self.request.expected_end == w.ANY else self._append(leader, now, out)
        except Refused as refused:
            self.result.error_code, self.result.error_message = refused.code, refused.message
            step = AppendStep.DONE
        if step is AppendStep.DONE and self.result.error_code in WITH_POSITION:
            self._set_position()
        return step

    def _admitted(self) -> Leader:
        """Return the partition's leader. Raises `Refused` unless this mirror may append to it."""
        broker, generation = self.broker, self.topic.generation
        leader = broker.leader_of(self.topic.name, self.request.partition_index)
        if self.leader is not None and leader is not self.leader:
            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        mirrors = broker.metadata.image.mirrors
        known = mirrors.topics.get(leader.partition.topic_id)
        if mirrors.cluster is not None and generation > mirrors.cluster.generation:
            raise Refused(ErrorCode.UNKNOWN_LEADER_EPOCH, f"this broker does not know generation {generation} yet")
        if known is None or known.state != w.MIRRORING:
            raise Refused(ErrorCode.PRODUCER_FENCED, "the topic is not being mirrored")
        if generation != known.generation:
            raise Refused(ErrorCode.PRODUCER_FENCED, f"another mirror has the topic: generation {known.generation}")
        return leader

    def _append(self, leader: Leader, now: Now, out: Out) -> AppendStep:
        request, log = self.request, leader.log
        self._check_position(leader)
        if log.closed or (log.steady and not log.takes_batches):
            raise log.refusal()
        if not log.steady:
            return AppendStep.BLOCKED

        start = min(request.source_start, leader.high_watermark)
        if start > log.earliest and not self.may_delete(out):
            start = log.earliest
        if start > log.earliest and log.config.tiered:
            self.broker.features.remote_storage().delete_before(leader, start, leader.high_watermark, now)
        elif start > log.start:
            log.advance_start(start, leader.high_watermark, now, out)
            leader.poke(out)
        try:
            step = self._stage(leader, now, out)
        except Refused:
            if log.end == request.expected_end:
                raise
            step = AppendStep.DONE  # The next request begins with this batch, and gets its error.
        log.write_staged(out)
        self.end = log.end
        return step

    def _check_position(self, leader: Leader) -> None:
        request, end, resets = self.request, leader.log.end, MIRRORING.of(self.broker).stored(leader.partition).resets
        if request.resets > resets:
            raise Refused(ErrorCode.UNKNOWN_LEADER_EPOCH, "this broker does not know of the reset yet")
        if (request.resets, self.end) != (resets, end):
            raise Refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, f"the log ends at {end}, after {resets} resets")
        if request.source_start > end and not self.at and not self._begins_inside(end):
            why = f"the source begins at {request.source_start}, and the copy ends at {end}"
            raise Refused(ErrorCode.OFFSET_OUT_OF_RANGE, why)
        if leader.under_min_isr:
            why = f"{len(leader.isr)} replicas in sync, min.insync.replicas is {leader.min_isr}"
            raise Refused(ErrorCode.NOT_ENOUGH_REPLICAS, why)

    def _begins_inside(self, end: Offset) -> bool:
        """Return whether the source's log start offset lies inside the first batch, and that batch skips no offset
        after the log end offset `end`."""
        first = batches.header_at(self.batches, 0)
        return first is not None and first.base_offset <= end and self.request.source_start < first.next_offset

    def _stage(self, leader: Leader, now: Now, out: Out) -> AppendStep:
        broker, log, scheduler, view = self.broker, leader.log, self.broker.scheduler, self.batches
        mirrors, stored = broker.metadata.image.mirrors, MIRRORING.of(broker).stored(leader.partition)
        wanted = MIRRORING.of(broker).checkpoints.wanted.get(leader.partition)
        if wanted is not None and not source_epochs.are_same(wanted.source_epochs, stored.source_epochs):
            return AppendStep.BLOCKED  # The new entry would describe whatever is appended now.
        epoch = source_epochs.of_next(stored.source_epochs, leader)
        while (header := batches.header_at(view, self.at)) is not None:
            batch = view[self.at : self.at + header.size]
            if header.next_offset > log.end:
                batches.check(header, batch, log.end)
                collides = not stored.shares_ids and mirrors.issues(header.producer_id)
                if collides or max(NO_EPOCH, header.leader_epoch) != epoch:
                    self._request_checkpoint(leader, header, epoch, collides, now)
                    return AppendStep.BLOCKED
                if not self._reaches(leader, header.base_offset, now, out):
                    return AppendStep.DONE
                segments = len(log.segments)
                batches.stage(leader, header, batch, now, out)
                scheduler.left -= SEGMENT_WORK * (len(log.segments) - segments)
                if header.producer_id == ALL_PRODUCERS:
                    scheduler.left -= len(log.producers.txns.open)
            self.at += len(batch)
            scheduler.left -= BATCH_WORK + len(batch) // BYTES_PER_WORK
            if scheduler.left <= 0 and self.at < len(view):
                return AppendStep.TURN_OVER
        if view and not self.at:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"{len(view)} bytes are not a complete batch")
        if self.at == len(view):
            batches.check_skipped_offsets(log.end, self.request.fill_to)
            if self._reaches(leader, self.request.fill_to, now, out):
                batches.fill(leader, self.request.fill_to, now, out)
        return AppendStep.DONE

    def _reaches(self, leader: Leader, offset: Offset, now: Now, out: Out) -> bool:
        """Return whether this append may go on with a batch whose base offset is `offset`.

        One append covers at most 2^31 offsets, which is what a segment file holds. If `offset` lies beyond that, this
        method fills the offsets up to the limit with empty batches and returns False. The mirror then sends its batches
        again.
        """
        last = self.request.expected_end + FILLER_OFFSETS_MAX
        if offset < last:
            return True
        batches.fill(leader, last, now, out)
        self.broker.scheduler.left -= SEGMENT_WORK
        return False

    def _request_checkpoint(self, leader: Leader, header: Header, epoch: int | None, collides: bool, now: Now) -> None:
        """Ask the controller to update the partition's mirror checkpoint, a metadata record, which must be committed
        before this batch is appended.

        The update records the batch's leader epoch at the source if that differs from `epoch`. With `collides`, it
        records that this cluster may issue a producer id that was copied.
        """
        mirrored = MIRRORING.of(self.broker)
        checkpoint, batch_epoch = mirrored.checkpoint(leader), max(NO_EPOCH, header.leader_epoch)
        checkpoint.shares_ids |= collides
        if batch_epoch != epoch:
            stored = mirrored.stored(leader.partition).source_epochs
            checkpoint.source_epochs = source_epochs.extended(stored, leader, batch_epoch)
        mirrored.checkpoints.want(checkpoint, now)

    def _set_position(self) -> None:
        assert self.leader is not None
        result, status = self.result, MIRRORING.of(self.broker).status(self.leader)
        result.resets, result.source_epoch, result.current_ms = status.resets, status.source_epoch, status.current_ms
        result.log_start_offset, result.end_offset = status.log_start_offset, status.end_offset
        result.high_watermark = status.high_watermark
