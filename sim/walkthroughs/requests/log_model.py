"""This module is the model of one partition: the bytes that it must hold, and what a reader must get from it."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire.fetch import EpochEndOffset, FetchPartition, PartitionData
from odradek.core.wire.produce import PartitionProduceResponse
from odradek.sim.walkthroughs.kafka_numbers import NO_EPOCH
from odradek.sim.walkthroughs.requests.batches import changed, header_of

UNKNOWN_EPOCH: Final = (-1, -1)
"""The epoch and the end offset that a leader reports for an epoch that it does not know."""


class StoredBatch(NamedTuple):
    """A batch as consumers must get it. It has the offsets from `first` to before `next`."""

    first: int
    next: int
    epoch: int
    data: bytes


class LogModel:
    """The committed content of a partition."""

    def __init__(self, index: int) -> None:
        self.index = index
        self.batches: list[StoredBatch] = []
        self.timestamps: dict[int, int] = {}
        """The timestamps of the records, by their offsets."""
        self.start = 0
        self.end = 0
        self.epoch = 0
        """The current leader epoch."""
        self.transaction_start: int | None = None
        """The first offset of the open transaction, if there is one."""

    @property
    def last_stable_offset(self) -> int:
        return self.end if self.transaction_start is None else self.transaction_start

    def visible_end(self, isolation_level: int) -> int:
        return self.last_stable_offset if isolation_level else self.end

    def append(self, batch: bytes, timestamps: Sequence[int] = ()) -> PartitionProduceResponse:
        """Append a batch, and return the result that its producer must get."""
        first = self.end
        self.end += header_of(batch).count
        data = changed(batch, base_offset=first, leader_epoch=self.epoch)
        self.batches.append(StoredBatch(first, self.end, self.epoch, data))
        self.timestamps.update(enumerate(timestamps, first))
        return PartitionProduceResponse(index=self.index, base_offset=first, log_start_offset=self.start)

    def epoch_error(self, current_leader_epoch: int) -> ErrorCode:
        """Return the error for a client that believes in this leader epoch (KIP-320)."""
        if current_leader_epoch in (NO_EPOCH, self.epoch):
            return ErrorCode.NONE
        return ErrorCode.FENCED_LEADER_EPOCH if current_leader_epoch < self.epoch else ErrorCode.UNKNOWN_LEADER_EPOCH

    def epoch_at(self, offset: int) -> int:
        return next((batch.epoch for batch in self.batches if offset < batch.next), self.epoch)

    def end_of_epoch(self, epoch: int) -> tuple[int, int]:
        """Return the largest epoch up to `epoch` that has records, or else `epoch`, and where it ends (KIP-279)."""
        if not 0 <= epoch <= self.epoch:
            return UNKNOWN_EPOCH
        if epoch == self.epoch:
            return epoch, self.end
        ends = [(batch.epoch, batch.next) for batch in self.batches if batch.epoch <= epoch and batch.next > self.start]
        return max(ends, default=(epoch, self.start))

    def fetch(self, wanted: FetchPartition, isolation_level: int, max_bytes: int, at_least_one: bool) -> PartitionData:
        """Return the partition's part of a Fetch response, with the whole batches that fit `max_bytes` (KIP-74)."""
        result = failed_fetch(self.index, self.epoch_error(wanted.current_leader_epoch), isolation_level)
        if result.error_code:
            return result
        result.high_watermark = self.end
        result.last_stable_offset = self.last_stable_offset
        result.log_start_offset = self.start
        offset = wanted.fetch_offset
        epoch, epoch_end = self.end_of_epoch(wanted.last_fetched_epoch)
        if epoch >= 0 and offset >= self.start and (epoch != wanted.last_fetched_epoch or offset > epoch_end):
            result.diverging_epoch = EpochEndOffset(epoch=epoch, end_offset=epoch_end)
        elif wanted.last_fetched_epoch > self.epoch or not self.start <= offset <= self.end:
            result.error_code = ErrorCode.OFFSET_OUT_OF_RANGE
        else:
            records = b""
            for batch in self.batches_between(offset, self.visible_end(isolation_level)):
                if len(records) + len(batch.data) > max_bytes and (records or not at_least_one):
                    break
                records += batch.data
            result.records = records
        return result

    def batches_between(self, offset: int, end: int) -> list[StoredBatch]:
        return [batch for batch in self.batches if offset < batch.next <= end]


def failed_fetch(index: int, error: ErrorCode, isolation_level: int = 0) -> PartitionData:
    aborted = () if isolation_level else None
    return PartitionData(
        partition_index=index, error_code=error, high_watermark=-1, aborted_transactions=aborted, records=b""
    )
